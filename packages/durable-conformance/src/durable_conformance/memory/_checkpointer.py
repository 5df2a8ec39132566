"""The memory store's checkpointer: records, claims, effects and streams."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from inspect import iscoroutinefunction
from typing import cast

from durable_conformance import _reference as reference
from durable_conformance._reference_records import Record, Records
from durable_conformance.memory._store import Memory, MemoryEffect, description, entered
from durable_core.backend.loop_guard import Home
from durable_core.codec import Coding, Decoded
from durable_core.contract import (
    CheckpointCodec,
    Checkpointer,
    Description,
    Entry,
    Excerpts,
    KeptSlot,
    Pass,
    Places,
    Published,
    Recorded,
    Streams,
    Torn,
    Written,
)
from durable_core.errors import EffectTorn, Fenced, Misconfigured, Unread
from durable_core.keys import (
    INBOX,
    INPUT,
    LIFE,
    check_after,
    check_duration,
    check_excerpt,
    check_kept,
    check_key,
    check_limit,
    check_once,
    check_place,
    check_publish,
    check_search,
    check_skip,
    check_wait,
    check_workflow,
    storable,
)


class MemoryCheckpointer:
    """A checkpointer over a `Memory`, by default one of its own.

    An effect is a plain function over `data`, the store's own dict; what it did there is undone
    when it raises or its record is refused.

    Attributes:
        memory: What it shares with other instances.
    """

    def __init__[Encoded](
        self,
        memory: Memory | None = None,
        *,
        codec: CheckpointCodec[Encoded] | None = None,
        home: Home | None = None,
    ) -> None:
        # No case: the harness opens the halves through `MemoryDurable`.
        self.memory: Memory = Memory() if memory is None else memory
        # No case: the harness opens the halves through `MemoryDurable`.
        self._home = Home("this memory store", moves=True) if home is None else home
        # The cast holds if all stores on one memory share a codec, since the codec then only
        # decodes what it has encoded.
        self._coding = Coding(cast("CheckpointCodec[object] | None", codec), object)

    def __repr__(self) -> str:
        return f"MemoryCheckpointer({self.memory!r}, codec={self._coding.codec!r})"

    @property
    def data(self) -> dict[str, object]:
        """The dict that effects work on."""
        return self.memory.data

    @property
    def monotonic(self) -> Callable[[], float]:
        """Seconds that pass as this store's clock does."""
        # No case: the suite asks the whole store for its clock.
        return self.memory.clock.monotonic

    @property
    def coding(self) -> Coding[object]:
        """Implements `Coded.coding`."""
        return self._coding

    def roundtrip(self, value: object, /) -> object:
        """Returns `decode(encode(value))`. Raises: `NotEncodable`."""
        return self._coding.roundtrip(value)

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        """Returns every record but the first `skip`, decoded. [CKP-LOAD-ORDER] [CKP-LOAD-PREFIX]"""
        check_workflow(workflow)
        check_skip(skip)
        await entered(self._home)
        records = self.memory.see(workflow).ledger.records.since(skip)
        return {record.key: self._decoded(workflow, record) for record in records}

    async def having(self, key: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `RecordSearch.having`. [CKP-HAVING]"""
        await entered(self._home)
        return [one for one in workflows if key in self.memory.see(one).ledger.records]

    async def mentioning(self, key: str, text: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `ValueSearch.mentioning`. [CKP-MENTIONING]"""
        await entered(self._home)
        (spelling,) = self._coding.spellings([text])
        histories = ((one, self.memory.see(one).ledger.records) for one in workflows)
        return [one for one, found in histories if key in found and spelling in str(found[key])]

    async def newest(
        self,
        prefix: str,
        tags: Mapping[str, str],
        before: tuple[datetime, str] | None,
        limit: int,
        /,
    ) -> Sequence[tuple[datetime, str]]:
        """Implements `StartOrder.newest`. [CAT-NEWEST] [CAT-NEWEST-FILTER] [CAT-NEWEST-PAGE]"""
        check_search(tags, prefix)
        check_limit(limit)
        await entered(self._home)
        pairs = self.memory._first_times(prefix, tags)  # pyright: ignore[reportPrivateUsage]
        older = [pair for pair in pairs if before is None or pair < before]
        return sorted(older, reverse=True)[:limit]

    async def excerpt(
        self,
        workflow: str,
        keys: Sequence[str],
        /,
        *,
        mentioning: Sequence[str] = (),
        last: int = 0,
    ) -> dict[str, object]:
        """Returns some records. Raises: `NotParsed`. [CKP-EXCERPT] [CKP-EXCERPT-COST]"""
        check_excerpt(workflow, keys, last)
        await entered(self._home)
        records = self.memory.see(workflow).ledger.records
        texts = self._coding.spellings(mentioning)
        return {
            record.key: self._decoded(workflow, record)
            for record in records.excerpt(keys, texts, last)
        }

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        """Records a value as the holder. [CKP-RECORD-ONCE] [CKP-RECORD-FENCED]"""
        check_key(holder.workflow, key)
        encoded = self.encoded(holder.workflow, key, value)
        await entered(self._home)
        answer = self.memory.change(
            holder.workflow,
            None,
            lambda state, now: reference.record(state, now, holder, key, encoded, took),
        )
        return self.recorded(holder.workflow, key, answer, holder, written=encoded)

    async def transact(self, holder: Pass, key: str, effect: MemoryEffect, /) -> object:
        """Applies an effect and records its result.

        Clauses: [CKP-TRANSACT-ATOMIC] [CKP-TRANSACT-RECORDED]

        The effect may use the store, and its writes there stand; it may not begin another effect.

        Raises: `Misconfigured` for that, for an effect that is no plain function, and for a dict
        that cannot be copied.
        """
        check_key(holder.workflow, key)
        given: object = effect
        # No case: each store defines the type of its effects.
        if not callable(given) or iscoroutinefunction(given):
            raise Misconfigured(
                f"the effect {key!r} of workflow {holder.workflow!r} must be a function over a "
                f"dict, not {given!r}"
            )
        await entered(self._home)
        try:
            answer = self.memory.transact(
                holder, key, effect, lambda value: self.encoded(holder.workflow, key, value)
            )
        except Exception as error:
            vars(error)["durable_decided"] = True  # [CKP-TRANSACT-DECIDED]
            raise
        return self.recorded(holder.workflow, key, answer, holder).value

    async def supply(self, workflow: str, key: str, value: object, /) -> Recorded:
        """Records a value from outside any pass. [CKP-SUPPLY-FREE] [CKP-SUPPLY-ONCE]"""
        check_key(workflow, key)
        encoded = self.encoded(workflow, key, value)
        await entered(self._home)
        answer = self.memory.change(
            workflow, None, lambda state, now: reference.supply(state, now, key, encoded)
        )
        return self.recorded(workflow, key, answer, written=encoded)

    async def append(
        self, workflow: str, value: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message to the inbox. [CKP-APPEND-ABOVE] [CKP-APPEND-ONCE]"""
        check_workflow(workflow)
        check_once(once)
        encoded = self.encoded(workflow, INBOX, value)
        await entered(self._home)
        entry = self.memory.change(
            workflow, None, lambda state, now: reference.append(state, now, encoded, once)
        )
        return self.entry(workflow, entry)

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        """Takes the workflow for one pass, or returns `None`. [CKP-CLAIM-ONE] [CKP-CLAIM-RISING]"""
        check_workflow(workflow)
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        await entered(self._home)
        return self.memory.claim(workflow, budget, alive, storable(worker))

    async def extend(self, holder: Pass, budget: timedelta, alive: timedelta, /) -> bool:
        """Grants `budget` from now. [CKP-EXTEND-GRANT] [CKP-HOLD-LOST]"""
        check_workflow(holder.workflow)
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        await entered(self._home)
        return self.memory.change(
            holder.workflow,
            None,
            lambda state, now: reference.extend(state, now, holder, budget, alive),
        )

    async def renew(self, holder: Pass, alive: timedelta, /) -> bool:
        """Sends a heartbeat. [CKP-RENEW-LIVE] [CKP-RENEW-BUDGET]"""
        check_workflow(holder.workflow)
        check_duration(alive, "alive")
        await entered(self._home)
        return self.memory.change(
            holder.workflow, None, lambda state, now: reference.renew(state, now, holder, alive)
        )

    async def release(self, holder: Pass, /) -> None:
        """Releases the claim. [CKP-RELEASE-FREE] [CKP-RELEASE-FINAL]"""
        check_workflow(holder.workflow)
        await entered(self._home)
        self.memory.change(
            holder.workflow, None, lambda state, now: (reference.release(state, now, holder), None)
        )

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        """Restarts with a new input, and releases the claim. [CKP-RESTART]"""
        check_workflow(holder.workflow)
        last = check_after(after)
        first = self.next_life(holder, value)
        await entered(self._home)
        refused = self.memory.change(
            holder.workflow,
            None,
            lambda state, now: reference.restart(state, now, holder, first, last),
        )
        if refused is not None:
            raise Fenced(holder.workflow, holder.token, INPUT)

    async def history(self, workflow: str, /) -> dict[str, Written]:
        """Returns every record, when it was written and by whom.

        Clauses: [CKP-HISTORY-SAME] [CKP-HISTORY-TIME] [CKP-HISTORY-MAKER]
        """
        check_workflow(workflow)
        await entered(self._home)
        records = self.memory.see(workflow).ledger.records.since(0)
        return {
            one.key: Written(self._decoded(workflow, one), one.at, one.took, one.token, one.worker)
            for one in records
        }

    async def discard(self, workflow: str, /) -> int:
        """Deletes every record. [CKP-DISCARD-ALL] [CKP-DISCARD-FENCE]"""
        check_workflow(workflow)
        await entered(self._home)
        return self.memory.change(workflow, None, lambda state, _: reference.discard(state))

    async def publish(
        self, holder: Pass, step: str, values: Sequence[object], /, *, keep: int = 10_000
    ) -> int:
        """Adds entries to the stream.

        Clauses: [STR-PUBLISH-FENCED] [STR-PUBLISH-RISING] [STR-PUBLISH-KEEP]
        """
        check_publish(holder.workflow, step, values, keep)
        encoded = [self.encoded(holder.workflow, step, value) for value in values]
        await entered(self._home)
        number = self.memory.publish(holder, step, encoded, keep)
        if isinstance(number, reference.Refusal):
            raise Fenced(holder.workflow, holder.token, step)
        return number

    async def last_number(self, workflow: str, /) -> int:
        """Returns the number of the last entry of the stream, or zero. [STR-END]"""
        check_workflow(workflow)
        await entered(self._home)
        stream = self.memory.see(workflow).ledger.stream
        return stream[-1].number if stream else 0

    async def published(
        self,
        workflow: str,
        /,
        *,
        after: int = 0,
        wait: timedelta = timedelta(0),
        limit: int = 1_000,
    ) -> Sequence[Published[object]]:
        """Returns the entries after a number. [STR-READ]"""
        check_workflow(workflow)
        check_limit(limit)
        wait = check_wait(wait)
        await entered(self._home)
        found = await self.memory.published(workflow, after, wait, limit)
        return [replace(one, value=self.decoded(workflow, one.step, one.value)) for one in found]

    async def enter(
        self, holder: Pass, name: str, step: str, /, *, most: int, keep: timedelta | None = None
    ) -> timedelta | None:
        """Takes a slot, or returns when one expires.

        Clauses: [PLC-MOST] [PLC-END] [PLC-REPEAT] [PLC-FULL] [PLC-FENCED]
        """
        check_place(holder.workflow, name, step)
        check_limit(most, "most")
        if keep is not None:
            check_duration(keep, "keep")
        await entered(self._home)
        answer = self.memory.enter(holder, name, step, most, keep)
        if isinstance(answer, reference.Refusal):
            raise Fenced(holder.workflow, holder.token, step)
        return answer

    async def leave(self, holder: Pass, name: str, step: str, /) -> None:
        """Releases the slot. [PLC-END]"""
        check_place(holder.workflow, name, step)
        await entered(self._home)
        self.memory.leave(holder, name, step)

    async def kept(self, name: str, workflow: str = "", /) -> Sequence[KeptSlot]:
        """Returns the slots that were taken with `keep`. [PLC-KEPT]"""
        check_kept(name, workflow)
        await entered(self._home)
        return self.memory._kept(name, workflow)  # pyright: ignore[reportPrivateUsage]

    async def drop(self, name: str, slot: KeptSlot, /) -> None:
        """Ends a slot that was taken with `keep`. [PLC-DROP]"""
        check_place(slot.workflow, name, slot.step)
        await entered(self._home)
        self.memory._drop(name, slot)  # pyright: ignore[reportPrivateUsage]

    async def describe(self, /) -> Description:
        """Describes this store. [DUR-DESCRIBE]"""
        return description()

    # The helpers below are also used by `MemoryDurable`.

    def encoded(self, workflow: str, key: str, value: object) -> object:
        """Encodes a value, and refuses one that would not come back.

        Raises: `NotEncodable`. [CKP-RECORD-REFUSED]
        """
        return self._coding.encode(workflow, key, value)[0]

    def next_life(self, holder: Pass, value: object) -> dict[str, object]:
        """Encodes the records that a workflow begins with after a restart.

        Raises: `NotEncodable`. [DUR-RESTART]
        """
        return {
            key: self.encoded(holder.workflow, key, given)
            for key, given in ((INPUT, value), (LIFE, holder.token))
        }

    def decoded(self, workflow: str, key: str, encoded: object) -> object:
        """Decodes a stored value. Raises: `NotParsed`."""
        return encoded if isinstance(encoded, Torn) else self._coding.decode(workflow, key, encoded)

    def recorded(
        self,
        workflow: str,
        key: str,
        answer: reference.Answer,
        holder: Pass | None = None,
        *,
        written: object = None,
    ) -> Recorded:
        """Turns the reference's result of a write into a `Recorded`, or raises its refusal.

        `written` is the encoding of this write. [CKP-RECORD-FIRST]

        Raises: `Fenced`, `Unread`, `EffectTorn`, `NotParsed`.
        """
        if isinstance(answer, Torn):
            raise EffectTorn(workflow, key, answer.reason)
        if answer is reference.UNREAD:
            raise Unread(workflow)
        if isinstance(answer, reference.Refusal):
            # No case: only the write of a pass is refused.
            raise Fenced(workflow, 0 if holder is None else holder.token, key)
        # No case: only a deliberately wrong reference denies `first` to an equal encoding.
        if answer.first or written is None or written == answer.value:
            return Recorded(self.decoded(workflow, key, answer.value), answer.first)
        return self._coding.recorded(
            workflow, key, self.decoded(workflow, key, written), answer.value
        )

    def entry(self, workflow: str, entry: Entry[object]) -> Entry[object]:
        """Decodes an entry. Raises: `NotParsed`."""
        return Entry(entry.key, self.decoded(workflow, entry.key, entry.value))

    def view(self, workflow: str, records: Records) -> Mapping[str, object]:
        """Returns records that decode on access."""
        return Decoded(self.decoded, workflow, records)

    def _decoded(self, workflow: str, record: Record) -> object:
        return self.decoded(workflow, record.key, record.value)


_held_to_protocol: type[Checkpointer[MemoryEffect]] = MemoryCheckpointer
_held_to_streams: type[Streams] = MemoryCheckpointer
_held_to_places: type[Places] = MemoryCheckpointer
_held_to_excerpts: type[Excerpts] = MemoryCheckpointer
