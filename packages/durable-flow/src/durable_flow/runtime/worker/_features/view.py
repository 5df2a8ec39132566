"""What a feature sees of a turn: its records and its pass, without the engine's own classes."""

from collections.abc import Collection, Mapping
from datetime import datetime
from typing import Protocol

from durable_core.backend.crossings import Sender
from durable_core.contract import Durable, Failed, Finished
from durable_flow.runtime._engine.children.idle_slots import hand_on_idle_slots
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.waits.early_answers import EarlyAnswers
from durable_flow.runtime._holds.records import Held
from durable_flow.runtime._operations.waiters import notify, waiters_in
from durable_flow.runtime.execution._holds import HoldersNotes, free_ended
from durable_flow.runtime.history._calls import cancel_marks
from durable_flow.runtime.history._lost_attempts import counted_steps
from durable_flow.runtime.history._revivals import is_failure_revived, tried_since_revival
from durable_flow.runtime.history.signals import Signal
from durable_flow.runtime.run import Again
from durable_flow.runtime.worker._endings.decisions import Fail, Finish
from durable_flow.runtime.worker._endings.next_run import NextRun, end_cancellation, next_run
from durable_flow.runtime.worker._settings import WorkerSettings, may_log_messages, queue_of_pass
from durable_flow.runtime.worker._turn.lease import Lease


class TurnNotes(HoldersNotes, Protocol):
    """A workflow's records as a feature sees them, with some facts that need no search."""

    @property
    def loaded(self) -> Mapping[str, object]:
        """The records with which the turn began."""
        ...

    @property
    def deadline(self) -> datetime | None:
        """The workflow's deadline, if any. It is set once the turn has admitted the workflow."""
        ...

    @property
    def has_failures(self) -> bool:
        """Whether an attempt or a step may have a recorded failure."""
        ...

    @property
    def may_have_children(self) -> bool:
        """Whether a call has started a child, or may have."""
        ...


class TurnView:
    """What the features see of a turn. The records and the pass are added as the turn proceeds.

    Attributes:
        function: The workflow function, or `None` if the turn is only acknowledged.
        passed_over: A failure to report, which the store does not get because another run follows.
    """

    function: object = None
    passed_over: Fail | None = None
    _records: Records | None = None
    _pass: WorkerPass | None = None

    def __init__(self, settings: WorkerSettings, lease: Lease) -> None:
        self.settings: WorkerSettings = settings
        self.store: Durable = settings.durable
        self.lease: Lease = lease
        self.workflow: str = lease.turn.holder.workflow

    def attach(self, records: Records, active: WorkerPass | None = None) -> None:
        """Gives the features access to the records, and later to the pass. The worker calls it."""
        self._records = records
        self._pass = active

    def detach(self) -> None:
        """Drops the references that could form a cycle with the turn. The worker calls it."""
        self._records = self._pass = self.passed_over = None

    @property
    def queue(self) -> str | None:
        """The queue from which the worker has taken the turn, if its store says which that is."""
        return queue_of_pass.get()

    @property
    def may_log_messages(self) -> bool:
        """Whether the log may show the message of an exception, and not only its type."""
        return may_log_messages(self.settings)

    # The records

    @property
    def notes(self) -> TurnNotes | None:
        """The records, or `None` if the turn has ended before it could read them."""
        return self._records

    @property
    def engines_records(self) -> Records:
        """The same object as `notes`, typed as the engine's `Records`, for use in the worker."""
        assert self._records is not None
        return self._records

    @property
    def is_revived(self) -> bool:
        """Whether somebody has asked to retry the workflow's last permanent failure."""
        return is_failure_revived(self.engines_records)

    @property
    def has_counted_steps(self) -> bool:
        """Whether an attempt of a step with `count_lost` has begun."""
        return bool(counted_steps(self.engines_records))

    @property
    def has_tried_since_revival(self) -> bool:
        """Whether a step with `count_lost`, or a child, has run since the last request to retry."""
        return bool(tried_since_revival(self.engines_records))

    def hand_to_pass(self, handover: object) -> None:
        """Leaves an object for the workflow function, as `handover` of its turn hook."""
        self.engines_records.handover = handover

    async def load_notes(self) -> TurnNotes:
        """Loads the records for a turn that has none."""
        loaded = await self.store.checkpointer.load(self.workflow)
        return Records(self.store.checkpointer, self.lease.claim, loaded, None)

    async def next_run(self, after: str) -> NextRun | None:
        """Returns the run that a message with `start=` after this entry begins, if there is one."""
        return await next_run(self.engines_records, after)

    async def restart(
        self, following: NextRun, ended: Finished[object] | Failed, kept: Signal
    ) -> Finish:
        """Returns the decision to begin the next run, in place of the end of this one.

        The store never gets `ended`, so this sends it to the waiting workflows that registered
        before the next run's message. The next run keeps the unread signals, and also gets the
        signal `kept`.
        """
        records = self.engines_records
        marks = cancel_marks(records)
        waiters = waiters_in(records, records.workflow)
        served = [(signal, waiter) for signal, waiter in waiters if signal.origin < following.call]
        await end_cancellation(records)
        used = [*marks, *(signal for signal, _ in served)]
        after = await EarlyAnswers(records).carry_over(following.after, used=used, added=[kept])
        sender = Sender(records.claim.holder, has_ended=False)
        await notify(self.store, (waiter for _, waiter in served), ended, sender)
        return Finish(Again(following.input), after, "began again")

    async def hand_on_idle_slots(self) -> None:
        """For a group of children: gives the slots that it no longer needs to another group."""
        if self._records is not None:
            await hand_on_idle_slots(self.store, self._records)

    # The pass. If the turn has none, these return an empty value or do nothing.

    @property
    def has_run(self) -> bool:
        """Whether the workflow function has run in this turn."""
        return self._pass is not None

    @property
    def reached(self) -> Collection[str]:
        """The names of the calls that the workflow function has reached in this pass."""
        return () if self._pass is None else self._pass.reached

    @property
    def depends_on_empty_inbox(self) -> bool:
        """Whether a read has found no message, and a replay would find one that has come since."""
        return self._pass is not None and self._pass.has_unrecorded_reads

    async def reset_attempts(self, error: BaseException | None) -> None:
        """Gives the calls that failed with this error new attempts, for a later retry."""
        if self._pass is not None:
            await self._pass.reset_attempts(error)

    def has_left(self, held: Held) -> bool:
        """Returns whether the function has left the block of a hold without an exception."""
        return self._pass is not None and self._pass.has_left(held)

    @property
    def has_ended_holds(self) -> bool:
        """Whether the block of a hold has ended, while the pass continues with a later step."""
        return self._pass is not None and self._pass.has_ended_holds

    async def free_ended_holds(self) -> None:
        """Frees the slots of the holds whose blocks have ended."""
        if self._pass is not None:
            await self._pass.free_ended_holds()

    async def free_unneeded_holds(self, *, has_failed: bool) -> None:
        """Frees the slots that the workflow does not need during a pause, or until a retry."""
        if self._pass is not None:
            await free_ended(self._pass, has_failed=has_failed)
