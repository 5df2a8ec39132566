"""`Feature`: the moments of a turn at which a job, a child or the like can act."""

from collections.abc import Mapping
from datetime import timedelta

from durable_flow.runtime.worker._endings.decisions import Decision, Fail, Finish


class Feature:
    """One feature's part in one turn. The moments come in this order, and by default do nothing.

    A crash can follow any store call, so a feature relies on what has happened before each moment.
    """

    # Before the pass. The first decision that one of these returns is sent, and no pass runs. They
    # are skipped when a pass resumes from the cache.

    async def refuse(self) -> Decision | None:
        """Ends a workflow that must not run, before the worker counts its crashes."""
        return None

    async def replace_pass(self, *, may_run: bool) -> Decision | None:
        """Returns the decision for a workflow that needs no pass, or `None`.

        This is called even if the workflow has been refused, and then `may_run` is false.
        """
        return None

    async def admit(self) -> Decision | None:
        """Returns a decision in place of the pass, or `None` to let the workflow run.

        By now the records show any `cancel`, but an expired deadline is not yet applied.
        """
        return None

    async def hold_back(self) -> Decision | None:
        """Postpones a workflow further although its start delay is over, or returns `None`."""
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
        """Acts on any decision but `Again`, and returns the decision to send.

        For a `HandBack`, the worker ignores both the result and any exception.
        """
        return decision

    @property
    def awaits_end(self) -> bool:
        """Whether `announce_end` has yet to tell another workflow of an outcome."""
        return False

    async def announce_end(self, end: Finish | Fail) -> None:
        """Tells another workflow of an outcome or a permanent failure, which makes it final."""

    async def replace_end(self, end: Finish | Fail) -> Finish | Fail | None:
        """Returns the end or the restart to send, if this feature decides whether a run follows."""
        return None

    async def release(self, decision: Decision) -> None:
        """Frees what the workflow will not need, such as slots. The decision is sent next."""

    @property
    def has_reported(self) -> bool:
        """Whether another workflow may have been told of an end that is not yet stored."""
        return False

    # After the store's reply. A crash skips these, so they may only speed up what happens anyway.

    async def follow_up(self, accepted: Decision | None) -> None:
        """Acts on the decision that the store has accepted, if there is one."""

    async def narrow_to_failed_run(
        self, parts: list[Mapping[str, object]]
    ) -> list[Mapping[str, object]]:
        """Filters the records to those whose waiters are to be notified of a permanent failure."""
        return parts
