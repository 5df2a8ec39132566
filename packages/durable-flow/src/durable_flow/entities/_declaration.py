"""`Declaration`: an entity's function and options, checked."""

import inspect
from collections.abc import Callable
from functools import partial
from typing import cast

from durable_core import Retry, keys
from durable_core._flow import as_queue
from durable_core.errors import Misconfigured, shortened
from durable_core.parsing import signature_of
from durable_flow.entities._address import Address
from durable_flow.entities._messages import Messages
from durable_flow.entities._state import States
from durable_flow.entities._timers import Timers, TimersOf
from durable_flow.workflows._caller import Caller
from durable_flow.workflows._inspection import refuse_method
from durable_flow.workflows._signature import Signature


class Declaration:
    """What `@entity` was given.

    Attributes:
        states: `None` if the function has no parameter for a state.
        queue_of_calls: The queue of a workflow or an entity that `then` starts, unless it has one.
    """

    def __init__(
        self,
        name: str,
        function: Callable[..., object],
        *,
        retry: Retry | None,
        timers: TimersOf | None,
        queue: str | None,
    ) -> None:
        message, *state = _parameters_of(name, function)
        _check_timers(name, timers, has_state=bool(state))
        if (queue := as_queue(queue)) is not None:
            keys.check_name(queue, "the queue", workflow=name)
        self._signature = Signature(name, function, message)
        annotation = self._signature.annotation
        self.messages: Messages = Messages(name, partial(annotation, message.name))
        self.states: States | None = None
        if state:
            self.states = States(name, partial(annotation, state[0].name))
        self.timers: Timers = Timers(name, timers, self.messages, self.states)
        self.address: Address = Address(name, queue, self.messages)
        self.caller: Caller = Caller(
            name, function, self._signature, None, cached=False, retry=retry
        )
        self.queue_of_calls: str | None = None if queue is None else "default"

    @property
    def reply_type(self) -> Callable[[object], object]:
        """The parser of the function's result."""
        return self._signature.result_type

    def check(self) -> None:
        """Refuses annotations that would fail every request. Raises: `Misconfigured`."""
        self.caller.run_parameter.check()
        _ = self.reply_type
        if self.states is not None:
            _ = self.states.declared


def _parameters_of(name: str, function: Callable[..., object]) -> list[inspect.Parameter]:
    """Returns the parameters for the message and, if there is one, for the state."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise Misconfigured(f"entity {name!r} has a `yield`: an entity returns its reply")
    parameters = list(signature_of(function).parameters.values())
    positional = [
        one for one in parameters if one.kind in (one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD)
    ]
    if len(positional) > 1:
        refuse_method(function, *positional[:2])
    needs_more = any(one.default is one.empty for one in parameters if one not in positional)
    if len(positional) not in (2, 3) or needs_more:
        raise Misconfigured(
            f"entity {name!r} takes the run, a message and perhaps a state: write "
            f"`{name}(run, message)` or `{name}(run, message, state)`"
        )
    return positional[1:]


def _check_timers(name: str, timers: TimersOf | None, *, has_state: bool) -> None:
    if timers is None:
        return
    is_async = inspect.iscoroutinefunction(timers) or inspect.isasyncgenfunction(timers)
    if not callable(cast("object", timers)) or is_async:
        raise Misconfigured(
            f"timers= of entity {name!r} takes a plain function of the state that yields pairs of "
            f"a time and a message, and not {shortened(timers)}"
        )
    if not has_state:
        raise Misconfigured(
            f"timers= of entity {name!r} is a function of the state: write "
            f"`{name}(run, message, state)`"
        )
