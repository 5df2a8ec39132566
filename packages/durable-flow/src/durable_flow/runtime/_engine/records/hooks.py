"""`PassHooks`: the callbacks that the worker and flow give to a pass."""

from collections.abc import Callable, Mapping
from contextvars import Context
from datetime import timedelta

from durable_flow.runtime.hooks.turn import TurnListener

type OnFailure = Callable[[str, str, Exception, timedelta | None], object]
type OnRaised = Callable[[BaseException, Context], None]


class PassHooks:
    """What a pass calls in the layers above the engine. Each hook has one owner, who assigns it."""

    # The worker sets these for each turn, and clears them before the cache keeps the pass.

    on_raised: OnRaised | None = None
    """Runs when a step function has raised, before the failure is recorded.

    Gets the exception, and the context variables that the attempt had bound.
    """

    on_failure: OnFailure | None = None
    """Runs when a failed attempt of a step with `retry` has been recorded.

    Gets the step, a label for the log, the exception, and the backoff if an attempt follows.
    """

    # Flow sets these from within the workflow function. They stay while the cache keeps the pass.

    on_unasked_signal: Callable[[str, str], None] | None = None
    """Runs when a workflow pauses for messages, and has a signal but has asked for none.

    Gets the workflow and the signal's key. `@workflow` sets it, to warn of that signal.
    """

    listeners: Mapping[object, TurnListener] = {}
    """The listeners that `Turns.listener` has created, keyed by their factory function."""

    def forget_turn(self) -> None:
        """Drops the worker's hooks, which refer to a turn."""
        self.on_raised = self.on_failure = None

    def listener(self, key: object, create: Callable[[], TurnListener]) -> TurnListener:
        """Returns the listener under a key. The first call creates it."""
        if key not in self.listeners:
            self.listeners = {**self.listeners, key: create()}
        return self.listeners[key]
