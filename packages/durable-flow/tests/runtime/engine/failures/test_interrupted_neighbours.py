"""The failure of a step without `retry=` restarts the steps beside it, and the worker says so."""

import asyncio
from contextlib import suppress

import pytest
from timed_world import W, World, in_virtual_time, line_marked, seconds, take, until

from durable_core import Failed, Finished, GiveUp, Retry
from durable_flow.runtime import cancel


class Publication(World):
    """An upload takes ten seconds. A mail takes one, and fails twice."""

    def __init__(self, monkeypatch):
        super().__init__(monkeypatch, latency=0.01)
        self.uploads = self.mails = 0

    async def upload(self) -> None:
        self.uploads += 1
        await take(10)

    async def mail(self) -> None:
        self.mails += 1
        await take(1)
        if self.mails <= 2:
            raise ConnectionError


def warnings_in(caplog):
    return [message for message in caplog.messages if "has interrupted" in message]


async def gathers(one, run):
    await asyncio.gather(run.step("upload", one.upload), run.step("mail", one.mail))  # gathers


async def groups(one, run):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.step("upload", one.upload))
        group.create_task(run.step("mail", one.mail))  # groups


async def awaits_later(one, run):
    upload = asyncio.create_task(run.step("upload", one.upload))
    await run.step("mail", one.mail)  # awaits_later
    await upload


@pytest.mark.parametrize("work", [gathers, groups, awaits_later])
@in_virtual_time
async def test_a_failure_that_interrupts_another_step_is_logged(monkeypatch, caplog, work):
    """RUN-STEP-NEIGHBOURS"""
    one = Publication(monkeypatch)
    async with one.working(lambda run: work(one, run)):
        assert await one.result() == Finished(None)
    assert one.uploads == 3
    (warning,) = warnings_in(caplog)
    assert f"{line_marked(__file__, work.__name__)} has interrupted step 'upload'" in warning
    assert warning.endswith("To retry only 'mail', give it retry=, or retry inside its function")


async def has_retry(one, run):
    await asyncio.gather(run.step("upload", one.upload), run.step("mail", one.mail, retry=Retry()))


async def is_spared(one, run):
    upload = run.step("upload", one.upload, at_most_once=True)
    await asyncio.gather(upload, run.step("mail", one.mail))


async def is_caught(one, run):
    upload = asyncio.create_task(run.step("upload", one.upload))
    with suppress(ConnectionError):
        await run.step("mail", one.mail)
    await upload


async def is_in_each(one, run):
    async def call(name) -> None:
        await getattr(one, name)()

    await run.each("part", call, ["upload", "mail"])


async def is_beside_a_wait(one, run):
    await asyncio.gather(run.sleep("pause", seconds(10)), run.step("mail", one.mail))
    await run.step("upload", one.upload)


async def follows_a_timeout(one, run):
    with suppress(LookupError):
        await run.step("look up", refuse, LookupError())
    with suppress(TimeoutError):
        await asyncio.wait_for(run.step("upload", one.upload), 1)
    await run.step("mail", one.mail)


async def refuse(error) -> None:
    await take(1)
    raise error


@pytest.mark.parametrize(
    "work", [has_retry, is_spared, is_caught, is_in_each, is_beside_a_wait, follows_a_timeout]
)
@in_virtual_time
async def test_a_failure_that_interrupts_nothing_is_not_logged(monkeypatch, caplog, work):
    """RUN-STEP-NEIGHBOURS"""
    one = Publication(monkeypatch)
    async with one.working(lambda run: work(one, run)):
        assert await one.result() == Finished(None)
    assert one.uploads == 1
    assert not warnings_in(caplog)


@pytest.mark.parametrize("how", ["permanent failure", "shutdown", "cancel"])
@in_virtual_time
async def test_an_interruption_that_retry_would_not_prevent_is_not_logged(monkeypatch, caplog, how):
    """RUN-STEP-NEIGHBOURS"""
    one = Publication(monkeypatch)

    async def body(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("upload", one.upload, cancellable=True))
            if how == "permanent failure":
                group.create_task(run.step("mail", refuse, GiveUp("no such address")))
            group.create_task(run.step("pack", take, 5))

    async with one.working(body) as store:
        await until(2)
        if how == "cancel":
            await cancel(store, W, "no")
        assert how == "shutdown" or isinstance(await one.result(), Failed)
    assert not warnings_in(caplog)
