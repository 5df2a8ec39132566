"""`StepCalls`: implements `step`, `each` and `transact`."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import timedelta
from types import MethodType
from typing import NamedTuple

from durable_core import keys
from durable_core._backoff import Retry
from durable_core._kernel.api.caller import Caller
from durable_core._kernel.calls import Step, Transaction
from durable_core._kernel.driver.steps import RunningStep, Steps
from durable_core._records.items import items_of
from durable_core._step_options import (
    EachOptions,
    Options,
    Returns,
    check_options,
    check_result_type,
    parser_of,
)
from durable_core.contract import T, Torn
from durable_core.errors import Cancelled, EffectTorn, Misconfigured, NotParsed, StepFailed
from durable_core.hooks._policies import ORDINARY, FlowPolicy
from durable_core.hooks.attempt import StepPolicy
from durable_core.parsing import Parser, check_parser, parsed

_AT_ONCE = 10
_SAVED = (
    "The step function has run, and its result stays recorded even if you fix the function. Make "
    "the workflow accept that result too with returns={example}, and revive the workflow"
)
_FOR_NONE = ", for example returns=optional(str) for None"


class _Lookup(NamedTuple):
    """The parser that was last looked up. In a loop it stays the same."""

    function: object
    returns: Returns
    parse: Parser[object]


class StepCalls:
    """The steps of one replay. It is also the attempt hook."""

    def __init__(self, caller: Caller, steps: Steps) -> None:
        self._caller = caller
        self._records = caller.records
        self._workflow = caller.workflow
        self._steps = steps
        self._default_retry: Retry | None = None
        self._last: _Lookup | None = None

    def set_policy(self, key: str, policy: StepPolicy, /) -> None:
        is_late = key in self._caller.machine.calls.made and key not in self._steps.policies
        if is_late and not isinstance(policy, FlowPolicy):  # whose call reports a duplicate name
            raise Misconfigured(
                f"workflow {self._workflow!r} has already called {key!r}: call set_policy before "
                "the step"
            )
        self._steps.policies.add(key, policy)

    def set_default_retry(self, retry: Retry, /) -> None:
        self._default_retry = retry

    def named(self, key: str) -> RunningStep:
        return self._steps.named(key)

    def idempotency_key(self, key: str) -> str:
        if not self._records.allows_reserved(key):
            keys.check_open_key(self._workflow, key)
        life = "" if self._records.life is None else f"{self._records.life}/"
        identity = f"{life}{len(self._workflow)}:{self._workflow}{key}"
        return hashlib.sha256(identity.encode()).hexdigest()

    async def step(
        self,
        key: str,
        function: Callable[..., object],
        args: tuple[object, ...],
        returns: Returns,
        options: Options,
    ) -> object:
        if options or self._default_retry is not None:
            default = None if options.get("at_most_once") else self._default_retry
            if (retry := options.pop("retry", default)) is not None:
                options["retry"] = retry
        parse = self.parser_for(key, function, returns)
        caller = self._caller
        caller.begin(key)
        step = Step(function, args, parse, options, self._steps.policies.get(key, ORDINARY))
        if self._records.events or not caller.machine.replay_at_once(key, step):
            if key not in self._records:  # a record may be older than a mistake
                if options:
                    check_options(key, options)
                check_result_type(self._records.checkpointer, self._workflow, key, parse)
            await caller.call(key, step, key)
        return self._result(key, parse, _SAVED)

    def parser_for(
        self, key: str, function: Callable[..., object], returns: Returns
    ) -> Parser[object]:
        unbound = function.__func__ if isinstance(function, MethodType) else function
        last = self._last
        if last is None or last.function is not unbound or last.returns is not returns:
            parse = parser_of(self._workflow, key, function, returns)
            last = self._last = _Lookup(unbound, returns, parse)
        return last.parse

    def _result(self, key: str, parse: Parser[T], advice: str = "") -> T:
        """Parsing comes after recording: without a record the step function would run again."""
        try:
            stored = self._records[key]
            if type(stored) is Torn:
                raise EffectTorn(self._workflow, key, stored.reason)
            return parsed(self._workflow, key, parse, stored, key in self._caller.journal.fresh)
        except NotParsed as refused:
            if advice and (refused.workflow, refused.key) == (self._workflow, key):
                example = _FOR_NONE if refused.stored == "None" else ""
                refused.advice = advice.format(example=example)
            raise

    async def transact(
        self, key: str, effect: object, returns: Parser[T], within: timedelta | None
    ) -> T:
        if within is not None:
            keys.check_duration(within, "within")
        parse = check_parser(returns)
        self._caller.begin(key)
        if key not in self._records:
            check_result_type(self._records.checkpointer, self._workflow, key, parse)
        await self._caller.call(key, Transaction(effect, parse, within), key)
        return self._result(key, parse)

    async def each(
        self,
        step: Callable[..., Awaitable[object]],
        key: str,
        function: Callable[[T], object],
        items: Iterable[T],
        return_failures: bool,
        options: EachOptions,
    ) -> Sequence[object]:
        """Raises a cancellation first, then an error that a retry may cure, then a `StepFailed`."""
        self._caller.check_place(key)
        at_once = options.pop("at_once", _AT_ONCE)
        keys.check_limit(at_once, "at_once")
        listed = items_of(self._records, key, items)
        window = _Window(at_once)
        with self._caller.batch(at_once, window.leave):
            outcomes = await window.run(
                key, listed, lambda name, item: step(name, function, item, **options)
            )
            errors = [one for one in outcomes if isinstance(one, BaseException)]
            error = min(errors, key=_urgency, default=None)
            if error is None or (return_failures and isinstance(error, StepFailed)):
                return outcomes
            raise error


class _Window:
    """Calls a step for each item, as soon as another one has ended or has begun to back off."""

    def __init__(self, at_once: int) -> None:
        self._at_once = at_once
        self._inside: set[str] = set()
        self._has_room = asyncio.Event()
        self._is_cancelled = False

    async def run(
        self, key: str, items: Sequence[T], step: Callable[[str, T], Awaitable[object]]
    ) -> list[object]:
        """Returns the result or the exception of each step, up to the first `Cancelled`."""
        outcomes: list[object] = [None] * len(items)

        async def run_one(number: int, name: str) -> None:
            try:
                outcomes[number] = await step(name, items[number])
            except (Exception, Cancelled) as error:
                outcomes[number] = error
                self._is_cancelled |= isinstance(error, Cancelled)
            self.leave(name)

        async with asyncio.TaskGroup() as group:
            for number in range(len(items)):
                while len(self._inside) >= self._at_once:
                    self._has_room.clear()
                    await self._has_room.wait()
                if self._is_cancelled:
                    break
                name = f"{key} {number}"
                self._inside.add(name)
                group.create_task(run_one(number, name))
        return outcomes

    def leave(self, name: str) -> None:
        """Makes room for another item."""
        self._inside.discard(name)
        self._has_room.set()


def _urgency(error: BaseException) -> int:
    if isinstance(error, StepFailed):
        return 2
    return 1 if isinstance(error, Exception) else 0
