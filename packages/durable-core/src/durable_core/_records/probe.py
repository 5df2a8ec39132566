"""`Probe`: lets a test tool observe a pass, replace its step functions, or hold its calls back."""

from collections.abc import Awaitable, Callable
from typing import Literal, TypeAlias, TypeVar

from durable_core._functions.threads import ReturnedLate

E = TypeVar("E")

CallKind: TypeAlias = Literal["step", "child", "wait", "question"]


class Probe:
    """The base class of a tool's view into one pass. The defaults change nothing.

    A pass may replay its function several times, and reports the calls of each replay.

    Attributes:
        is_isolated: The store lacks all other workflows, so that `result_of` waits for an answer.
        look_now: Has the pass look at the store without delay. The pass sets it.
    """

    is_isolated: bool = False
    look_now: Callable[[], None] | None = None

    def on_call(self, key: str) -> None:
        """Is called in the calling task when the workflow makes a call, recorded or not."""

    def on_interrupted(self, key: str) -> None:
        """Is called when the task of a call is cancelled, as that of the loser of a race is."""

    def on_ending(self, name: str) -> None:
        """Is called when the workflow gets the ending of a call, or a timer of asyncio fires.

        Args:
            name: The same in each replay, and different for each call under a repeated key.
        """

    def may_begin(self, key: str, kind: CallKind) -> bool:
        """Returns whether a call may run, or write its first record. If not, it waits for good.

        Args:
            key: The name of the call.
            kind: A transaction is a `"step"`. A `"question"` is `run.now`, or a read that does not
                wait. A `"child"` is asked for until it has ended.
        """
        return True

    async def run_step(self, key: str, function: Callable[[], Awaitable[object]]) -> object:
        """Runs one attempt of a step, and returns its result."""
        return await function()

    def wrap_transaction(self, key: str, effect: E) -> E:
        """Returns the operation that the store applies for `run.transact`."""
        return effect


def run_probed(
    probe: Probe | None, key: str, function: Callable[[], Awaitable[object]]
) -> Awaitable[object]:
    """Runs one attempt of a step, through the probe if there is one."""
    if probe is None:
        return function()

    async def attempt() -> object:
        try:
            return await function()
        except ReturnedLate as late:  # for a tool, that is a result like any other
            return late.value

    return probe.run_step(key, attempt)
