"""The half of a store that keeps records and claims, and its codec."""

from datetime import timedelta
from typing import (
    Never,
    Protocol,
)

from durable_core.contract._values import Description, Entry, Pass, Recorded, Written


class CheckpointCodec[Encoded](Protocol):
    """Converts values to and from the stored form.

    [CDC-ROUND] `decode(encode(x))` MUST equal x, type for type at every level, for every value that
        the codec documents as supported.
    [CDC-SAME] Equal values of the same types MUST decode to equal values, whatever the order of
        insertion. The encodings may differ: a codec should keep the order of a dict, and may
        encrypt with a random nonce.
    [CDC-REFUSE] A value that the codec does not support MUST be refused on encoding, with a
        `NotEncodable` that names the offending part. The codec MUST NOT change a value silently.
    [CDC-PLAIN] A codec may hold a model, a date or an enum in plain form (a mapping, a string, a
        number). Then `decode` MUST return that plain form, as in `durable_core.codec.JsonCodec`,
        and a parser rebuilds the value.
    """

    def encode(self, value: object, /) -> Encoded:
        """Returns the stored form of a value. Raises: `NotEncodable`."""
        ...

    def decode(self, encoded: Encoded, /) -> object:
        """Returns the value that was encoded. Any exception means that decoding is impossible."""
        ...


class Checkpointer[E = Never](Protocol):
    """Keeps a workflow's records, and lets one pass at a time write.

    [CKP-KEY-RESERVED] The methods here MUST accept reserved keys (an `inbox:` key only with twenty
        digits below 2^53), and `load` and `history` MUST show such keys in position; `Run`,
        `arrive` and joined clients refuse such keys with `ReservedKey`.
    """

    def roundtrip(self, value: object, /) -> object:
        """Returns `decode(encode(value))`, or raises `NotEncodable`, without touching the store."""
        ...

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        """Returns every record of the workflow, decoded, except for the first `skip`.

        [CKP-LOAD-EMPTY] Without records it MUST be an empty dict, and reading MUST create nothing.
        [CKP-LOAD-ORDER] Keys MUST come in the order in which each was first recorded, by whichever
            method. `skip` omits that many from the front.
        [CKP-LOAD-PREFIX] What a load returned MUST stay in front, unchanged, in every later load,
            until a discard or a restart; only an operator may replace a value that is torn or
            unreadable, where the store offers a repair. So the writers of one workflow commit one
            after the other.

        Reason for CKP-LOAD-PREFIX: Readers keep a cursor, and would miss a record that appeared
        before it. So the writers of one workflow are serialized.

        [CKP-LOAD-SKIP] The cost of a load MUST depend only on the returned records: the records
            that `skip` omits are neither read from the store nor decoded. So a reader that keeps
            count can ask for the new records, however long the history is.
        [CKP-LOAD-CODEC] Every value but a `Torn` MUST have been encoded and decoded: no caller gets
            back the object that was passed in.
        [CKP-LOAD-ISOLATED] No id, however unusual, MUST see or disturb another id's records, claim
            or wakeups.
        [CKP-LOAD-SHARED] A second instance, a second process and an instance opened after a restart
            MUST see the same.

        Raises: `NotParsed` when a stored value cannot be decoded.
        """
        ...

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        """Records a value under a claim, and returns the value that the store holds under the key.

        `took` is how long the step that produced the value ran.

        [CKP-RECORD-DURABLE] The record MUST be durable before the call returns, as far as
            `describe()` says.
        [CKP-RECORD-ONCE] The first writer MUST win, and winner and loser MUST both get the stored
            value, in every interleaving.
        [CKP-RECORD-FIRST] `first` MUST be true when the stored encoding is equal to this call's,
            and false when the decoded values differ, type for type. Where only the encodings differ
            `first` should be true, as in `codec.Coding.recorded`.

        Reason for CKP-RECORD-FIRST: To decide who wrote first, the store compares values in their
        stored form, because a tuple comes back as a list. Equal values can have different
        encodings, through dict order or a random nonce, so decoded values are compared too. The
        engine repeats that comparison for stores that compare only encodings.

        [CKP-RECORD-FENCED] A write MUST be refused with `Fenced` when the write's token is not the
            last token issued, or when the store has lost the claim. The write then changes nothing:
            no record, no order, no heartbeat.

        Reason for CKP-RECORD-FENCED: The token must equal the latest, not merely reach it. A store
        that has lost a claim, as by eviction, would otherwise accept two writers.

        [CKP-RECORD-LAPSED] A pass whose claim has expired MUST still be able to write, as long as
            no other pass has claimed the workflow.

        Reason for CKP-RECORD-LAPSED: A pass may write after its lease has expired if nobody has
        taken over. Refusing would only repeat the step.

        [CKP-RECORD-LIVE] An accepted write MUST count as a heartbeat, but not beyond the budget and
            not after the release. The store may skip this while the last heartbeat is more recent
            than a third of the lease duration.
        [CKP-RECORD-STILL] A write that loses, or is repeated, MUST NOT change the value, the
            record's position in the order, or the record's time.
        [CKP-RECORD-CONCURRENT] Records that one pass writes concurrently MUST all be committed,
            none twice. A store may write several in one commit: then nothing is acknowledged before
            the commit, and a record that fails, or whose caller is cancelled, does not disturb the
            others. While an open transaction of the application holds one workflow, writes of other
            workflows proceed.
        [CKP-RECORD-REFUSED] A value that the codec refuses, or could not decode again, MUST be
            refused before anything is written, with an error that names workflow and key. The claim
            stays usable.

        Raises: `Fenced`, `NotEncodable`, `EffectTorn`.
        """
        ...

    async def transact(self, holder: Pass, key: str, effect: E, /) -> object:
        """Applies an effect and records the result in one commit. Returns the stored record.

        An *effect* is the operation of a transactional step. Each store defines the effect's type.
        If the workflow passes a function, the store gets a wrapper of the same kind.

        [CKP-TRANSACT-ONCE] Across all passes and all crashes the effect MUST be applied exactly
            once.
        [CKP-TRANSACT-ATOMIC] Effect and record MUST commit together or not at all: also when the
            effect raises (the effect's own error propagates), when the result cannot be encoded,
            when a process dies, and when the caller is cancelled. The one exception is
            CKP-TRANSACT-TORN.
        [CKP-TRANSACT-RECORDED] The fencing token MUST be checked first. Then, if the key is
            recorded, the recorded value is returned and the effect does not run.
        [CKP-TRANSACT-FENCED] A pass that another pass has superseded MUST get `Fenced`, with
            nothing applied; where effects interleave, also when the pass was superseded while the
            effect was running. Such a store holds no lock of its own while an effect runs.
        [CKP-TRANSACT-SUPPLIED] When a value is supplied under the key while the effect runs, the
            first writer MUST win. If the supply is first, the effect is rolled back.
        [CKP-TRANSACT-OWN] An effect MUST NOT be able to commit or end the transaction that it was
            given, nor to use the transaction afterwards, and the effect's writes in such an attempt
            MUST NOT persist. A database error that the effect swallowed MUST NOT become a record.

        Reason for CKP-TRANSACT-OWN: An effect that commits by itself has no record, and would be
        applied again. Existing code often commits, so the store makes that fail.

        [CKP-TRANSACT-TORN] If the store cannot roll back: an effect that fails before the first
            write MUST leave nothing. An effect that fails later MUST leave the key torn: `Torn`
            takes the key, the position and the time, and every later write or step under the key
            raises `EffectTorn`.

        Reason for CKP-TRANSACT-TORN: Redis keeps the first half of a failed script. Neither
        rerunning it nor recording it is right, so an operator decides.

        [CKP-TRANSACT-DECIDED] An exception, also the caller's cancellation, MUST NOT have the
            attribute `durable_decided = True` if a request that commits has got no answer. The
            store should set it on every other exception.

        Reason for CKP-TRANSACT-DECIDED: A workflow may compensate for the exception, while such a
        commit can still land. Without the attribute, the engine may have to take a new claim
        first, which costs a replay.

        [CKP-TRANSACT-LIVE] As CKP-RECORD-LIVE.
        [CKP-TRANSACT-NEVER] A store without effects MUST refuse with `Misconfigured`, and write
            nothing.

        Raises: `Fenced`, `NotEncodable`, `EffectTorn`, `Misconfigured`, and whatever the effect
        raises.
        """
        ...

    async def supply(self, workflow: str, key: str, value: object, /) -> Recorded:
        """Records a value from outside any pass.

        [CKP-SUPPLY-FREE] `supply` MUST need no claim, and MUST NOT be blocked by a pass; where
            effects interleave, not even by a long `transact`.
        [CKP-SUPPLY-ONCE] The first writer MUST win against `record`, `transact` and other supplies.
            `first` is as in CKP-RECORD-FIRST.
        [CKP-SUPPLY-DURABLE] As CKP-RECORD-DURABLE.

        Raises: `NotEncodable`, `EffectTorn`.
        """
        ...

    async def append(
        self, workflow: str, value: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message to the workflow's inbox.

        [CKP-APPEND-KEY] The key MUST be `inbox:` and twenty digits, the number below 2^53.
        [CKP-APPEND-FREE] As CKP-SUPPLY-FREE.
        [CKP-APPEND-DISTINCT] Concurrent appends MUST get distinct keys, and none is lost.
        [CKP-APPEND-SORTED] Keys MUST sort in the order of the appends, which is the order in
            `load`. An append that starts after another append has returned sorts after the other.
        [CKP-APPEND-ABOVE] A new entry MUST sort above every inbox key already there, however
            written, and above the keys that a restart removed: a workflow may keep the key of the
            last message read.
        [CKP-APPEND-ONCE] With `once`, a repeat MUST return the first entry and add none, as long as
            the workflow has records. The sender's id is kept beside the entry and is no record.

        Reason for CKP-APPEND-ONCE: Without an id, a resent message looks like a second one.

        [CKP-APPEND-REPEAT] A repeat by the store's own client MUST NOT make a second entry.
        [CKP-APPEND-RECORD] The entry MUST be an ordinary record: `load` and `history` show the
            entry in position, and nothing consumes the entry.
        [CKP-APPEND-CURSOR] A reader that asks for keys later than the last key seen MUST NOT miss
            an entry.

        Raises: `NotEncodable`.
        """
        ...

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        """Takes the workflow for one pass, or returns `None` while another pass has the claim.

        `alive` is the lease duration. `worker` is the name of the claimant, for operators.

        [CKP-CLAIM-ONE] At most one pass MUST hold a workflow at a time, however many processes
            claim the workflow.
        [CKP-CLAIM-RISING] The tokens of a workflow MUST always increase: across release, expiry,
            discard and restart, and when the claim's own storage is lost.

        Reason for CKP-CLAIM-RISING: Tokens never restart, because a worker may resume after days
        with an old one.

        [CKP-CLAIM-REFUSED] While another pass holds the workflow, `claim` MUST return `None` and
            change nothing. `claim` may wait for commits that are in flight, and for nothing else.
        [CKP-CLAIM-LAPSE] A claim MUST expire when the pass has sent no heartbeat for `alive`, and
            at the end of the budget at the latest; or sooner, when the store can prove that the
            holding process has died.
        [CKP-CLAIM-CLOCK] The store's clock MUST decide, and is read at the moment of the decision.

        Reason for CKP-CLAIM-CLOCK: The clock is read at the decision. A time read before waiting
        for a lock is stale.

        [CKP-CLAIM-BACK] When the store's clock is set back, the claim of a dead worker MUST still
            expire within the lease duration, counted from the first request for the workflow. The
            expiry does not wait until the clock has caught up.
        [CKP-CLAIM-KEPT] Where finished or discarded workflows expire after a time, a claim MUST
            stop the expiry.

        Reason for CKP-CLAIM-KEPT: A claim stops expiry, so that a workflow does not vanish under
        its worker.

        [CKP-CLAIM-REPEAT] A claim repeated by the store's own client MUST return the same token,
            not a refusal.
        """
        ...

    async def extend(self, holder: Pass, budget: timedelta, alive: timedelta, /) -> bool:
        """Gives the pass `budget` more time from now on; `False` when the pass has lost the claim.

        [CKP-EXTEND-GRANT] `extend` MUST grant `budget` from now and count as a heartbeat. `extend`
            MUST NOT shorten a budget that was granted before.
        [CKP-EXTEND-LAPSED] `extend` MUST work on an expired claim that no other pass has taken.
        [CKP-HOLD-LOST] `extend` and `renew` MUST return `False` for a superseded or released pass,
            and change nothing.
        """
        ...

    async def renew(self, holder: Pass, alive: timedelta, /) -> bool:
        """Sends a heartbeat. Returns `False` when the pass no longer holds the claim.

        [CKP-RENEW-LIVE] `renew` MUST count as a heartbeat and MUST NOT change the budget.
        [CKP-RENEW-BUDGET] `renew` MUST return `False` once the budget is spent.
        """
        ...

    async def release(self, holder: Pass, /) -> None:
        """Releases the claim.

        [CKP-RELEASE-FREE] The workflow MUST be claimable immediately, and the fence stays. A
            release by a superseded pass changes nothing.
        [CKP-RELEASE-FINAL] After the release a pass MUST NOT regain the workflow by any heartbeat.
            A write after the release commits or is `Fenced`; once another pass has claimed, the
            write is always `Fenced`.
        """
        ...

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        """Restarts the workflow with another input and releases the claim: see `Durable.restart`.

        [CKP-RESTART] `restart` MUST do in one commit what DUR-RESTART says of the records and the
            claim. DUR-RESTART-FENCED and DUR-RESTART-ONCE hold for this method.

        Raises: `Fenced`, `NotEncodable`.
        """
        ...

    async def history(self, workflow: str, /) -> dict[str, Written]:
        """Returns every record with the time, the writer, and how long the step took.

        [CKP-HISTORY-SAME] `history` MUST have the same records in the same order as `load`.
        [CKP-HISTORY-TIME] `at` MUST be the store's clock at the winning write, timezone-aware, UTC.
        [CKP-HISTORY-MAKER] `token` and `worker` MUST be those of the pass that wrote the record; a
            record from outside a pass has `None` and an empty name. `took` MUST be the value passed
            to `record`, and for `transact` how long the effect ran. The write itself keeps these
            fields.
        [CKP-HISTORY-RISING] Times MUST NOT decrease along the order, unless the store's clock went
            back. That also holds beside an open transaction that has added a record: a write waits
            for it, or the record gets its position and its time at the commit, or the commit fails.

        Reason for CKP-HISTORY-RISING: An entity orders messages and timers by these times. A
        message that appeared late with an early time would have been overtaken by a later timer.
        """
        ...

    async def discard(self, workflow: str, /) -> int:
        """Deletes every record of the workflow, and returns how many there were.

        [CKP-DISCARD-ALL] `discard` MUST remove every record and return how many.
        [CKP-DISCARD-FENCE] A pass that still holds the workflow MUST get `Fenced` at the next
            write.
        [CKP-DISCARD-FREE] The id MUST be claimable immediately, with a higher token.
        [CKP-DISCARD-UNKNOWN] For a workflow that has nothing, `discard` MUST return zero and create
            nothing. With a claim and no records, `discard` returns zero, and the pass is fenced.
            What a deleted id leaves behind is bounded, or nothing.
        """
        ...

    async def describe(self, /) -> Description:
        """Returns the store's identity and guarantees, as configured: see DUR-DESCRIBE."""
        ...
