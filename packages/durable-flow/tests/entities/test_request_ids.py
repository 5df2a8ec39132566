"""`request.once`, from which an entity makes idempotency keys."""

from enum import IntEnum
from uuid import UUID

import pytest
from entity_bench import DAY, HOUR, START, Bench

import durable_flow.runtime
from durable_flow import BlockingRun, current_request, entity
from durable_flow.runtime import Run, cancel


class Click(IntEnum):
    FIRST = 1


class Echo(Bench):
    """Notes the `once` of each request. A list of hours sets a timer "a" and "b" for each."""

    def __init__(self):
        self.heard, self.has_bug = [], False

        def timers(hours):
            return [(START + hour * HOUR, word) for hour in hours for word in "ab"]

        @entity(timers=timers)
        async def echo(run: Run, message: list[int] | str, hours: list[int]) -> str:
            self.heard.append(current_request(run).once)
            if self.has_bug:
                raise KeyError("a bug")
            if isinstance(message, list):
                hours[:] = message
            return current_request(run).once

        super().__init__(echo)
        self.echo = echo


@pytest.mark.parametrize(
    ("once", "text"),
    [
        ("evt_1", "evt_1"),
        ("shop/7/ %2F é", "shop/7/ %2F é"),
        (0, "0"),
        (Click.FIRST, "1"),
        (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
    ],
)
async def test_it_is_the_text_of_what_the_sender_has_passed(once, text):
    """RUN-ENTITY-ID"""
    bench = Echo()
    assert await bench.ask(bench.echo, "a/b", "hello", once) == text


async def test_a_plain_function_has_it_too():
    @entity
    def plain(run: BlockingRun, _word: str) -> str:
        return current_request(run).once

    assert await Bench(plain).ask(plain, 1, "hello", "click") == "click"


async def ids_of_timers(after):
    bench = Echo()
    bench.clock.advance(after)
    await bench.echo.send(bench.store, 1, [1, 2], once="arm")
    await bench.work(after=DAY)
    return bench.heard[1:]


async def test_each_timer_has_its_own_id_whenever_it_was_listed():
    """RUN-ENTITY-ID"""
    ids = await ids_of_timers(after=HOUR / 4)
    assert len(set(ids)) == 4
    assert await ids_of_timers(after=HOUR / 2) == ids


async def test_a_skipped_timer_keeps_its_id():
    bench = Echo()
    await bench.echo.send(bench.store, 1, [1], once="arm")
    await bench.work()
    bench.has_bug = True
    await bench.work(after=HOUR)
    skipped = bench.heard[-1]
    (failed,) = await durable_flow.runtime.workflows(bench.store, state="failed")
    await cancel(bench.store, failed.workflow)
    bench.has_bug = False
    await bench.work()
    assert bench.heard[-1] != skipped
    await bench.work(after=DAY)
    assert bench.heard[-1] == skipped


async def test_each_message_without_a_senders_id_has_its_own():
    bench = Echo()

    @entity
    async def relay(run: Run, word: str) -> None:
        for _ in range(2):
            current_request(run).then(bench.echo, 1, word)

    bench.functions.append(relay)
    await bench.echo.send(bench.store, 1, [9], once="arm")
    await relay.send(bench.store, 1, "hello", once="click")
    for _ in range(2):
        await durable_flow.runtime.send(bench.store, "echo/1", "hello")
    await bench.work()
    assert len(set(bench.heard)) == 5
