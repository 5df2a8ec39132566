"""Mutants of streams and places."""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
from contextvars import ContextVar
from dataclasses import replace
from datetime import timedelta

from mutants.processes import StreamingFileHarness
from mutants.registry import as_current, mutant, then
from mutants.store import RULES, Checkpointer, Datastore, Durable, Link

ZERO, HOUR = timedelta(0), timedelta(hours=1)
FIRST_NUMBER = ContextVar("first number")

# ------------------------------------------------------------------------------------------ streams


async def one_by_one(old, self, holder, step, values, **keep):
    return [await old(self, holder, step, [value], **keep) for value in values][-1]


def needs_a_live_claim(old, state, now, holder, *rest):
    return old(state, now, holder, *rest) if RULES.held_until(state, now) else (state, RULES.FENCED)


def counts_from_one(old, state, now, holder, step, encoded, keep, _):
    return old(state, now, holder, step, encoded, keep, len(state.ledger.stream) + 1)


def numbers_in_blocks(owner_of):
    """Make a `publish` that numbers from a block, which `owner_of(checkpointer)` keeps."""

    async def publish(old, self, holder, step, values, **keep):
        store, kept = self.memory.store, vars(owner_of(self))
        with store._lock:
            if len(kept.get("block", ())) < len(values):
                first = store._receipt + 1
                store._receipt += max(1_000, len(values))
                kept["block"] = range(first, store._receipt + 1)
        taken, kept["block"] = kept["block"][0], kept["block"][len(values) :]
        FIRST_NUMBER.set(taken)
        return await old(self, holder, step, values, **keep)

    return publish


def numbers_from_the_block(old, *rest):
    return old(*rest[:6], FIRST_NUMBER.get())


def shown(page, self):
    return [
        replace(one, records=one.records + len(self.memory.see(one.workflow).ledger.stream))
        for one in page
    ]


async def counts_entries(_, self, workflow):
    return len(await self.published(workflow))


async def waits_to_the_end(old, self, workflow, *, wait=ZERO, **rest):
    await asyncio.sleep(min(wait.total_seconds(), 60))
    return await old(self, workflow, **rest)


mutant(
    "STR-PUBLISH-FENCED",
    "a superseded pass publishes",
    RULES,
    publish=lambda old, state, now, holder, *rest: old(
        state, now, as_current(state, holder), *rest
    ),
)
mutant(
    "STR-PUBLISH-FENCED", "a refused value leaves those before it", Checkpointer, publish=one_by_one
)
mutant(
    "STR-PUBLISH-FENCED",
    "a lapsed pass is refused, though nobody took over",
    RULES,
    publish=needs_a_live_claim,
)
mutant("STR-PUBLISH-RISING", "a new life counts from one", RULES, publish=counts_from_one)
mutant(
    "STR-PUBLISH-RISING",
    "each store object reserves a block of numbers",
    Checkpointer,
    publish=numbers_in_blocks(lambda checkpointer: checkpointer),
).also(RULES, publish=numbers_from_the_block)
mutant(
    "STR-PUBLISH-RISING",
    "each process reserves a block of numbers",
    Checkpointer,
    on=StreamingFileHarness,
    publish=numbers_in_blocks(lambda checkpointer: checkpointer.memory.store),
).also(RULES, publish=numbers_from_the_block)
mutant(
    "STR-PUBLISH-RISING",
    "a reader with a limit gets the last ones",
    RULES,
    published=lambda old, state, after, limit: old(state, after, 10**6)[-limit:],
)
mutant(
    "STR-PUBLISH-KEEP", "keeps ten", RULES, publish=lambda old, *rest: old(*rest[:5], 10, rest[6])
)
mutant(
    "STR-PUBLISH-KEEP",
    "keeps all",
    RULES,
    publish=lambda old, *rest: old(*rest[:5], 10**9, rest[6]),
)
mutant(
    "STR-PUBLISH-APART",
    "load shows them",
    Checkpointer,
    load=then(
        lambda records, self, workflow: {
            **records,
            **{
                f"stream:{one.number}": one.value for one in self.memory.see(workflow).ledger.stream
            },
        }
    ),
)
mutant("STR-PUBLISH-APART", "the catalog counts them", Durable, workflows=then(shown))
mutant(
    "STR-READ",
    "does not wait",
    Checkpointer,
    published=lambda old, self, workflow, *, wait=ZERO, **rest: old(self, workflow, **rest),
)
mutant("STR-READ", "waits to the end", Checkpointer, published=waits_to_the_end)
mutant(
    "STR-END",
    "counts the entries",
    Checkpointer,
    last_number=counts_entries,
)

# ------------------------------------------------------------------------------------------- places


def the_first_limit(old, self, holder, name, step, most, keep):
    limits = vars(self).setdefault("limits", {})
    return old(self, holder, name, step, limits.setdefault(name, most), keep)


def never_ends(old, places, now, place, most, _):
    return old(places, now, place, most, lambda _: now + HOUR)


def forgets_nothing(old, places, *rest):
    after, wait = old(places, *rest)
    return (*places, *(one for one in after if one not in places)), wait


def leaves_what_is_kept(_, places, holder, step):
    return [
        one
        for one in places
        if (one.workflow, one.token, one.step) != (holder.workflow, holder.token, step)
    ]


def takes_another(old, places, now, place, *rest):
    after, wait = old(places, now, replace(place, step=f"{place.step} {len(places)}"), *rest)
    return after, wait


def in_any_case(old, places, now, place, *rest):
    after, wait = old(places, now, place, *rest)
    return (*after, place) if wait else after, wait


def whoever_asks(old, self, holder, *rest):
    answer = old(self, holder, *rest)
    return None if answer is RULES.FENCED else answer


mutant(
    "PLC-MOST",
    "one more",
    RULES,
    enter=lambda old, places, now, place, most, *rest: old(places, now, place, most + 1, *rest),
)
mutant(
    "PLC-MOST", "the limit that was named first counts for all", Datastore, enter=the_first_limit
)
mutant("PLC-END", "leave does nothing", RULES, leave=lambda _, places, *__: places)
mutant("PLC-END", "a place outlives its pass", RULES, enter=never_ends)
mutant("PLC-END", "who comes back late has its place again", RULES, enter=forgets_nothing)
mutant("PLC-END", "leave gives back what is to be kept", RULES, leave=leaves_what_is_kept)
mutant("PLC-REPEAT", "who asks again takes another", RULES, enter=takes_another)
mutant(
    "PLC-FULL",
    "says nothing of when",
    RULES,
    enter=lambda old, *rest: (lambda after, wait: (after, wait and HOUR))(*old(*rest)),
)
mutant("PLC-FULL", "who is refused takes a place all the same", RULES, enter=in_any_case)
mutant("PLC-FENCED", "whoever asks gets a place", Datastore, enter=whoever_asks)
mutant(
    "ANY-REPEAT",
    "a repeated publish adds the entries again",
    Link,
    publish=lambda old, self, *rest: (old(self, *rest), self.store.publish(*rest))[1],
)
