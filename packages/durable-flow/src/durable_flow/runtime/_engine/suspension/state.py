"""`PassState`: whether a pass still runs, and the ways in which it can end."""

from dataclasses import dataclass

from durable_core.contract import Wait
from durable_core.errors import Fenced, suspension
from durable_flow.runtime.hooks._relay import Ended


@dataclass(slots=True, eq=False)
class PassState:
    """Whether a pass still runs, and what has ended the pass. `Calls` acts on each change.

        running -> suspended, lost, aborted, cancelled -> closed
        running -> kept -> running again, or suspended
        running -> closed

    The four endings do not exclude each other: a pass may suspend, be cancelled while a `finally`
    runs, and then lose the claim. They are separate flags, because callers rank them differently.
    For example, `raise_if_over` checks for a cancellation second, but a cancellation is never the
    outcome of a pass.

    Attributes:
        is_over: Whether the pass may begin nothing more. Each call reads this flag, so the flag is
            stored.
        suspended: What the pass waits for.
        is_kept: Whether the pass is cached: suspended, but its waits have not raised. [RUN-CACHE]
        lost: The error, if another pass may have the workflow.
        aborted: The error, if the workflow has left the recorded path.
        is_cancelled: Whether the owner has cancelled the pass, as at a shutdown. A cancelled
            workflow is another matter: see `cancellation`.
        is_draining: Whether that cancellation spares running `at_most_once` steps.
        is_closed: Whether the run accepts no more calls.
        has_returned: Whether the workflow function has returned, or has raised and left other
            branches to clean up after a cancellation. The function's calls may still be running.
        is_return_ignored: Whether the function has only returned by swallowing the suspension.
    """

    workflow: str
    is_over: bool = False
    suspended: tuple[Wait, ...] = ()
    is_kept: bool = False
    lost: Fenced | None = None
    aborted: Exception | None = None
    is_cancelled: bool = False
    is_draining: bool = False
    is_closed: bool = False
    has_returned: bool = False
    is_return_ignored: bool = False

    @property
    def is_ending(self) -> bool:
        """Whether the pass is suspended, lost or aborted, so the main task should end."""
        return bool(self.suspended) or self.lost is not None or self.aborted is not None

    def raise_if_over(self) -> None:
        """Refuses to begin a step function, a record or a wait once the pass is over."""
        if not self.is_over:
            return
        if self.lost is not None:
            raise Fenced(*self.lost.args)
        if self.is_cancelled:
            raise Ended(f"the pass of workflow {self.workflow!r} was cancelled")
        if self.suspended:
            raise suspension(self.workflow, self.suspended[0])
        if self.aborted is not None:
            raise Ended(str(self.aborted))

    def mark_returned(self) -> None:
        """Marks the workflow function as returned. A later failing call fails the pass."""
        self.has_returned = True
        self.is_return_ignored = bool(self.suspended)

    def mark_suspended(self, waits: tuple[Wait, ...]) -> None:
        """Marks the pass as suspended, waiting for `waits`."""
        self.suspended = waits
        self.is_over = True

    def replace_waits(self, waits: tuple[Wait, ...]) -> None:
        """Replaces what the pass waits for, after its calls have been closed."""
        self.suspended = waits

    def add_waits(self, waits: tuple[Wait, ...]) -> None:
        """Adds to what the pass waits for, after its calls have been closed."""
        self.suspended += waits

    def mark_kept(self, waits: tuple[Wait, ...]) -> None:
        """Suspends the pass so that it may resume in a later turn."""
        self.mark_suspended(waits)
        self.is_kept = True

    def mark_resumed(self) -> None:
        """Marks a cached pass as running again."""
        self.suspended = ()
        self.is_kept = self.is_over = False

    def mark_not_kept(self) -> None:
        """Marks the pass as no longer cached. If it was cached, it stays suspended."""
        self.is_kept = False

    def mark_lost(self, lost: Fenced) -> None:
        """Ends the pass, because another pass may have the workflow."""
        self.lost = Fenced(*lost.args)  # without a traceback, which holds the frames of the pass
        self.is_over = True

    def mark_aborted(self, error: Exception) -> None:
        """Ends the pass, because the replay has diverged from the records."""
        self.aborted = error
        self.is_over = True

    def mark_draining(self) -> None:
        """Makes the next cancellation spare running `at_most_once` steps."""
        self.is_draining = True

    def mark_cancelled(self) -> None:
        """Marks the pass as cancelled. A second cancellation spares no step."""
        self.is_draining = self.is_draining and not self.is_cancelled
        self.is_cancelled = self.is_over = True

    def mark_closed(self) -> None:
        """Makes the run refuse all further calls."""
        self.is_closed = self.is_over = True
