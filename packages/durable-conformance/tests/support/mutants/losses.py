"""Mutants of `Footed` that notice a loss only in a single turn to which nothing else happens."""
# mypy: ignore-errors

import asyncio
from functools import partial

from durable_core.errors import Unread
from mutants.footed import FootedCheckpointer, FootedDurable, FootedHarness
from mutants.registry import mutant
from mutants.store import Checkpointer, Durable

misses = partial(mutant, "CKP-FOOTING", on=FootedHarness)


def checks_only_before(name):
    return lambda old, self, holder, call: None if call == name else old(self, holder, call)


async def forgets_when_unread(old, self, turn, *rest, **options):
    try:
        return await old(self, turn, *rest, **options)
    except Unread:
        self.checkpointer.footings.end(turn.holder)
        raise


async def forgets_on_reconnect(old, self, holder, *rest):
    lost = self.memory.lost
    is_held = await old(self, holder, *rest)
    if self.memory.lost > lost:
        self.footings.open.clear()
    return is_held


async def large_result_is_unchecked(old, self, turn, value, **options):
    finish = Durable.finish if len(str(value)) > 2**20 else old
    return await finish(self, turn, value, **options)


async def large_record_is_not_noted(old, self, holder, key, value, **options):
    if len(str(value)) < 2**16:
        return await old(self, holder, key, value, **options)
    write = partial(Checkpointer.record, self, holder, key, value, **options)
    return (await self.guarded(holder, "record", write))[1]


async def notes_a_later_end(_, self, workflow, *, skip=0):
    footing = self.footings.open.get(workflow)
    loaded = await Checkpointer.load(self, workflow, skip=skip)
    await asyncio.sleep(0)
    if footing is not None and self.stored(workflow):
        self.note_loaded(footing, self.stored(workflow)[-1])
    return loaded


async def tag_proves_all(old, self, holder, tags):
    await old(self, holder, tags)
    self.checkpointer.footings.of(holder).marks.clear()


async def release_forgets_any_pass(old, self, holder):
    await old(self, holder)
    self.footings.open.pop(holder.workflow, None)


async def repeated_claim_is_not_noted(old, self, workflow, *rest, **options):
    lost = self.memory.lost
    holder = await old(self, workflow, *rest, **options)
    if holder and self.memory.lost > lost:
        self.footings.end(holder)
    return holder


async def a_group_is_checked_once(old, self, holder, call, write):
    if vars(self).get("is_busy"):
        return (), await write()
    self.is_busy = True
    try:
        await asyncio.sleep(0)
        return await old(self, holder, call, write)
    finally:
        self.is_busy = False


async def a_repeat_is_not_noted(old, self, holder, key, *rest, **options):
    lost, marks = self.memory.lost, set(self.footings.of(holder).marks)
    recorded = await old(self, holder, key, *rest, **options)
    if self.memory.lost > lost:
        self.footings.of(holder).marks = marks
    return recorded


for name in ("record", "finish", "pause", "restart"):
    text = f"{name} checks in a request of its own"
    misses(text, FootedCheckpointer, check_on_server=checks_only_before(name))
mutant(
    "FIL-FENCED",
    "file checks for a loss in a request of its own",
    FootedCheckpointer,
    on=FootedHarness,
    check_on_server=checks_only_before("file"),
)
misses("finish forgets the marks after Unread", FootedDurable, finish=forgets_when_unread)
misses("a new connection forgets the marks", FootedCheckpointer, renew=forgets_on_reconnect)
misses("a huge result is not checked", FootedDurable, finish=large_result_is_unchecked)
misses("a large record is not noted", FootedCheckpointer, record=large_record_is_not_noted)
misses("a load reads its mark afterwards", FootedCheckpointer, load=notes_a_later_end)
misses(
    "a record whose reply is lost is not noted", FootedCheckpointer, record=a_repeat_is_not_noted
)
misses("tag forgets the marks", FootedDurable, tag=tag_proves_all)
misses("a late release ends the next pass", FootedCheckpointer, release=release_forgets_any_pass)
misses("a repeated claim is not noted", FootedCheckpointer, claim=repeated_claim_is_not_noted)
misses("of a group only the first is checked", FootedCheckpointer, guarded=a_group_is_checked_once)
misses("a repeated record proves later ones", FootedCheckpointer, is_repeat=lambda *_: False)
for name, text in {
    "CKP-FOOTING": "only the last turn of a batch is noted",
    "ANY-TOGETHER": "a loss goes unnoticed in all turns of a batch but the last",
}.items():
    mutant(
        name,
        text,
        FootedDurable,
        on=FootedHarness,
        note_turns=lambda old, self, turns: old(self, turns[-1:]),
    )
mutant(
    "CKP-FOOTING-KEPT",
    "a load notes a record that came after it",
    FootedCheckpointer,
    on=FootedHarness,
    load=notes_a_later_end,
)
