"""Keys and jobs share an overloaded queue, in virtual time."""

import asyncio
from contextlib import asynccontextmanager, suppress
from datetime import timedelta

import pytest
from combining import in_turn
from timed_world import in_virtual_time, now, seconds

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow import current_request, entity, workflow
from durable_flow.runtime import Again, Run, Worker

SLOTS = 2


class Queue:
    """Chores of a second each keep it busy, so that one round takes `chores / SLOTS` seconds.

    A message is the seconds that its step takes. `waits` has how long each chore has waited.
    """

    def __init__(self, *, is_endless=False, fails=False):
        self.store = MemoryDurable(clock=VirtualClock())
        self.waits, self.handled = [], []

        async def toil(due: float) -> float:
            self.waits.append(now() - due)
            await asyncio.sleep(1)
            return now()

        @workflow
        async def chore(run: Run, due: float) -> Again[float]:
            return Again(await run.step("toil", toil, due))

        async def handle(duration: float) -> None:
            await asyncio.sleep(duration)
            self.handled.append(now())
            if fails:
                raise TimeoutError

        @entity(retry=Retry.forever(first=seconds(0.1), most=seconds(0.1)))
        async def outbox(run: Run, duration: float) -> None:
            await run.step("handle", handle, duration)
            if is_endless:
                request = current_request(run)
                request.then(outbox, request.key, duration)

        self.chore, self.outbox = chore, outbox

    @asynccontextmanager
    async def working(self, chores):
        for number in range(chores):
            await self.chore.start(self.store, number, now())
        worker = Worker(self.store, limit=SLOTS, grace=timedelta(0))
        async with worker.running([self.chore, self.outbox]):
            yield

    async def send(self, keys, messages, duration):
        for number in range(messages):
            for key in range(keys):
                await self.outbox.send(self.store, key, duration, once=number)


@in_virtual_time
async def test_eight_messages_wait_for_one_round_of_the_queue():
    """RUN-ENTITY-PLACE: not for two rounds each."""
    queue = Queue()
    async with queue.working(chores=20):
        await queue.send(keys=1, messages=8, duration=0.01)
        await asyncio.sleep(13)  # a round takes ten seconds
    assert len(queue.handled) == 8


@in_virtual_time
async def test_a_long_backlog_has_a_whole_iteration_in_one_round():
    """RUN-ENTITY-PLACE: its line would rather restart, to let the worker keep the messages."""
    queue = Queue()
    async with queue.working(chores=20):
        await queue.send(keys=1, messages=50, duration=0.01)
        await asyncio.sleep(13)
    assert len(queue.handled) == 16


@in_virtual_time
async def test_a_key_does_not_overtake_what_was_due_before_it():
    """RUN-ENTITY-PLACE"""
    queue = Queue()
    async with queue.working(chores=20):
        await queue.send(keys=1, messages=1, duration=0.01)
        await asyncio.sleep(8.5)
    assert not queue.handled


KEYS, CHORES = 6, 4


def longest_round(duration):
    """A key has its slice, the request that began in it, and perhaps a quick one before it."""
    of_key = 1 + duration + (duration if duration < 1 else 0)
    return (KEYS * of_key + CHORES) / SLOTS + of_key


@in_turn(
    pytest.mark.parametrize("duration", [0.3, 3]),
    pytest.mark.parametrize("is_endless", [False, True], ids=["backlog", "to itself"]),
)
@in_virtual_time
async def test_a_job_waits_one_slice_for_each_busy_key(duration, is_endless):
    """RUN-ENTITY-PLACE: the keys always have more to do."""
    queue = Queue(is_endless=is_endless)
    await queue.send(KEYS, messages=1 if is_endless else 25, duration=duration)
    async with queue.working(CHORES):
        await asyncio.sleep(30)
    assert max(queue.waits) < longest_round(duration)
    assert len(queue.waits) >= CHORES * (30 // longest_round(duration))
    assert len(queue.handled) > KEYS


@in_virtual_time
async def test_a_request_that_is_retried_goes_to_the_end_of_the_queue():
    """RUN-ENTITY-PLACE: an outage of one service must not stop all other work."""
    queue = Queue(fails=True)
    async with queue.working(CHORES):
        await queue.send(KEYS, messages=1, duration=1)
        await asyncio.sleep(40)
    assert max(queue.waits) < (KEYS + CHORES) / SLOTS + 1
    assert len(queue.waits) > 25


@pytest.mark.slow
@in_virtual_time
async def test_callers_who_give_up_and_ask_again_do_not_starve_jobs():
    """RUN-ENTITY-PLACE: they ask for ten times what the worker can do."""
    queue = Queue()

    async def call(number):
        for attempt in range(1000):
            with suppress(TimeoutError):
                once = f"{number} {attempt}"
                key = number % KEYS
                await queue.outbox.ask(queue.store, key, 1, once=once, timeout=seconds(3))

    async with queue.working(CHORES):
        callers = [asyncio.create_task(call(number)) for number in range(60)]
        await asyncio.sleep(60)
        for caller in callers:
            caller.cancel()
        await asyncio.wait(callers)
    assert max(queue.waits) < longest_round(1)
    assert len(queue.waits) >= CHORES * (60 // longest_round(1))
    assert len(queue.handled) > 40
