"""A wrapper that forwards with `__getattr__` has its store's protocols, and keeps its own calls."""

import asyncio
from datetime import timedelta

import pytest
from job_bench import Bench

import durable_flow.runtime
from durable_core import GiveUp
from durable_flow.schedule import schedule

HOUR = timedelta(hours=1)


class Forwarding:
    def __init__(self, inner, seen):
        self._inner = inner
        self._seen = seen

    def __getattr__(self, name):
        return getattr(self._inner, name)


class SeesStarts(Forwarding):
    async def arrive(self, workflow, *arguments, **options):
        if await durable_flow.runtime.status(self._inner, workflow) is None:
            self._seen.append(workflow)
        return await self._inner.arrive(workflow, *arguments, **options)


class SeesRevivals(Forwarding):
    @property
    def scheduler(self):
        return SchedulerThatSeesRevivals(self._inner.scheduler, self._seen)


class SchedulerThatSeesRevivals(Forwarding):
    async def make_due(self, workflow, **options):
        self._seen.append(workflow)
        return await self._inner.make_due(workflow, **options)


class Wrapped(Bench):
    def __init__(self, wrapper):
        super().__init__()
        self._wrapper = wrapper
        self.seen = []

    def store(self, queue="default"):
        return self._wrapper(super().store(queue), self.seen)


def refuse(number: int) -> None:
    raise GiveUp("no")


@pytest.mark.parametrize("wrapper", [Forwarding, SeesStarts])
def test_a_job_has_options_that_need_an_optional_protocol(wrapper):
    client = Wrapped(wrapper)
    handle = client.declare(refuse).options(key=1, tags={"size": "large"}).delay(1)
    assert asyncio.run(client.store().tags_of(handle.id)) == {"size": "large"}


def test_its_own_arrive_gets_a_job_with_a_key_and_the_handler_of_its_failure():
    client = Wrapped(SeesStarts)
    job = client.declare(refuse, on_failure=lambda failed, number: None)
    job.options(key=1).delay(1)
    client.settle(job)
    assert client.seen[0] == "refuse/1"
    assert len(client.seen) == 2


def test_its_own_arrive_gets_a_schedule_with_a_priority():
    client = Wrapped(SeesStarts)

    @client.declare(ahead=HOUR)
    def report() -> None: ...

    asyncio.run(schedule(client.store(), report, "0 8 * * *"))
    assert client.seen == ["schedule:report"]


async def test_its_own_arrive_gets_many_starts():
    client = Wrapped(SeesStarts)
    await durable_flow.runtime.start_many(client.store(), {"order/1": 1, "order/2": 2})
    assert client.seen == ["order/1", "order/2"]


@pytest.mark.parametrize("call", [durable_flow.runtime.revive, durable_flow.runtime.cancel])
def test_its_own_scheduler_revives(call):
    client = Wrapped(SeesRevivals)
    job = client.declare(refuse)
    job.options(key=1).delay(1)
    client.settle(job)
    client.seen.clear()
    asyncio.run(call(client.store(), "refuse/1"))
    assert client.seen == ["refuse/1"]
