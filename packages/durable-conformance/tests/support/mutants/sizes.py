"""Mutants that are right for a few small values, and change their method for many or large ones."""
# mypy: ignore-errors

import asyncio
from dataclasses import replace
from functools import partial

from durable_core.contract import Recorded
from durable_core.errors import Fenced, NotEncodable
from durable_core.keys import INBOX
from mutants.harness import FileHarness
from mutants.registry import as_current, ledger, mutant, without
from mutants.store import Checkpointer, Durable

CHUNK = 25
LARGE = 500_000  # characters

# ------------------------------------------------------------------------------------------ filings


def has_many(finished):
    return len(finished) > CHUNK


def is_heavy(finished):
    return len(str(finished)) > 2 * LARGE


def halves_of(items):
    pairs = list(items.items())
    return dict(pairs[: len(pairs) // 2]), dict(pairs[len(pairs) // 2 :])


def in_two_commits(is_too_much, *, looks_first=True):
    """The second commit has the holder's own records."""

    async def file(old, self, holder, others, step):
        is_known = any(self.memory.see(one).ledger.records for one in others)
        if is_too_much(others) and not (looks_first and is_known):
            first, rest = halves_of(others)

            def file_first(states, now):
                changed, answer = step_of(first)(states, now)
                return [states[0], *changed[1:]], answer

            def step_of(part):
                others.clear()  # the step reads this mapping
                others.update(part)
                return step

            if not await old(self, holder, first, file_first):
                return False
            step = step_of(rest)
        return await old(self, holder, others, step)

    return file


async def encodes_in_chunks(chunk, old, self, holder, records, finished):
    try:
        return await old(self, holder, records, finished)
    except NotEncodable:
        if len(finished) > chunk:
            await old(self, holder, {"chunk": 1}, halves_of(finished)[0])
        raise


async def files_many_for_any_token(old, self, holder, records, finished):
    if has_many(finished):
        holder = as_current(self.memory.see(holder.workflow), holder)
    return await old(self, holder, records, finished)


async def files_one_by_one(old, self, holder, records, finished):
    for number, (workflow, history) in enumerate(finished.items()):
        await old(self, holder, {f"chunk {number}": 1}, {workflow: history})
    return await old(self, holder, records, {})


async def takes_its_repeat_for_a_rival(old, self, holder, records, finished):
    lost = self.memory.lost
    is_filed = await old(self, holder, records, finished)
    if has_many(finished):
        self.memory.again()
    return is_filed and self.memory.lost == lost


mutant("FIL-ATOMIC", "many are two commits", Durable, _file=in_two_commits(has_many))
mutant("FIL-ATOMIC", "megabytes are two commits", Durable, _file=in_two_commits(is_heavy))
for chunk in (CHUNK, 1_000):
    text = f"it encodes {chunk} at a time"
    mutant("FIL-ATOMIC", text, Durable, file=partial(encodes_in_chunks, chunk))
mutant("FIL-ATOMIC", "a kill leaves a part", Durable, on=FileHarness, file=files_one_by_one)
mutant(
    "FIL-TAKEN",
    "only its own chunk stops",
    Durable,
    _file=in_two_commits(has_many, looks_first=False),
)
mutant("FIL-FENCED", "a large batch is not fenced", Durable, file=files_many_for_any_token)
mutant("ANY-REPEAT", "a repeated batch is taken", Durable, file=takes_its_repeat_for_a_rival)

# ------------------------------------------------------------------------------------ other batches


async def publishes_in_chunks(old, self, holder, step, values, **options):
    if len(values) > 1_000:
        await old(self, holder, step, values[:1_000], **options)
        values = values[1_000:]
    return await old(self, holder, step, values, **options)


async def tags_in_chunks(old, self, holder, tags):
    for part in halves_of(tags) if len(tags) > CHUNK else [tags]:
        await old(self, holder, part)


async def tags_after_the_starts(old, self, starts):
    if len(starts) <= CHUNK:
        return await old(self, starts)
    answers = await old(self, [replace(one, tags={}) for one in starts])
    await asyncio.sleep(0)
    for start, answer in zip(starts, answers, strict=True):
        if start.tags and answer.first:
            state = self.memory.see(start.workflow, self._queue)
            self.memory.put(ledger(state, tags=dict(start.tags)), self._queue)
    return answers


async def starts_in_chunks(size, old, self, starts):
    chunks = [starts[first : first + size] for first in range(0, len(starts), size)]
    return [answer for chunk in chunks for answer in await old(self, chunk)]


async def all_of_a_bulk_win(old, self, starts):
    answers = await old(self, starts)
    return [Recorded(one.value, True) for one in starts] if len(starts) > CHUNK else answers


mutant("ANY-WHOLE", "many entries are two commits", Checkpointer, publish=publishes_in_chunks)
mutant("ANY-RACE", "many tags are two commits", Durable, tag=tags_in_chunks)
mutant("STA-ATOMIC", "a bulk gets its tags later", Durable, start_many=tags_after_the_starts)
for chunk in (100, 1_000):
    text = f"it checks {chunk} at a time"
    mutant("STA-ATOMIC", text, Durable, start_many=partial(starts_in_chunks, chunk))
mutant("STA-ONCE", "a bulk has no losers", Durable, start_many=all_of_a_bulk_win)

# ---------------------------------------------------------------------------------- unread messages


def keeps_a_page_of_messages(old, self, turn, *arguments, after=None, **options):
    workflow = getattr(turn, "holder", turn).workflow
    messages = [key for key in self.memory.see(workflow).ledger.records if key.startswith(INBOX)]
    after = max([after, *messages[:-1_000]]) if after else after
    return old(self, turn, *arguments, after=after, **options)


for owner, method in ((Durable, "file_and_restart"), (Checkpointer, "restart")):
    text = f"{owner.__name__}.{method} keeps 1,000 unread messages"
    mutant("ANY-MANY", text, owner, **{method: keeps_a_page_of_messages})

# ------------------------------------------------------------------------------------ several items

ROOM = 4  # for the items of a parameter


def has_room_for_some_slots(old, self, holder, slots, patience):
    return old(self, holder, slots[:ROOM], patience)


def first_of(tags):
    return tags and dict(list(tags.items())[:ROOM])


def finds_by_some_tags(old, self, *, tags=None, **options):
    return old(self, tags=first_of(tags), **options)


def orders_by_some_tags(old, self, prefix, tags, before, limit):
    return old(self, prefix, first_of(tags), before, limit)


async def searches_for_some_texts(old, self, workflow, keys, *, mentioning=(), **options):
    """With the lab's codec each text finds every entry, so fewer texts would find no fewer."""
    found = await old(self, workflow, keys, mentioning=mentioning, **options)
    return {key: value for key, value in found.items() if value not in mentioning[ROOM:]}


mutant("LIM-SLOTS", "acquire takes four slots", Durable, acquire=has_room_for_some_slots)
mutant("LIM-SLOTS", "vacate frees four slots", Durable, vacate=has_room_for_some_slots)
mutant("TAG-FIND", "four tags count", Durable, workflows=finds_by_some_tags)
mutant("CAT-NEWEST-FILTER", "four tags count", Durable, newest=orders_by_some_tags)
mutant("CKP-EXCERPT", "four texts count", Checkpointer, excerpt=searches_for_some_texts)

# ------------------------------------------------------------------------------------- large values


def is_large(value):
    return len(str(value)) > LARGE


async def a_large_start_wins(old, self, starts):
    for start in starts:
        if is_large(start.value):
            state = self.memory.see(start.workflow, self._queue)
            self.memory.put(without(state, "input"), self._queue)
    return await old(self, starts)


async def a_large_record_is_not_fenced(old, self, holder, key, value, **options):
    try:
        return await old(self, holder, key, value, **options)
    except Fenced:
        if is_large(value):
            await self.supply(holder.workflow, key, value)
        raise


async def a_large_signal_wakes_later(old, self, workflow, key, value, **options):
    if is_large(value) and not options:
        await self.checkpointer.supply(workflow, key, value)
    return await old(self, workflow, key, value, **options)


ranges = partial(mutant, "ANY-RANGE")
ranges("a large start replaces the input", Durable, start_many=a_large_start_wins)
ranges("a large record of a stale pass stays", Checkpointer, record=a_large_record_is_not_fenced)
mutant("ANY-WHOLE", "a large signal is two commits", Durable, arrive=a_large_signal_wakes_later)
