"""How often a key with steps restarts its line, which rewrites all its waiting messages."""

import pytest
from entity_bench import DAY, Bench

from durable_flow import current_request, entity, workflow
from durable_flow.entities._records.forms import Line
from durable_flow.runtime import Run

LARGE = "x" * 50_000


@workflow
async def archive(run: Run, text: str) -> None: ...


async def longest_iteration(backlog, handled, act=lambda _request, _number, _state: None):
    """Returns the most turns between two restarts, among the first messages of a backlog."""
    counts, numbers = [], []

    async def look(number: int) -> None:
        numbers.append(number)
        counts.append(Line(await bench.store.checkpointer.load("feed/1")).turn_count)

    @entity
    async def feed(run: Run, number: int, state: dict[str, str]) -> None:
        if number == handled:
            await run.sleep("enough", DAY)
        act(current_request(run), number, state)
        await run.step("look", look, number)

    bench = Bench(feed, archive)
    for number in range(backlog):
        await feed.send(bench.store, 1, number, once=number)
    await bench.work()
    assert numbers == [*range(handled)]
    return max(counts)


async def test_a_line_behind_a_short_backlog_restarts_after_16_turns():
    """RUN-ENTITY-BACKLOG"""
    assert await longest_iteration(100, handled=20) == 16


@pytest.mark.slow
async def test_a_line_behind_a_longer_backlog_restarts_less_often():
    """RUN-ENTITY-BACKLOG"""
    assert await longest_iteration(400, handled=36) == 32


@pytest.mark.slow
async def test_the_turns_between_two_restarts_grow_with_the_root_of_the_backlog():
    """RUN-ENTITY-BACKLOG"""
    assert await longest_iteration(3600, handled=70) == 64


def keep_large_state(_request, _number, state):
    state["text"] = LARGE


def pass_large_argument_once(request, number, _state):
    if number == 5:
        request.then(archive, LARGE)


@pytest.mark.parametrize("act", [keep_large_state, pass_large_argument_once])
async def test_large_reports_do_not_pile_up(act):
    """RUN-ENTITY-BACKLOG: each pass loads them."""
    assert await longest_iteration(400, handled=20, act=act) == 16


@pytest.mark.slow
async def test_new_messages_do_not_restart_a_line_behind_a_long_backlog_every_few_turns():
    """RUN-ENTITY-BACKLOG"""
    counts = []

    async def send_more(number: int) -> None:
        counts.append(Line(await bench.store.checkpointer.load("feed/1")).turn_count)
        for more in range(4):
            await feed.send(bench.store, 1, -1, once=f"{number} {more}")

    @entity
    async def feed(run: Run, number: int) -> None:
        if number == 40:
            await run.sleep("enough", DAY)
        await run.step("send", send_more, number)

    bench = Bench(feed)
    for number in range(1600):
        await feed.send(bench.store, 1, number, once=number)
    await bench.work()
    assert max(counts) >= 20
