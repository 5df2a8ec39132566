"""Workflows that hold a machine or a lock, and have to give it back."""

import asyncio
from contextlib import asynccontextmanager, contextmanager, suppress

from conformance.scenarios.applications.application import (
    DAY,
    HOUR,
    MINUTE,
    Applications,
    Setting,
    Story,
)
from conformance.scenarios.applications.world import Refused, service
from durable_core import Retry

APPLICATIONS = Applications()
application = APPLICATIONS.add
RETRY = Retry(first=MINUTE, attempts=3)


def machine_is_given_back(story: Story) -> None:
    assert story.did("rent") == story.did("give_back")
    assert story.in_order("rent", "train", "save_logs", "give_back")


@application(
    machine_is_given_back,
    Setting(),
    Setting("the training is broken", down=["train"], may_fail=True),
    Setting("the deadline passes in the training", deadline=HOUR + MINUTE / 120),
    cleanups=["give_back"],
    is_revived=True,  # the outage of an added step may fall on the worker's last attempt
)
async def training(run):
    await run.step("rent", service.rent)
    try:
        await run.sleep("boot", HOUR - MINUTE / 30)
        await run.step("train", service.train)
    finally:
        await run.step("give back", service.give_back)
    await run.step("publish", service.publish)
    return "trained"


@application(machine_is_given_back, cleanups=["give_back"])
async def cancellable_training(run):
    await run.step("rent", service.rent)
    try:
        await run.step("train", service.train_for_long, cancellable=True)
    finally:
        await run.step("give back", service.give_back, retry=RETRY)
    return "trained"


def logs_are_saved_too(story: Story) -> None:
    machine_is_given_back(story)
    assert story.did("rent") == story.did("save_logs")


@application(logs_are_saved_too, cleanups=["save_logs", "give_back"])
def plain_training(run):
    def tear_down():
        run.step("save logs", service.save_logs)
        run.step("give back", service.give_back, retry=RETRY)

    run.step("rent", service.rent)
    try:
        run.sleep("boot", MINUTE)
        run.step("train", service.train, retry=RETRY)
    finally:
        tear_down()
    run.sleep("review", DAY)
    run.step("publish", service.publish)
    return "trained"


async def stop_heartbeat():
    beating = asyncio.create_task(asyncio.sleep(DAY.total_seconds()))
    beating.cancel()
    with suppress(asyncio.CancelledError):
        await beating


async def wait_until_drained():
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.Event().wait(), 0.5)


async def give_back_after(pause, run):
    """Its task is resumed with an exception, which changes what Python shows of its callers."""
    await pause()
    await run.step("give back", service.give_back)


async def with_a_helper(pause, run):
    try:
        await run.step("train", service.train)
    finally:
        await give_back_after(pause, run)


class Machine:
    def __init__(self, pause, run):
        self._pause = pause
        self._run = run

    async def __aenter__(self):
        pass

    async def __aexit__(self, *raised):
        await give_back_after(self._pause, self._run)


async def with_an_exit(pause, run):
    async with Machine(pause, run):
        await run.step("train", service.train)


async def with_a_generator(pause, run):
    async def given_back():
        yield await give_back_after(pause, run)

    try:
        await run.step("train", service.train)
    finally:
        async for _ in given_back():
            pass


def declare_training(train, pause) -> None:
    async def function(run):
        await run.step("rent", service.rent)
        await train(pause, run)
        await run.step("publish", service.publish)
        return "trained"

    function.__name__ = f"training_{train.__name__}_after_{pause.__name__}"
    application(machine_is_given_back, cleanups=["give_back"])(function)


for train in (with_a_helper, with_an_exit, with_a_generator):
    for pause in (stop_heartbeat, wait_until_drained):
        declare_training(train, pause)


def given_back_or_warned(story: Story) -> None:
    """A sleep is not protected."""
    if not story.warned_of("training_that_drains"):
        machine_is_given_back(story)


@application(given_back_or_warned, cleanups=["drain", "give_back"])
async def training_that_drains(run):
    await run.step("rent", service.rent)
    try:
        await run.step("train", service.train)
    finally:
        await run.step("drain", service.drain)
        await run.sleep("draining", MINUTE)
        await run.step("give back", service.give_back)
    return "trained"


def locks_are_released(story: Story) -> None:
    assert story.items("lock") == story.items("unlock")
    for name in story.items("lock"):
        assert story.in_order(f"lock {name}", "write", f"unlock {name}")
    assert not story.did("write") or story.did("lock stock")


@asynccontextmanager
async def locked(run, name):
    await run.step(f"lock {name}", service.lock, name, retry=RETRY)
    try:
        yield
    finally:
        await run.step(f"unlock {name}", service.unlock, name, retry=RETRY)


@application(locks_are_released, cleanups=["unlock"])
async def stocktaking(run):
    async with locked(run, "stock"):
        await run.step("count", service.count)
        await run.sleep("recount", HOUR)
        await run.step("write", service.write)
    await run.step("report", service.report)
    return "counted"


class Lock:
    def __init__(self, run, name):
        self._run = run
        self._name = name

    async def __aenter__(self):
        await self._run.step(f"lock {self._name}", service.lock, self._name)

    async def __aexit__(self, *raised):
        await self._run.step(f"unlock {self._name}", service.unlock, self._name)


@application(
    locks_are_released,
    Setting(),
    Setting("the write is refused", refused=["write"], may_fail=True),
    cleanups=["unlock"],
)
async def booking_under_two_locks(run):
    async with Lock(run, "ledger"), Lock(run, "stock"):
        await run.step("write", service.write, failures=(Refused,))
    await run.sleep("settlement", DAY)
    return "booked"


@contextmanager
def plainly_locked(run, name):
    run.step(f"lock {name}", service.lock, name)
    try:
        yield
    finally:
        run.step(f"unlock {name}", service.unlock, name)


@application(locks_are_released, cleanups=["unlock"])
def plain_stocktaking(run):
    with plainly_locked(run, "stock"):
        run.sleep("count", HOUR)
        run.step("write", service.write)
    run.step("report", service.report)
    return "counted"


def export_is_deleted(story: Story) -> None:
    assert story.did("export") == story.did("delete")
    assert story.in_order("poll 2", "download", "delete")
    assert story.did("download") <= story.did("poll 2")


@application(export_is_deleted, cleanups=["delete"])
async def polling(run):
    await run.step("export", service.export)
    try:
        poll = 1
        while not await run.step(f"poll {poll}", service.is_ready, poll):
            await run.sleep(f"pause {poll}", MINUTE)
            poll += 1
        await run.step("download", service.download, retry=RETRY)
    finally:
        await run.step("delete", service.delete)
    return "downloaded"


@application(export_is_deleted, cleanups=["delete"])
def plain_polling(run):
    run.step("export", service.export)
    try:
        for poll in range(1, 10):
            if run.step(f"poll {poll}", service.is_ready, poll, retry=RETRY):
                run.step("download", service.download)
                return "downloaded"
            run.sleep(f"pause {poll}", MINUTE)
        return "never ready"
    finally:
        run.step("delete", service.delete)
