"""Mutants of `Footed`, and of a stream that loses entries."""
# mypy: ignore-errors

from functools import partial

from mutants.footed import FootedCheckpointer, FootedDurable, FootedGuest, FootedHarness
from mutants.registry import mutant
from mutants.store import RULES, Checkpointer

misses = partial(mutant, "CKP-FOOTING", on=FootedHarness)
fences = partial(mutant, "CKP-FOOTING-KEPT", on=FootedHarness)

# ---------------------------------------------------------------------------- a loss goes unnoticed


def nothing(*_):
    return None


def has_key(_, self, workflow, key, _stamp):
    return any(one.key == key for one in self.stored(workflow))


def counts(old, self, holder, record, named):
    vars(self).setdefault("counts", {})[holder.workflow] = len(self.stored(holder.workflow))
    old(self, holder, record, named)


def has_as_many(old, self, workflow, key, stamp):
    count = vars(self).get("counts", {}).get(workflow)
    return old(self, workflow, key, stamp) if count is None else len(self.stored(workflow)) >= count


def unchecked(name):
    return lambda old, self, holder, call: () if call == name else old(self, holder, call)


def keeps_only_this(old, self, footing, *rest):
    footing.marks.clear()
    old(self, footing, *rest)


async def checks_after_the_effect(old, self, holder, key, effect):
    def checked(hand):
        value = effect(hand)
        self.check(holder, "transact")
        return value

    if self.holds(holder, "transact"):
        return await old(self, holder, key, effect)
    return await Checkpointer.transact(self, holder, key, checked)


async def refuses_after_releasing(old, self, turn, *rest, **report):
    try:
        await old(self, turn, *rest, **report)
    finally:
        await self.checkpointer.release(turn.holder)


async def checks_turn(old, self, turn, *rest):
    self.checkpointer.check(turn.holder, "hand_back")
    await old(self, turn, *rest)


async def checks_holder(old, self, holder):
    self.check(holder, "release")
    await old(self, holder)


def counts_on(old, state, now, holder, step, encoded, keep, first):
    stream = state.ledger.stream
    return old(state, now, holder, step, encoded, keep, stream[-1].number + 1 if stream else first)


misses("it ignores the loss", FootedCheckpointer, has=lambda *_: True)
misses("it compares only the key", FootedCheckpointer, has=has_key)
misses("it compares only the count", FootedCheckpointer, note=counts, has=has_as_many)
CALLS = "record transact apply renew extend keep finish restart pause fail"
for name in CALLS.split():
    misses(f"{name} does not check", FootedCheckpointer, check=unchecked(name))
misses("a load is not noted", FootedCheckpointer, note_loaded=nothing)
misses("a record that a write finds is not noted", FootedCheckpointer, note_found=nothing)
misses("a guest's record is not noted", FootedGuest, note_applied=nothing)
misses("the last reply proves all writes", FootedCheckpointer, note_written=keeps_only_this)
misses("a load proves all writes", FootedCheckpointer, note_loaded=keeps_only_this)
misses("the effect runs before the check", FootedCheckpointer, transact=checks_after_the_effect)
misses("a refused pause releases the claim", FootedDurable, pause=refuses_after_releasing)
misses("hand_back is refused", FootedDurable, hand_back=checks_turn)
misses("release is refused", FootedCheckpointer, release=checks_holder)
mutant(
    "STR-PUBLISH-RISING",
    "it counts on from the last entry that is left",
    RULES,
    on=FootedHarness,
    publish=counts_on,
)

# -------------------------------------------------------------------------- a fence without a loss


def is_last(old, self, workflow, key, stamp):
    return old(self, workflow, key, stamp) and self.stored(workflow)[-1].key == key


def has_own(_, self, workflow, key, stamp):
    return any(one.key == key and stamp == str(one.token) for one in self.stored(workflow))


async def notes_the_end(old, self, holder, alive):
    self.note_found(self.footings.of(holder), self.stored(holder.workflow)[-1])
    return await old(self, holder, alive)


def inherits(old, self, holder):
    earlier = self.footings.open.get(holder.workflow)
    old(self, holder)
    self.footings.of(holder).marks |= earlier.marks if earlier else set()


async def fences_a_repeat(old, self, holder, *rest, **options):
    lost = self.memory.lost
    recorded = await old(self, holder, *rest, **options)
    if self.memory.lost > lost:
        self.footings.of(holder).marks.add(("the first try", ""))
    return recorded


fences("the mark has to be the last record", FootedCheckpointer, has=is_last)
fences("only its own records count as there", FootedCheckpointer, has=has_own)
fences("a heartbeat notes the last record", FootedCheckpointer, renew=notes_the_end)
fences("a pass inherits the marks of the last", FootedCheckpointer, begin=inherits)
fences("an ended pass is checked too", FootedCheckpointer, is_current=lambda *_: True)
fences("a repeated record counts twice", FootedCheckpointer, record=fences_a_repeat)
fences(
    "a guest's record counts before the commit",
    FootedGuest,
    note_applied=lambda _, self, footing, key, named: footing.wrote(key, named),
)
