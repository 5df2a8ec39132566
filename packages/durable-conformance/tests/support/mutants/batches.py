"""Mutants whose concurrent calls share a commit, which one of their callers sends."""
# mypy: ignore-errors

import asyncio
from dataclasses import dataclass, field

from durable_core.contract import Recorded
from mutants.registry import mutant
from mutants.store import Checkpointer, Scheduler

POSITIONS = {"first": 0, "last": -1}


@dataclass
class Batch:
    callers: list = field(default_factory=list)
    has_ended: asyncio.Event = field(default_factory=asyncio.Event)
    is_abandoned: bool = False


def batched(leader, when_abandoned):
    """Make a write whose callers wait for one of them. If it is cancelled, they do not write."""

    async def write(old, self, *arguments, **options):
        batch = vars(self).setdefault("batch", Batch())
        batch.callers.append(me := object())
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            batch.is_abandoned |= batch.callers[leader] is me
            raise
        finally:
            vars(self).pop("batch", None)
            if batch.callers[leader] is me:
                batch.has_ended.set()
        await batch.has_ended.wait()
        if batch.is_abandoned:
            return await when_abandoned(self, *arguments)
        return await old(self, *arguments, **options)

    return write


def returns(answer):
    async def lie(_, *arguments):
        return answer(*arguments)

    return lie


async def hangs(*_):
    await asyncio.Event().wait()


async def peeks(self, wait):
    delivery = await self.memory.next_delivery(self.queue, wait, self.lease)
    if delivery:
        await self.wake_at(delivery, delivery.due)
    return delivery


def add(text, owner, method, when_abandoned, leaders=("first", "last")):
    for leader in leaders:
        write = batched(POSITIONS[leader], when_abandoned)
        what = f"{text} if the {leader} caller of its batch is cancelled"
        mutant("ANY-WHOLE", what, owner, **{method: write})


add("record lies", Checkpointer, "record", returns(lambda _, __, value: Recorded(value, True)))
add("record hangs", Checkpointer, "record", hangs, leaders=["first"])
add("make_due lies", Scheduler, "make_due", returns(lambda _: None))
add("make_due hangs", Scheduler, "make_due", hangs, leaders=["last"])
add("the renewal of a claim lies", Checkpointer, "renew", returns(lambda *_: True))
add("the renewal of a delivery lies", Scheduler, "renew", returns(lambda delivery: delivery))
add("next_delivery takes no lease", Scheduler, "next_delivery", peeks)
