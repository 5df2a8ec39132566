"""Hooks for test tools: observe a pass, replace the step functions, or stop the calls."""

from collections.abc import Awaitable, Callable, Sequence

from durable_flow.runtime._functions.threads import ReturnedLate


class StepInterceptor[E]:
    """Observes the calls of a pass, and decides what the steps do.

    For test tools. The defaults change nothing, so override only the methods that you need.

    Example:
        ```python
        class Names(StepInterceptor):
            def on_call(self, key: str) -> None:
                print(key)


        await resume(checkpointer, holder, order, interceptor=Names())
        ```
    """

    sleeps_by_clock: bool = False
    """Whether a sleep waits for the deadline even if the recorded order has the sleep's end.

    For a tool that gives a pass the order of a later time.
    """

    records_caught_exceptions: bool = True
    """Whether an exception of a step is recorded when the workflow catches it and goes on."""

    records_as_worker: bool = False
    """Whether a pass writes two more records, as under a worker.

    One record says that the workflow has read an answer, for `run.patched`, and has no fixed
    position. The other precedes the first parallel calls, so a race may end before the loser has
    begun. A tool that compares runs has to allow for both.
    """

    answers_for_others: bool = False
    """Whether the store lacks the other workflows, so that `result_of` waits for an answer."""

    will_retry: Callable[[BaseException], bool] | None = None
    """For a tool that retries a workflow as a worker does: says whether a retry follows an error.

    Steps in `finally` then wait for the retry.
    """

    def on_call(self, key: str) -> None:
        """Is called in the calling task when the workflow makes a call, recorded or not."""

    def on_cancelled(self, keys: Sequence[str]) -> None:
        """Is called when the task of a call is cancelled, as that of the loser of a race is.

        Args:
            keys: The key of the call; for an `each`, also the keys of the steps.
        """

    def on_asyncio_warning(self, message: str) -> None:
        """Is called whenever the pass warns of asyncio, as for a cleanup that `cancel` skips.

        Args:
            message: The warning, which the log gets only once in a process.
        """

    def on_listen(self, poll: Callable[[], None]) -> None:
        """Is called when the pass begins to listen for signals, messages and the like.

        Args:
            poll: A method that has the pass look at the store now, and not in half a second.
        """

    def may_run(self, key: str) -> bool:
        """Returns whether a step or a transaction without a record may run.

        If not, the call waits as if for an answer, and the pass suspends.
        """
        return True

    def may_record(self, key: str) -> bool:
        """Returns whether a call that is no step may write: a deadline, the time, a child's start.

        If not, the call waits as if for an answer, and the pass suspends.
        """
        return True

    async def run_effect(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        """Runs one attempt of a step, or the start of a child, and returns the result."""
        return await effect()

    def wrap_transaction(self, key: str, effect: E) -> E:
        """Returns the operation that the store applies for `run.transact`."""
        return effect


async def accept_late_result(function: Callable[[], Awaitable[object]]) -> object:
    """Runs a step function. A value that a cancelled thread returns is an ordinary result."""
    try:
        return await function()
    except ReturnedLate as late:
        return late.value
