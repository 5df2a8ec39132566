"""Mutants that only a second process, or a killed one, can show."""
# mypy: ignore-errors

import os
import time
from contextlib import asynccontextmanager
from dataclasses import replace

from durable_conformance._suite import large_removals
from mutants.harness import FileHarness
from mutants.registry import Whole, claimed, listed, mutant, records
from mutants.store import RULES, Checkpointer, Durable, FileDatastore, MachineClock
from mutants.together import change

# -------------------------------------------------------------------- ANY-TOGETHER, CKP-LOAD-SHARED


def hashes_once(old, self, *arguments, once=None, **options):
    return old(self, *arguments, once=once and str(hash(once)), **options)


def free_all_claims(store):
    with store._lock:
        for workflow in list(store._ledgers):
            store.change(workflow, None, lambda state, _: (claimed(state, held=False), None))


def recovers_at_the_start(old, self, *arguments):
    old(self, *arguments)
    free_all_claims(self)


@asynccontextmanager
async def cleans_up_at_the_end(old, self, at):
    async with old(self, at) as store:
        yield store
    free_all_claims(self.store(at))


for name in ("ANY-TOGETHER", "CKP-LOAD-SHARED"):
    mutant(
        name, "`once` is shortened with hash()", Durable, on=FileHarness, deliver=hashes_once
    ).also(Checkpointer, append=hashes_once)
    mutant(
        name,
        "a process that opens the store frees all claims",
        FileDatastore,
        on=FileHarness,
        __init__=recovers_at_the_start,
    )
mutant(
    "ANY-TOGETHER",
    "a process that closes the store frees all claims",
    FileHarness,
    on=FileHarness,
    open=cleans_up_at_the_end,
)


class StreamingFileHarness(FileHarness):
    offers = FileHarness.offers | {"streams"}


mutant(
    "STR-READ",
    "only its own process wakes a reader",
    MachineClock,
    on=StreamingFileHarness,
    timer=lambda _old, _self, seconds: seconds,
)

# ---------------------------------------------------------------------- ANY-KILLED, ANY-WHOLE-LARGE


def writes_under_a_lock_file(old, self):
    lock = self.path.with_suffix(".owner")
    if lock.exists() and lock.read_text() not in ("", str(os.getpid())):
        self._lock.depth = 0
        self._lock.lock.close()
        raise TimeoutError("another process holds the lock")
    lock.write_text(str(os.getpid()))
    old(self)
    lock.unlink(missing_ok=True)


async def arrives_in_two_commits(_old, self, workflow, key, value):
    recorded = await self.checkpointer.supply(workflow, key, value)
    await self.scheduler.make_due(workflow)
    return recorded


async def finishes_in_two_commits(old, self, turn, *rest, **options):
    await self.scheduler.done(turn.delivery)
    return await old(self, turn, *rest, **options)


def commits_first(halve):
    """Commits `halve(before, after)` ahead of each change, under the same lock."""

    def keep(old, self, before, after, queue, now):
        if (half := halve(before, after)) is not None:
            old(self, before, half, queue, now)
            self.write()
            time.sleep(0.02)
            before = half
        old(self, before, after, queue, now)

    return keep


def message_without_its_id(before, after):
    if len(listed(after)) > len(listed(before)) and listed(after)[-1].once:
        return records(after, [*listed(after)[:-1], replace(listed(after)[-1], once=None)])


def no_records_and_the_old_claim(before, after):
    if listed(before) and not listed(after):
        return records(before, [])


def no_wakeup_before_the_newer_one(before, after):
    if before.wakeup and before.wakeup.newer and after.wakeup and not after.wakeup.receipt:
        return replace(after, wakeup=None)


def no_wakeup_amid_a_take(before, after):
    if before.wakeup and after.wakeup and after.wakeup.receipt not in (None, before.wakeup.receipt):
        return replace(before, wakeup=None)


def in_two_commits(text, halve):
    text = f"two commits under one lock: {text}"
    return mutant("ANY-KILLED", text, FileDatastore, on=FileHarness, _keep=commits_first(halve))


async def deletes_in_batches(_old, self, workflow):
    """It does not suspend between them, so no cancellation can fall there."""
    while len(listed(self.memory.see(workflow))) > 20:
        change(self, workflow, lambda state: records(state, listed(state)[:-20]))
    return self.memory.change(workflow, self._queue, lambda state, _: RULES.delete(state))


mutant(
    "ANY-KILLED",
    "a lock file outlives its process",
    FileDatastore,
    on=FileHarness,
    write=writes_under_a_lock_file,
)
mutant(
    "ANY-KILLED",
    "two commits follow each other immediately",
    Durable,
    on=FileHarness,
    arrive=arrives_in_two_commits,
    finish=finishes_in_two_commits,
)
TWO_COMMITS = {
    "checkpointer.append": in_two_commits("a message and its id", message_without_its_id),
    "checkpointer.discard": in_two_commits("records and fence", no_records_and_the_old_claim),
    "scheduler.done": in_two_commits("done and a newer wakeup", no_wakeup_before_the_newer_one),
}
in_two_commits("a take removes the wakeup, and adds it again", no_wakeup_amid_a_take)
mutant(
    "ANY-WHOLE-LARGE",
    "a blocking delete commits each batch of records",
    Durable,
    on=FileHarness,
    delete=deletes_in_batches,
).also(  # with a smaller page, since this store rewrites its whole file for each record
    large_removals, _NAMES=Whole([f"n{number}" for number in range(60)])
)
