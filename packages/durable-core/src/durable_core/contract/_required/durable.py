"""The calls that change both halves of a store."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import (
    Never,
    Protocol,
)

from durable_core.contract._required.checkpointer import Checkpointer
from durable_core.contract._required.scheduler import Scheduler
from durable_core.contract._values import Description, Entry, Failed, Finished, Recorded, Turn, Wait


class Client(Protocol):
    """Starts and deletes workflows, and sends values and messages, each in one call.

    [DUR-JOINED] Where the store lives in the application's database, `joined(connection)` MUST
        return a `Client` bound to the application's open transaction: visible with the commit,
        without a trace after a rollback.
    """

    async def arrive(
        self,
        workflow: str,
        key: str,
        value: object,
        /,
        *,
        asked: bool = False,
        ahead: timedelta = timedelta(0),
    ) -> Recorded:
        """For authors of stores: records a value and lets the workflow run.

        Applications call `start`, `signal` or `answer` instead.

        With `asked`, only a value that the workflow waits for is accepted. `ahead` lets the
        workflow overtake others in the queue.

        [DUR-ARRIVE] `arrive` MUST be `supply` and `make_due`, and wake also when `first` is false.
        [DUR-ARRIVE-ASKED] With `asked`, `arrive` MUST record only a value that is waited for: the
            key is recorded already (then `first` is false), or the last pass that paused waits for
            the key and the workflow has neither finished nor failed permanently. Otherwise `arrive`
            MUST raise `NotAsked` and change nothing. A store that does not keep a workflow's waits
            MUST refuse with `Misconfigured`.

        Reason for DUR-ARRIVE-ASKED: An answer that nobody waits for is refused, so that a click on
        a stale page does not appear to succeed.

        [DUR-ARRIVE-ENGINE] `cancel:` and a key that begins with `ended:` MUST be accepted like any
            other; with `asked`, by every workflow that is known and has not finished, also by a
            failed workflow, and by every store.
        [DUR-ARRIVE-QUEUE] `arrive` and `deliver` MUST wake a workflow in the queue where the
            workflow paused last or, before any pause, where the workflow was started, whatever
            queue the caller has: the workflow's workers are only there. (Two stores: in the
            caller's.)
        [DUR-ARRIVE-AHEAD] The workflow MUST be taken as if it had become due `ahead` earlier:
            before workflows that became due since then, and after workflows that were due already,
            with the tolerance of SCH-NEXT-OLDEST. A workflow that runs or has failed is not moved.

        Raises: `ReservedKey`, `NotEncodable`, `EffectTorn`, `NotAsked`, `Misconfigured`.
        """
        ...

    async def deliver(
        self, workflow: str, value: object, /, *, once: str | None = None, asked: bool = False
    ) -> Entry[object]:
        """For authors of stores: adds a message to the workflow's inbox and lets the workflow run.

        Applications call `send` instead.

        With `asked`, only a workflow that can still read the message gets the message.

        [DUR-DELIVER] `deliver` MUST be `append` and `make_due`.
        [DUR-DELIVER-ASKED] With `asked`, when the workflow is unknown, finished or failed,
            `deliver` MUST raise `NotAsked` and change nothing. A repeat with the same `once`
            returns the first entry, also when the workflow has ended since.

        Raises: `NotEncodable`, `NotAsked`.
        """
        ...

    async def delete(self, workflow: str, /) -> int:
        """For authors of stores: deletes the workflow, in any state.

        Applications call the workflow's `delete` instead, because this leaves its parent waiting.
        Returns the number of deleted records.

        [DUR-DELETE] `delete` MUST be `cancel` and `discard`. A deleted id is unknown: the id may be
            started again, and the new run sees nothing of the old run.
        """
        ...


class Durable[E = Never](Client, Protocol):
    """Owns one checkpointer and one scheduler, and has the calls that change both.

    [DUR-CO-COMMIT] Where both are one datastore each transition MUST be one commit: no crash, error
        or cancellation shows half a transition. The constructor MUST refuse halves that do not
        share the pool, connection or client.
    [DUR-SPLIT-ORDER] Otherwise the order MUST be: record before queue (`arrive`, `deliver`);
        record, release, acknowledge (`finish`); release before acknowledge (`pause`, `fail`,
        `hand_back`); cancel before discard (`delete`); take, claim, load (`begin`). After a crash
        in between, repeating the call repairs the state.

    Reason for DUR-SPLIT-ORDER: With two databases, a crash can fall between two writes. Their order
    allows a spurious wakeup, which is harmless, but never a lost one.

    [DUR-TURN-FENCED] `finish` by a superseded pass MUST raise `Fenced` and change neither half.
        `pause`, `fail` and `hand_back` by such a pass MUST NOT release anything, and acknowledge
        the delivery only while the receipt is current. A `finish` that committed may be repeated; a
        `finish` after another end of the same turn is fenced.

    Reason for DUR-TURN-FENCED: A fenced worker can neither finish nor release a workflow that
    another one holds.
    """

    @property
    def checkpointer(self) -> Checkpointer[E]:
        """For authors of stores: the half that keeps records and claims.

        Applications can read the raw records of a run with its method `history`.
        """
        ...

    @property
    def scheduler(self) -> Scheduler:
        """For authors of stores: the half that keeps wakeups.

        Applications can read the store's clock with its method `now`.
        """
        ...

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        """For authors of stores: takes up to `limit` deliveries, claims and loads the workflows.

        The method waits at most `wait` for the first.

        `worker` is the name of the claimant, for operators.

        [DUR-BEGIN] `begin` MUST claim with the scheduler's lease as `alive`, and wake by itself
            when something becomes due. A finished workflow MUST be acknowledged without a turn. A
            workflow that another pass holds MUST be offered again, with unchanged counts, when the
            claim is released or expires (two stores: after one lease at most). `begin` does not
            poll for the claim's end at short intervals.
        [DUR-BEGIN-ALL] An empty result MUST mean that nothing can run. Messages to finished
            workflows, and workflows that others hold, may stand in front of a workflow that can
            run: they MUST NOT hide that workflow.
        [DUR-BEGIN-FRESH] The loaded history MUST contain every record committed before the claim
            was granted.

        Reason for DUR-BEGIN-FRESH: Records are read after the claim, or the pass could miss a
        signal that arrived in between.

        [DUR-BEGIN-REPEAT] As SCH-NEXT-REPEAT and CKP-CLAIM-REPEAT.
        """
        ...

    async def renew(self, turn: Turn, /, *, waiting: Sequence[Wait] | None = None) -> Turn | None:
        """For authors of stores: sends a heartbeat for the turn.

        With `waiting`, it also sends the waits of some branches.

        [DUR-KEEP] `renew` MUST renew the claim, then the delivery. When the claim is lost, `renew`
            returns `None` and leaves the delivery alone.
        [DUR-KEEP-LONG] Heartbeats MUST keep a turn for any number of leases within its budget: the
            claim, the delivery with its counts, the slots, and a wakeup that has come meanwhile.
            They MUST NOT keep it beyond its budget, or for more than a lease after the last one.
        [DUR-KEEP-SAID] With `waiting` the catalog MUST show the given waits as the workflow's, and
            DUR-ARRIVE-ASKED holds for these waits, until the turn ends. (A store without a catalog
            need not keep the waits.)
        """
        ...

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        """For authors of stores: ends the workflow with an outcome.

        `seen` is the key of the last inbox entry that the pass knows, and empty when the pass knows
        none.

        [DUR-FINISH] `finish` MUST record the value under `outcome:`, release the claim and
            acknowledge the delivery. A value that the codec refuses MUST be refused before anything
            is written.
        [DUR-FINISH-UNREAD] With `seen`, when the inbox holds a later entry, `finish` MUST raise
            `Unread` and change nothing: the pass still holds the workflow. Without `seen` there is
            no check. Repeating a `finish` that committed never raises `Unread`.

        Raises: `Fenced`, `NotEncodable`, `Unread`.
        """
        ...

    async def restart(self, turn: Turn, value: object, /, *, after: str | None = None) -> None:
        """For authors of stores: continue-as-new.

        Ends the pass, and restarts the same workflow id with a new input.

        `after` is the key of the last inbox entry that the workflow has read; `None` or empty when
        the workflow has read none.

        [DUR-RESTART] In one commit: every record MUST be removed except `parent:`, `cancel:` (kept
            only if there is no `cancelled:`), and the inbox entries after `after`, which keep their
            order and times; after these entries the value is recorded under `input`, and the token
            of `turn` under `life:`, so that iterations can be distinguished; the claim is released,
            and the delivery is acknowledged: the workflow is due immediately, with attempt one.
            Tokens keep increasing, and the last iteration's published entries stay. (Split: records
            and claim in one commit, then the acknowledgement.)

        Reason for DUR-RESTART: Iterations are counted so that their idempotency keys differ.
        Otherwise a monthly charge would be deduplicated.

        [DUR-RESTART-FENCED] By a superseded pass, after another end of the turn, and when the
            workflow has an outcome, `restart` MUST raise `Fenced` and change nothing. Repeating a
            committed restart changes nothing and is not fenced, as long as the iteration begun by
            the restart lasts.
        [DUR-RESTART-ONCE] A message that the restart removed MUST NOT be delivered again when the
            sender repeats the message: for seven days at least, `append` and `deliver` with the
            message's `once` add nothing, and return the message's key with the value of the
            repeated call. A restart may forget the ids that are over a day old if it removes a
            record whose key begins with `keys.ENTITY_TURN`.

        Reason for DUR-RESTART-ONCE: A message's id outlives the message, because its sender may
        repeat it after continue-as-new, and a provider of webhooks does so for days. An entity
        recognizes later repeats by its requests.

        Raises: `Fenced`, `NotEncodable`.
        """
        ...

    async def pause(
        self,
        turn: Turn,
        due: datetime | None,
        /,
        *,
        waiting: Sequence[Wait] = (),
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        """For authors of stores: ends the pass while the workflow waits.

        `waiting` has the workflow's waits. `reason` and `trace` describe a failure after which the
        workflow waits to retry.

        [DUR-PAUSE] `pause` MUST release the claim and acknowledge the delivery, with a next wakeup
            when there is a due time.
        [DUR-PAUSE-SAID] The catalog MUST show `waiting` until another pass of the workflow ends in
            `pause` or `finish`, and the failure, if any, until another pass ends in `pause`, `fail`
            or `finish`. The write that releases the claim keeps both.
        """
        ...

    async def fail(
        self,
        turn: Turn,
        reason: str,
        again_in: timedelta | None,
        /,
        *,
        trace: str = "",
        attempt: int | None = None,
    ) -> None:
        """For authors of stores: ends the pass as a failed attempt.

        The workflow is retried, or fails permanently if `again_in` is `None`.

        [DUR-FAIL] `fail` MUST release the claim and acknowledge the delivery: with the next
            attempt, which is one higher or is named by `attempt`, or by failing the workflow
            permanently.
        [DUR-FAIL-SAID] The catalog MUST show reason, traceback and time while the workflow is
            retrying or failed, for as long as DUR-PAUSE-SAID says. The waits of the last pause
            stay, so that the workflow can be answered while retrying.
        """
        ...

    async def hand_back(self, turn: Turn, again_in: timedelta, /) -> None:
        """For authors of stores: ends the pass and requeues the workflow.

        That does not count as an attempt.

        [DUR-HAND-BACK] `hand_back` MUST release the claim and acknowledge the delivery, with
            `attempt` and `lapses` unchanged. A delay of zero means immediately.
        """
        ...

    async def result(self, workflow: str, /) -> Finished[object] | Failed | None:
        """Returns how the workflow ended, or `None` if it has not. It does not wait.

        The rest is for authors of stores.

        [DUR-RESULT] `result` MUST return `None` while the workflow has not ended,
            `Finished(value)`, or `Failed(reason)` when the workflow has failed; the same in every
            process. `watch` MUST return when the result may have changed or the wait is over, and
            not poll continuously.
        [DUR-RETENTION] A store that is opened with a retention period MUST delete a workflow that
            finished longer ago, as `delete` does, and no other workflow. The store may leave the
            deletion to `begin`, which then deletes within another period or a minute, whichever is
            shorter.
        """
        ...

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        """For authors of stores: returns when the result may have changed, or after `wait`.

        Applications wait with the workflow's `result` instead. See DUR-RESULT.
        """
        ...

    async def describe(self, /) -> Description:
        """Returns which database this is, and what its current settings guarantee.

        For example, it says whether a write survives a power cut. `durable doctor` prints that too.

        The rest is for authors of stores.

        [DUR-DESCRIBE] The description MUST be true: product and version, what an acknowledged write
            survives ("unknown" where the store may not ask), whether the store rolls back,
            interleaves, co-commits, joins, lists, and the poll interval. Two stores used as one
            report the weaker guarantee.
        """
        ...
