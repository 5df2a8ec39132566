"""`Feature`: the moments of a turn at which a job, a child or the like can act."""

from collections.abc import Mapping
from datetime import timedelta

from durable_flow.runtime.worker._endings.decisions import Decision, Fail, Finish


class Feature:
    """One feature's part in one turn. The moments come in this order, and by default do nothing.

    A crash can follow any store call, so a feature relies on what has happened before each moment.
    """

    # Before the pass. The first decision stands in place of the pass. A cached pass skips these.

    async def refuse(self) -> Decision | None:
        """Ends a workflow that must not run, before the worker counts its crashes."""
        return None

    async def replace_pass(self, *, may_run: bool) -> Decision | None:
        """Decides for a workflow that needs no pass, also if it has been refused."""
        return None

    async def admit(self) -> Decision | None:
        """Decides once the records have every `cancel`, but before a deadline is applied."""
        return None

    async def hold_back(self) -> Decision | None:
        """Postpones a workflow whose delay is over."""
        return None

    # After the pass

    async def check_return(self) -> None:
        """Raises if a function that has returned must not end its workflow."""

    def adjust_backoff(
        self, again_in: timedelta | None, failures: int, error: BaseException | None
    ) -> timedelta | None:
        """Returns when a failed turn is retried, or `None` to fail permanently."""
        return again_in

    # Before each attempt to send the decision, so these have to be safe to repeat

    async def prepare(self, decision: Decision) -> Decision:
        """Acts on any decision but `Again`, and returns the one that holds.

        For a `HandBack`, neither the result nor an exception has an effect.
        """
        return decision

    @property
    def awaits_end(self) -> bool:
        """Whether `announce_end` has yet to tell another workflow of an outcome."""
        return False

    async def announce_end(self, end: Finish | Fail) -> None:
        """Tells another workflow of an outcome or a permanent failure, which makes it final."""

    async def replace_end(self, end: Finish | Fail) -> Finish | Fail | None:
        """Returns such an end or the next run, if this feature decides whether a run follows."""
        return None

    async def release(self, decision: Decision) -> None:
        """Gives up what the workflow will not need. The store gets this decision next."""

    @property
    def has_reported(self) -> bool:
        """Whether somebody may have heard of an end that the store still lacks."""
        return False

    # After the store's answer. A crash skips these, so they may only save others some time.

    async def follow_up(self, accepted: Decision | None) -> None:
        """Acts on the decision that the store has accepted, if there is one."""

    async def narrow_to_failed_run(
        self, parts: list[Mapping[str, object]]
    ) -> list[Mapping[str, object]]:
        """Returns the records whose waiters hear of a permanent failure."""
        return parts
