"""A request is a workflow: it can be a plain function, and use all that `run` offers."""

import asyncio

import pytest
from entity_bench import HOUR, MINUTE, START, Account, Bench

from durable_core import GiveUp
from durable_core.errors import Misconfigured
from durable_flow import BlockingRun, Limit, Refused, Saga, current_request, entity, workflow
from durable_flow.runtime import Run, cancel, signal


def double(number: int) -> int:
    return 2 * number


@entity(timers=lambda state: [(START + HOUR, 1)] if state.balance else [])
def plain(run: BlockingRun, cents: int, state: Account) -> str:
    if cents < 0:
        raise GiveUp("negative")
    state.balance += run.step("double", double, cents)
    request = current_request(run)
    if cents == 50:
        request.then(plain, "other", 4)
    return request.key


async def test_a_plain_function_has_steps_timers_calls_and_refusals():
    bench = Bench(plain)
    assert await bench.ask(plain, 1, 50, "e") == "1"
    with pytest.raises(Refused, match="negative"):
        await bench.ask(plain, 1, -1, "f")
    await bench.work(after=HOUR)
    states = [await plain.state(bench.store, key) for key in (1, "other")]
    assert states == [Account(102), Account(10)]


def test_a_blocking_client_sends_asks_reads_and_deletes(bench):
    bench.send(plain, 1, 5, once="e")
    bench.settle(plain)
    assert bench.ask(plain, 1, 5, once="e") == "1"
    assert bench.state(plain, 1) == Account(10)
    with pytest.raises(Misconfigured, match="pass the id of the event"):
        bench.ask(plain, 1, 5)
    assert bench.delete(plain, 1) > 0
    assert bench.state(plain, 1) == Account()


async def test_a_request_replays_from_the_same_state_after_each_wait():
    @workflow
    async def quote(run: Run, cents: int) -> int:
        await run.sleep("nap", MINUTE)
        return cents + 1

    async def square(number: int) -> int:
        return number**2

    @entity
    async def order(run: Run, cents: int, parts: list[int]) -> None:
        parts.append(cents)
        parts.append(await run.child("quote", quote, run.idempotency_key("quote"), cents))
        parts.extend(await run.each("square", square, [2, 3]))
        parts.append(await run.awaiting("tip", int))

    bench = Bench(order, quote)
    for cents in 10, 20:
        await order.send(bench.store, 1, cents, once=cents)
    for cents in 10, 20:
        await bench.work()
        await bench.work(after=MINUTE)
        await signal(bench.store, order.id(1, cents), "tip", 0)
    await bench.work()
    assert await order.state(bench.store, 1) == [10, 11, 4, 9, 0, 20, 21, 4, 9, 0]


class Trip(Bench):
    """An entity whose saga books a hotel, and then a flight that raises `error`."""

    def __init__(self, error):
        self.done = []

        async def do(action: str) -> None:
            if action == "flight":
                raise error
            self.done.append(action)

        @entity
        async def trip(run: Run, city: str, cities: list[str]) -> None:
            cities.append(city)
            async with Saga(run) as saga:
                saga.undo("cancel hotel", do, "cancel hotel")
                await run.step("hotel", do, "hotel")
                await run.step("flight", do, "flight", failures=(LookupError,))

        super().__init__(trip)
        self.trip = trip


async def test_a_saga_is_undone_before_its_message_is_refused():
    """RUN-ENTITY-REFUSE"""
    bench = Trip(LookupError("no seats"))
    with pytest.raises(Refused, match="no seats"):
        await bench.ask(bench.trip, 1, "Oslo", "e")
    assert bench.done == ["hotel", "cancel hotel"]
    assert await bench.trip.state(bench.store, 1) == []


async def test_a_saga_is_undone_by_giving_up_and_not_by_a_plain_cancel():
    """RUN-ENTITY-CANCEL"""
    bench = Trip(ConnectionError("an outage"))
    await bench.trip.send(bench.store, 1, "Oslo", once="e")
    await bench.work()
    await cancel(bench.store, "trip/1/e")
    await bench.work(after=HOUR)
    assert bench.done == ["hotel"]

    await cancel(bench.store, "trip/1/e", give_up="flight")
    await bench.work()
    assert bench.done == ["hotel", "cancel hotel"]
    with pytest.raises(Refused, match="was skipped"):
        await bench.ask(bench.trip, 1, "Oslo", "e")


async def test_give_up_in_a_step_or_in_a_task_group_refuses_the_message():
    """RUN-ENTITY-REFUSE"""

    async def refuse() -> None:
        raise GiveUp("not for you")

    @entity
    async def door(run: Run, in_group: bool) -> None:
        if not in_group:
            await run.step("check", refuse)
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("check", refuse))

    bench = Bench(door)
    for key, in_group in enumerate([False, True]):
        await door.send(bench.store, key, in_group, once="e")
        await bench.work()
        assert await bench.ids(state="failed") == []
        with pytest.raises(Refused, match="not for you"):
            await bench.ask(door, key, in_group, "e")


@pytest.mark.parametrize("end", ["returns", "is refused", "is skipped"])
async def test_keys_share_a_hold_which_any_end_of_a_request_frees(end):
    @entity
    async def press(run: Run, text: str, printed: list[str]) -> None:
        async with run.hold("machine", Limit("machine", at_once=1)):
            if text == "first" and await run.awaiting("end", str) == "is refused":
                raise GiveUp("jammed")
            printed.append(text)

    bench = Bench(press)
    for text in "first", "second":
        await press.send(bench.store, text, text, once="e")
        await bench.work()
    assert await press.state(bench.store, "second") == []

    if end == "is skipped":
        await cancel(bench.store, "press/first/e", give_up="durable:request")
    else:
        await signal(bench.store, "press/first/e", "end", end)
    await bench.work()
    await bench.work(after=MINUTE)
    assert await press.state(bench.store, "second") == ["second"]


async def test_the_steps_of_all_requests_share_a_rate_limit():
    async def call() -> None: ...

    @entity
    async def caller(run: Run, number: int, called: list[int]) -> None:
        await run.step("call", call, limit=Limit("api", per_hour=2))
        called.append(number)

    bench = Bench(caller)
    for number in range(3):
        await caller.send(bench.store, 1, number, once=number)
    await bench.work()
    assert await caller.state(bench.store, 1) == [0, 1]
    await bench.work(after=HOUR + MINUTE)
    assert await caller.state(bench.store, 1) == [0, 1, 2]
