"""Hands the slots that a group of children no longer needs to a group that does.

    await run.children("pay", pay_seller, sellers, at_once=3)  # the first of 120 keeps retrying

Three groups begin with one slot each. Two run out of items, and the first gets their slots.

A *slot* is the right to run one child. A group gives an idle slot to one of its subgroups, or else
to its parent group. The topmost groups give to each other, so the caller's history has no trace of
it. A subgroup keeps its last slot, which returns to its parent when it ends.

The handover is not part of the group's workflow function. It is computed from the records alone, at
the end of a turn, so it may be repeated at any point. A worker that knows nothing of it only leaves
slots unused.

[RUN-CHILDREN-STUCK] A child that retries or waits uses one slot of `at_once`, and holds up no other
    item: no slot stays idle while an item has yet to start. A slot is handed over at most once,
    whatever becomes of any worker. A group that is revived has only the share of its input, and a
    group gets no slot that fell idle before its own start.

Reason for RUN-CHILDREN-STUCK: After a revival all groups need their shares again, also those that
had given them away.
"""

from collections.abc import Mapping

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.records import count_numbered, idempotency_key
from durable_core.engines.stores import load_at_least
from durable_core.errors import NotAsked
from durable_flow.runtime import history
from durable_flow.runtime._engine.children.fan_out import Batch
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history import _slot_ledger as ledger
from durable_flow.runtime.history._child_ids import DEFAULT_ID, GROUP_CALL, is_group
from durable_flow.runtime.history._children import child_of, parent_life

_GIFTS_IN_READ = 16


async def hand_on_idle_slots(durable: Durable, records: Records) -> None:
    """Gives away the idle slots of the workflow with these records, which is a group."""
    parent = history.parent_of(records)
    if parent is None or keys.INPUT not in records or keys.CANCEL in records:
        return
    batch = Batch.from_input(records[keys.INPUT])
    # Parallel groups take every nth item. A step of 1 means that the groups run in sequence, with a
    # single slot.
    is_only_slot = batch.numbers.step == 1
    if not is_only_slot and not batch.is_revived_in(records.loaded):
        await _Giver(durable, records, batch, parent).hand_on()


class _Giver:
    """Hands the idle slots of one group of children to other groups, at the end of a turn."""

    def __init__(self, durable: Durable, records: Records, batch: Batch, parent: str) -> None:
        self._durable = durable
        self._records = records
        self._batch = batch
        self._parent = parent
        self._calls = batch.slots_by_call()
        self._unfinished = [call for call in self._calls if not self._has_ended(call)]

    def _has_ended(self, call: str) -> bool:
        end = self._records.child_end_key(call)
        return end is not None and end in self._records

    async def hand_on(self) -> None:
        """Offers the idle slots until none is left, or nobody wants them."""
        records = self._records
        # A call that has not started needs a slot itself. It gets one in the next pass, which the
        # arrival of that slot has made due.
        has_unstarted = any(keys.CHILD + call not in records for call in self._unfinished)
        if has_unstarted or ledger.UNWANTED in records:
            return
        for number, offer in ledger.offers_in(records).items():
            if f"{ledger.ANSWER}{number}" not in records:
                await self._deliver(number, offer)
        if not self._unfinished:
            await self._close()
        while self._count_idle() > 0:
            receiver = await self._find_below() or await self._find_above()
            if receiver is None:
                return await records.note(ledger.UNWANTED, None)
            await self._offer(*receiver)

    def _count_idle(self) -> int:
        """Returns how many of the group's slots are neither in use nor given away.

        A call uses all slots that it began with. Its end frees one: a subgroup hands back any
        others itself.
        """
        records = self._records
        held = self._batch.at_once + ledger.count_received(records) - ledger.count_given(records)
        ended = len(self._calls) - len(self._unfinished)
        in_use = sum(self._calls.values()) - ended
        goes_with_end = 1 if is_group(self._parent) and not self._unfinished else 0
        return held - in_use - goes_with_end

    async def _close(self) -> None:
        """Makes the group refuse further slots from others.

        If a gift of slots is written to the key first, it is kept, and the next key is tried.
        """
        while (key := ledger.next_gift_key(self._records)) is not None:
            await self._records.note(key, None)

    # Finding a receiver. Each search returns a group's id, and the key to write the slots to.

    async def _find_below(self) -> tuple[str, str] | None:
        """Returns a subgroup that needs slots. If none does, this group stops accepting slots."""
        if ledger.next_gift_key(self._records) is None:
            return None
        children = [child_of(self._records, call) for call in self._unfinished]
        receiver = await self._find_open(list(filter(is_group, children)))
        if receiver is None:
            await self._close()
        return receiver

    async def _find_above(self) -> tuple[str, str] | None:
        if not is_group(self._parent):
            return await self._find_open(self._siblings())
        of_parent = await load_at_least(self._durable.checkpointer, self._parent, [ledger.UNWANTED])
        if ledger.UNWANTED in of_parent or self._was_refused_by_parent():
            return None
        return self._parent, ledger.RETURNED + self._offer_id(self._next_offer())

    def _was_refused_by_parent(self) -> bool:
        """Returns whether the parent has refused slots, which it does only once it has ended."""
        return any(
            offer["to"] == self._parent and ledger.is_refused(self._records, number)
            for number, offer in ledger.offers_in(self._records).items()
        )

    def _siblings(self) -> list[str]:
        """Returns the ids of the other topmost groups, beginning with the next one."""
        own, count = self._batch.numbers.start, self._batch.numbers.step
        life = parent_life(self._records)
        siblings: list[str] = []
        for number in (*range(own + 1, count), *range(own)):
            call = GROUP_CALL.format(key=self._batch.settings["key"], number=number)
            digest = idempotency_key(self._parent, call, life)
            siblings.append(DEFAULT_ID.format(name=keys.GROUP, idempotency_key=digest))
        return siblings

    async def _find_open(self, groups: list[str]) -> tuple[str, str] | None:
        """Returns the first of `groups` that accepts slots, and the key to write them to.

        The groups before an earlier receiver are skipped, because they have stopped accepting.
        """
        receivers = {offer["to"] for offer in ledger.offers_in(self._records).values()}
        first = max((at for at, group in enumerate(groups) if group in receivers), default=0)
        for group in groups[first:]:
            key = await self._read_gift_key(group)
            if key is not None and (group in receivers or await self._has_input(group)):
                return group, key
        return None

    async def _has_input(self, group: str) -> bool:
        """Returns whether a group has its input, and so may be given slots.

        Slots would wake a group whose start was interrupted, and it would end without items.

        An input may be large, so this is asked last, and once for each receiver.
        Test: `test_a_group_whose_start_was_interrupted_gets_no_slot`.
        """
        return keys.INPUT in await load_at_least(self._durable.checkpointer, group, [keys.INPUT])

    async def _read_gift_key(self, group: str) -> str | None:
        """Returns the key under which another group accepts slots, or `None` if it needs none."""
        known: dict[str, object] = {}
        while True:
            first = count_numbered(known, ledger.GIFT) + 1
            gifts = [f"{ledger.GIFT}{number}" for number in range(first, first + _GIFTS_IN_READ)]
            wanted = [keys.PARENT, keys.CANCEL, keys.OUTCOME, *gifts]
            known |= await load_at_least(self._durable.checkpointer, group, wanted)
            if gifts[-1] not in known:
                return ledger.next_gift_key(known) if _is_running(known) else None

    # The handover

    def _next_offer(self) -> int:
        return count_numbered(self._records, ledger.OFFER) + 1

    def _offer_id(self, number: int) -> str:
        return f"{self._records.workflow}/{number}"

    async def _offer(self, receiver: str, key: str) -> None:
        """Gives the idle slots to a group.

        The offer is recorded first, so that after a crash the slots go to no other group.
        """
        number = self._next_offer()
        offer = ledger.Offer(to=receiver, key=key, slots=self._count_idle())
        await self._records.note(f"{ledger.OFFER}{number}", offer)
        await self._deliver(number, offer)

    async def _deliver(self, number: int, offer: ledger.Offer) -> None:
        gift = ledger.Gift(offer=self._offer_id(number), slots=offer["slots"])
        await self._records.note(f"{ledger.ANSWER}{number}", await self._give(offer, gift))

    async def _give(self, offer: ledger.Offer, gift: ledger.Gift) -> bool:
        """Writes the slots to the receiver, and returns whether it has accepted them.

        That also counts as true if the receiver was purged, since it may have had them.
        """
        receiver, key = offer["to"], offer["key"]
        try:
            with self._records.crossing():
                recorded = await self._durable.arrive(receiver, key, gift, asked=True)
        except NotAsked:
            stored = await load_at_least(self._durable.checkpointer, receiver, [keys.OUTCOME, key])
            return keys.OUTCOME not in stored or stored.get(key) == gift
        return recorded.value == gift


def _is_running(group: Mapping[str, object]) -> bool:
    return keys.PARENT in group and keys.CANCEL not in group and keys.OUTCOME not in group
