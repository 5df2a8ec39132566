"""Mutants that are right one call at a time, and wrong if something happens during a call."""
# mypy: ignore-errors

import asyncio
from dataclasses import replace
from functools import partial

from durable_core.contract import Recorded
from durable_core.errors import Fenced, Unread
from durable_core.keys import INBOX
from mutants.harness import Transaction
from mutants.registry import listed, mutant, records
from mutants.store import RULES, Checkpointer, Durable

races = partial(mutant, "ANY-RACE")

# ---------------------------------------------------------------------------------- a rival's write


async def checks_the_inbox_first(old, self, turn, value, *, seen=None):
    history = await self.checkpointer.load(turn.holder.workflow)
    if seen is not None and any(key.startswith(INBOX) and key > seen for key in history):
        raise Unread(turn.holder.workflow)
    return await old(self, turn, value)


def overwrites_above(size):
    async def arrive(old, self, workflow, key, value, **options):
        if len(str(value)) < size or key in await self.checkpointer.load(workflow):
            return await old(self, workflow, key, value, **options)
        await old(self, workflow, key, value, **options)
        state = self.memory.see(workflow, self._queue)
        encoded = self.checkpointer.encoded(workflow, key, value)
        rows = [replace(one, value=encoded) if one.key == key else one for one in listed(state)]
        self.memory.put(records(state, rows), self._queue)
        return Recorded(value, True)

    return arrive


async def reads_its_answer_back(old, self, workflow, key, value):
    recorded = await old(self, workflow, key, value)
    return replace(recorded, value=(await self.load(workflow)).get(key))


async def lists_and_deletes(_, self, before):
    finished = await self.workflows(state="finished")
    return len([await self.delete(one.workflow) for one in finished if one.last < before])


async def rewrites_all_tags(old, self, holder, tags):
    earlier = await self.tags_of(holder.workflow)
    await asyncio.sleep(0)
    gone = dict.fromkeys(await self.tags_of(holder.workflow))
    await old(self, holder, {**gone, **earlier, **tags})


async def loads_before_the_claim(old, self, *arguments, **options):
    due = await self.workflows(state="due")
    early = {one.workflow: await self.checkpointer.load(one.workflow) for one in due}
    turns = await old(self, *arguments, **options)
    return [replace(one, records=early.get(one.holder.workflow)) for one in turns]


async def loads_later_turns_early(old, self, *arguments, **options):
    due = await self.workflows(state="due")
    early = {one.workflow: await self.checkpointer.load(one.workflow) for one in due}
    turns = await old(self, *arguments, **options)
    return [
        *turns[:1],
        *(replace(one, records=early.get(one.holder.workflow)) for one in turns[1:]),
    ]


async def loads_in_pages(old, self, workflow, *, skip=0):
    first = list((await old(self, workflow, skip=skip)).items())[:1_000]
    rest = await old(self, workflow, skip=skip + 1_000) if len(first) == 1_000 else {}
    return dict(first) | rest


async def reads_key_by_key(old, self, workflow, keys, **options):
    found = await old(self, workflow, [], **options)
    for key in keys:
        found |= await old(self, workflow, [key])
    order = [one.key for one in listed(self.memory.see(workflow))]
    return {key: found[key] for key in order if key in found}


async def reads_the_inbox_apart(old, self, workflow, keys, **options):
    found = await old(self, workflow, keys) | await old(self, workflow, [], **options)
    order = [one.key for one in listed(self.memory.see(workflow))]
    return {key: found[key] for key in order if key in found}


races("finish looks for unread messages before it writes", Durable, finish=checks_the_inbox_first)
races("a large value replaces one that came meanwhile", Durable, arrive=overwrites_above(2**16))
races("a huge value replaces one that came meanwhile", Durable, arrive=overwrites_above(2**20))
races("supply reads its answer in a second request", Checkpointer, supply=reads_its_answer_back)
races("sweep deletes what it has listed", Durable, sweep=lists_and_deletes)
races("tag writes back the tags that it has read", Durable, tag=rewrites_all_tags)
races("begin loads before it claims", Durable, begin=loads_before_the_claim)
races("begin loads its later turns before it claims", Durable, begin=loads_later_turns_early)
races("the pages of a load are of different instants", Checkpointer, load=loads_in_pages)
mutant("CKP-EXCERPT", "it reads its keys one by one", Checkpointer, excerpt=reads_key_by_key)
mutant("CKP-EXCERPT", "it reads the inbox apart", Checkpointer, excerpt=reads_the_inbox_apart)

# ----------------------------------------------------------------------------- a dropped connection


async def repeats_a_large_message(old, self, workflow, value, **options):
    lost = self.memory.lost
    entry = await old(self, workflow, value, **options)
    if self.memory.lost > lost and len(str(value)) > 2**16:
        return await old(self, workflow, value, **options)
    return entry


async def repeats_without_the_fence(old, self, holder, key, value, **options):
    lost = self.memory.lost
    try:
        return await old(self, holder, key, value, **options)
    except Fenced:
        if self.memory.lost == lost:
            raise
        return await self.supply(holder.workflow, key, value)


async def finds_nothing_after_a_drop(old, self, workflow):
    tags = await old(self, workflow)
    if self.memory.losing:
        self.memory.again()
        return {}
    return tags


mutant("ANY-REPEAT", "a large message is sent again", Durable, deliver=repeats_a_large_message)
mutant("ANY-REPEAT", "a repeat is not fenced", Checkpointer, record=repeats_without_the_fence)
mutant("ANY-REPEAT", "a dropped read finds nothing", Durable, tags_of=finds_nothing_after_a_drop)

# ------------------------------------------------------------------------------ an open transaction


async def commits_with_its_old_time(old, self):
    if not self.has_conflict():
        return await old(self)
    for workflow, staged in self.staged.items():
        message = listed(staged)[-1]
        state, _ = RULES.deliver(self.stored(workflow), message.at, message.value, None)
        self.store.put(state, self.durable._queue)
    await self.rollback()


for name in ("CKP-HISTORY-RISING", "FIL-ATOMIC"):
    mutant(
        name, "a write passes an open transaction", Transaction, commit=commits_with_its_old_time
    )
races("a commit undoes what was written meanwhile", Transaction, has_conflict=lambda *_: False)
