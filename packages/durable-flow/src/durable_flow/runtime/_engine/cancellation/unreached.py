"""Finds an `except Cancelled` that a cancelled workflow cannot reach, because it fails first.

    try:
        await run.step("charge", charge)
        raise GiveUp("out of stock")  # no call is left to raise `Cancelled`
    except Cancelled:
        await run.step("refund", refund)

Tests: `test_cancel_failed.py`.

[RUN-CANCEL-REFUSED] A cancelled workflow stays failed if its error has passed an `except Cancelled`
    of the application, or if it fails while a call inside such a `try` waits for `Cancelled`. So it
    does if it fails before `Cancelled`, and before it has read all recorded results. The reason has
    the line or the results, and the ways on. Another `cancel` or a retry changes nothing, unless
    the code has changed.
[RUN-CANCEL-DISMISS] After `cancel(dismiss=True)` the workflow runs what it can of its cleanup, and
    then ends as cancelled wherever it would have stayed failed.
"""

from collections.abc import Iterable, Iterator
from types import FrameType

from durable_core.engines.failures import leaves
from durable_flow.runtime._introspection.handlers import handler_around, handler_passed_by


class UnreachedHandlers:
    """Finds the `except Cancelled` blocks that a failure keeps from running, in one pass."""

    def __init__(self) -> None:
        self._around_gate: str | None = None

    def collect_from(self, frames: Iterable[FrameType]) -> None:
        """Remembers the `except Cancelled` around a blocked call, in case the workflow fails first.

            await asyncio.gather(rent(run), check_stock(run))  # `check_stock` raises `GiveUp`

        The handler in `rent` cannot be found from the traceback of `GiveUp`.
        Test: `test_the_handler_of_another_branch_keeps_it_failed`.
        """
        if self._around_gate is None:
            self._around_gate = handler_around(frames)

    def skipped_by(self, error: BaseException, *, is_delivered: bool) -> str | None:
        """Returns the line of a handler that does not run if the workflow ends with an error."""
        for one in with_causes(error):
            if line := handler_passed_by(one, [type(one), *map(type, leaves(one))]):
                return line
        return None if is_delivered else self._around_gate


def with_causes(error: BaseException) -> Iterator[BaseException]:
    """Yields an error, the members of its groups, and their causes and contexts."""
    pending, seen = [error], set[int]()
    while pending:
        if id(one := pending.pop()) not in seen:
            seen.add(id(one))
            yield one
            pending += filter(None, [*leaves(one), one.__cause__, one.__context__])
