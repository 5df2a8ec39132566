"""Mutants that are right one call at a time, and wrong if something happens during a call."""
# mypy: ignore-errors

import asyncio
from dataclasses import replace
from functools import partial

from durable_core.contract import Recorded
from durable_core.errors import Fenced, Unread
from durable_core.keys import INBOX, LIFE
from mutants.harness import Transaction
from mutants.registry import ledger, listed, mutant, records, woken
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


async def counts_later_limits_first(old, self, holder, slots, patience):
    taken = {one.name: one.taken for one in await self.limits(limit=1_000)}
    await asyncio.sleep(0)
    since = {one.name: one.taken - taken.get(one.name, 0) for one in self.memory.limits()}
    later = [replace(one, most=one.most + max(0, since.get(one.name, 0))) for one in slots[1:]]
    return await old(self, holder, [*slots[:1], *later], patience)


def loser_of_a_batch_writes(change):
    async def start_many(old, self, starts):
        new = [one.workflow for one in starts if not await self.checkpointer.load(one.workflow)]
        answers = await old(self, starts)
        for start, answer in zip(starts, answers, strict=True):
            if len(starts) > 1 and start.workflow in new and not answer.first:
                state = self.memory.see(start.workflow, self._queue)
                self.memory.put(change(state, start, self.memory.clock.now()), self._queue)
        return answers

    return start_many


async def shares_a_request(old, self, workflow):
    in_flight = vars(self).setdefault("in_flight", {})

    async def request():
        try:
            result = await old(self, workflow)
            await asyncio.sleep(0)
            return result
        finally:
            del in_flight[workflow]

    if workflow not in in_flight:
        in_flight[workflow] = asyncio.create_task(request())
    return await asyncio.shield(in_flight[workflow])


async def lists_and_expires(old, self, *arguments, **options):
    store = self.memory.store
    expired = [one for one, until in store.expires.items() if until <= store.clock.now()]
    for workflow in expired:
        await self.delete(workflow)
    return await old(self, *arguments, **options)


def shortens_the_delay(state, start, now):
    return woken(state, due=min(state.wakeup.due, now + start.delay)) if state.wakeup else state


LOSERS_OPTIONS = {
    "tags": lambda state, start, _: ledger(state, tags=tuple(start.tags.items())),
    "priority": lambda state, start, _: ledger(state, ahead=start.ahead),
    "delay": shortens_the_delay,
}
for name, change in LOSERS_OPTIONS.items():
    text = f"a start that loses in a batch writes its {name}"
    races(text, Durable, start_many=loser_of_a_batch_writes(change))
races("acquire locks only its first limit", Durable, acquire=counts_later_limits_first)
races("concurrent calls of result share a request", Durable, result=shares_a_request)
mutant("DUR-RETENTION", "begin deletes what it has listed", Durable, begin=lists_and_expires)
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


async def forgets_the_id_with_the_message(old, self, workflow, value, **options):
    lost = self.memory.lost
    entry = await old(self, workflow, value, **options)
    if self.memory.lost > lost and entry.key not in await self.checkpointer.load(workflow):
        is_restarted = LIFE in await self.checkpointer.load(workflow)
        return await old(self, workflow, value, **options) if is_restarted else entry
    return entry


async def notes_its_waits_first(old, self, turn, *, waiting=None):
    said = turn.holder, waiting
    is_known, self.said = vars(self).get("said") == said, said
    return await old(self, turn, waiting=None if is_known else waiting)


mutant("ANY-WHOLE", "renew notes its waits before it sends", Durable, renew=notes_its_waits_first)
mutant("ANY-REPEAT", "a restart forgets ids", Durable, deliver=forgets_the_id_with_the_message)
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


async def relies_on_an_earlier_wakeup(old, self):
    for workflow, staged in self.staged.items():
        before, now = self.read[workflow], self.stored(workflow)
        was_due = before.wakeup is not None and before.wakeup.receipt is None
        if was_due and before.ledger.records is now.ledger.records:
            self.staged[workflow], self.read[workflow] = records(now, listed(staged)), now
    await old(self)


races("a joined write skips a wakeup that is due", Transaction, commit=relies_on_an_earlier_wakeup)
for name in ("CKP-HISTORY-RISING", "FIL-ATOMIC"):
    mutant(
        name, "a write passes an open transaction", Transaction, commit=commits_with_its_old_time
    )
races("a commit undoes what was written meanwhile", Transaction, has_conflict=lambda *_: False)
