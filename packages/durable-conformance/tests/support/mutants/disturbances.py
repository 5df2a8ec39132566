"""Mutants of the clauses on outages, cancellations, races and refusals."""
# mypy: ignore-errors

import asyncio
from contextlib import suppress

from durable_core.contract import Entry
from durable_core.errors import Fenced
from durable_core.keys import inbox_key
from mutants.registry import mutant, without
from mutants.store import Checkpointer, Durable, Scheduler

# -------------------------------------------------------------------------- ANY-OUTAGE, ANY-RECOVER


def on_error(answer):
    """Make a function that returns something in place of the driver's error."""

    async def call(old, *arguments, **options):
        try:
            return await old(*arguments, **options)
        except TimeoutError:
            return answer

    return call


async def error_is_fenced(old, self, holder, key, value, **options):
    try:
        return await old(self, holder, key, value, **options)
    except TimeoutError:
        raise Fenced(holder.workflow, holder.token, key) from None


async def never_reconnects(old, self, *arguments, **options):
    self.is_dead = getattr(self, "is_dead", False) or self.memory.stalled
    if self.is_dead:
        raise ConnectionError("the server has gone away")
    return await old(self, *arguments, **options)


mutant("ANY-OUTAGE", "a failed load is empty", Checkpointer, load=on_error({}))
mutant("ANY-OUTAGE", "a failed list is empty", Durable, workflows=on_error([]))
mutant("ANY-OUTAGE", "a failed make_due returns", Scheduler, make_due=on_error(None))
mutant("ANY-OUTAGE", "a failed enter grants the slot", Checkpointer, enter=on_error(None))
mutant("ANY-OUTAGE", "a failed renew has lost the claim", Checkpointer, renew=on_error(False))
mutant("ANY-OUTAGE", "a failed record is fenced", Checkpointer, record=error_is_fenced)
mutant("ANY-RECOVER", "load keeps a dead connection", Checkpointer, load=never_reconnects)
mutant("ANY-RECOVER", "record keeps a dead connection", Checkpointer, record=never_reconnects)

# ---------------------------------------------------------------------------------------- ANY-WHOLE


async def deletes_then_inserts(old, self, delivery, when, **counts):
    try:
        await old(self, delivery, when, **counts)
    except asyncio.CancelledError:
        await self.done(delivery)
        raise


async def pops_then_leases(old, self, wait):
    delivery = await old(self, wait)
    try:
        await asyncio.sleep(0)
    except asyncio.CancelledError:
        if delivery:
            await self.done(delivery)
        raise
    return delivery


async def requeues_in_two_writes(old, self, wait):
    """An expired delivery is removed, and then added as a new wakeup."""
    delivery = await old(self, wait)
    if delivery and delivery.lapses:
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            await self.cancel(delivery.workflow)
            raise
    return delivery


async def sweeps_row_by_row(old, self, before):
    for one in await self.workflows(state="finished"):
        self.memory.put(without(self.memory.see(one.workflow, self._queue), "input"), self._queue)
    return await old(self, before)


async def leaves_its_reply(old, self, workflow, skip=0):
    workflow, skip = vars(self).pop("unread", (workflow, skip))
    try:
        return await old(self, workflow, skip=skip)
    except asyncio.CancelledError:
        self.unread = workflow, skip
        raise


async def lists_in_a_transaction(old, self, **options):
    """The caller waits once, for a task that is unprotected for one turn after a late reply."""

    async def listing():
        await asyncio.sleep(0.005)
        self.is_in_transaction = True
        await asyncio.sleep(0)
        self.is_in_transaction = False
        return await old(self, **options)

    return await asyncio.create_task(listing())


def rolls_back(attempts):
    """Make a listing that gives its rollback up after so many further cancellations."""

    async def listing(old, self, **options):
        try:
            return await old(self, **options)
        except asyncio.CancelledError:
            self.is_in_transaction = True
            for _ in range(attempts):
                with suppress(asyncio.CancelledError):
                    await asyncio.sleep(0)
                    self.is_in_transaction = False
            raise

    return listing


async def never_commits_in_a_transaction(old, self, start, message, **options):
    if getattr(self, "is_in_transaction", False):
        return Entry(inbox_key(1), message)
    return await old(self, start, message, **options)


async def waits_for_its_batch(old, self, *arguments, **options):
    """Concurrent callers await one task, without a shield."""
    if not hasattr(self, "batch") or self.batch.done():
        self.batch = asyncio.create_task(asyncio.sleep(0))
    await self.batch
    return await old(self, *arguments, **options)


for how, listing in (
    ("after the reply", lists_in_a_transaction),
    ("twice", rolls_back(attempts=1)),
    ("at every turn", rolls_back(attempts=2)),
):
    mutant(
        "ANY-WHOLE",
        f"a listing that is cancelled {how} loses a later write",
        Durable,
        recent=listing,
        deliver_or_start=never_commits_in_a_transaction,
    )
mutant("ANY-WHOLE", "a cancelled write cancels its batch", Durable, deliver=waits_for_its_batch)
mutant("ANY-WHOLE", "a cancelled read cancels its batch", Durable, result=waits_for_its_batch)
mutant("ANY-WHOLE", "wake_at deletes, then inserts", Scheduler, wake_at=deletes_then_inserts)
mutant("ANY-WHOLE", "a take pops, then leases", Scheduler, next_delivery=pops_then_leases)
mutant(
    "ANY-WHOLE", "a take requeues in two writes", Scheduler, next_delivery=requeues_in_two_writes
)
mutant("ANY-WHOLE", "sweep deletes row by row", Durable, sweep=sweeps_row_by_row)
mutant(
    "ANY-WHOLE", "the next load gets a cancelled one's reply", Checkpointer, load=leaves_its_reply
)

# ----------------------------------------------------------------------------------------- ANY-RACE


async def reads_then_writes(old, self, subject, *arguments, **options):
    """Write on the basis of an earlier read, whatever has happened since."""
    workflow = getattr(subject, "workflow", subject)
    (queue,) = self.memory._queues
    read = self.memory.see(workflow, queue)
    await asyncio.sleep(0)
    self.memory.put(read, queue)
    return await old(self, subject, *arguments, **options)


for owner, method in (
    (Scheduler, "done"),
    (Scheduler, "wake_at"),
    (Scheduler, "renew"),
    (Scheduler, "make_due"),
    (Checkpointer, "record"),
    (Checkpointer, "claim"),
):
    mutant("ANY-RACE", f"{method} reads, then writes", owner, **{method: reads_then_writes})

# ------------------------------------------------------------------------------------- ANY-REFUSALS


async def keeps_the_connection(old, self, *arguments, **options):
    self.free = getattr(self, "free", 100)
    if not self.free:
        raise TimeoutError("the pool has no connection")
    holder = await old(self, *arguments, **options)
    self.free -= holder is None
    return holder


mutant(
    "ANY-REFUSALS", "a refused claim keeps its connection", Checkpointer, claim=keeps_the_connection
)
