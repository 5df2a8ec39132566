"""The queue that a key gets if a worker sends its first message."""

import asyncio
from datetime import timedelta
from functools import wraps
from unittest.mock import patch

import pytest
from entity_bench import HOUR, MINUTE, Bench
from polling import until

from durable_core import Retry
from durable_flow import CurrentRequest, current_store, entity, workflow
from durable_flow.runtime import Run, Worker

SENDERS = ["send", "run.ask", "ask", "blocking", "other loop", "job", "then", "then with queue="]


class Loyalty(Bench):
    """Something in the queue "orders" sends 10 points to the key "ada"."""

    def __init__(self, client, sender="send", **options):
        @entity(steps=False, **options)
        def points(request: CurrentRequest, earned: int, state: list[int]) -> None:
            state.append(earned)

        async def send() -> None:
            await points.send(current_store(), "ada", 10, once="order")

        async def ask() -> None:
            asking = asyncio.create_task(points.ask(current_store(), "ada", 10, once="order"))
            await until(lambda: self.ids("points/"))
            asking.cancel()
            await asyncio.wait([asking])

        def send_blocking() -> None:
            current_store().send(points, "ada", 10, once="order")

        def send_in_other_loop() -> None:
            asyncio.run(send())

        steps = {"ask": ask, "blocking": send_blocking, "other loop": send_in_other_loop}

        @workflow(retry=Retry.forever())
        async def order(run: Run) -> None:
            if sender == "run.ask":
                await run.ask("points", points, "ada", 10)
            else:
                await run.step("points", steps.get(sender, send))

        @entity(steps=False, queue="orders" if sender == "then with queue=" else None)
        def till(request: CurrentRequest, earned: int) -> None:
            request.then(points, "ada", earned)

        self.job = client.declare(name="reward")(send)
        super().__init__(order, till, self.job)
        self.points, self.order, self.till, self.sender = points, order, till, sender

    async def announce(self, queue, *names, keep=HOUR):
        await self.store.in_queue(queue).announce(f"worker of {queue}", 1, names, keep)

    async def send(self, queue="orders", key=1):
        store = self.store.in_queue(queue)
        if self.sender.startswith("then"):
            await self.till.send(store, key, 10, once="order")
        elif self.sender == "job":
            await self.job.workflow.start(store, key, {}, queue=queue)
        else:
            await self.order.start(store, key)
        await self.work(queue=queue)

    async def is_handled_in(self, queue):
        await Worker(self.store.in_queue(queue)).settle([self.points])
        return await self.points.state(self.store, "ada") == [10]


@pytest.mark.parametrize("sender", SENDERS)
@pytest.mark.parametrize("home", ["default", "loyalty", "orders"])
async def test_a_new_key_goes_to_the_queue_that_has_its_entity(bench, sender, home):
    """RUN-ENTITY-QUEUE"""
    shop = Loyalty(bench, sender)
    await shop.announce("orders", "order")
    await shop.announce(home, "points")
    if home == "orders":
        shop.functions.append(shop.points)
    await shop.send()
    assert await shop.is_handled_in(home)


@pytest.mark.parametrize(
    ("own", "served", "home"),
    [
        ("orders", ["archive", "default", "orders"], "orders"),
        ("orders", ["archive", "default"], "default"),
        ("orders", ["loyalty", "archive"], "archive"),
        ("default", ["loyalty"], "loyalty"),
    ],
)
async def test_the_senders_queue_comes_first_and_then_the_default(bench, own, served, home):
    """RUN-ENTITY-QUEUE"""
    shop = Loyalty(bench)
    for queue in served:
        await shop.announce(queue, "points")
    if own == home:
        shop.functions.append(shop.points)
    await shop.send(own)
    assert await shop.is_handled_in(home)


async def test_a_worker_that_has_stopped_counts_only_if_there_is_no_other(bench):
    """RUN-ENTITY-QUEUE"""
    for others, home in ([], "default"), (["loyalty"], "loyalty"):
        shop = Loyalty(bench, f"send beside {others}")
        await shop.announce("default", "points", keep=timedelta(0))
        for queue in others:
            await shop.announce(queue, "points")
        await shop.send()
        assert await shop.is_handled_in(home)


async def test_a_worker_of_one_bare_function_draws_no_key_from_another_queue(bench):
    """RUN-ENTITY-QUEUE: it announces no names, and cannot run the entity."""
    shop = Loyalty(bench)
    await shop.store.in_queue("reports").announce("worker of reports", 1, None, HOUR)
    await shop.send("default")
    shop.clock.advance(HOUR)  # the worker without the entity has put the key off
    assert await shop.is_handled_in("default")


async def test_a_worker_of_one_bare_function_keeps_no_key_in_its_queue(bench):
    """RUN-ENTITY-QUEUE"""
    shop = Loyalty(bench)
    await shop.store.in_queue("orders").announce("worker of orders", 1, None, HOUR)
    await shop.announce("default", "points")
    await shop.send()
    assert await shop.is_handled_in("default")


@pytest.mark.parametrize("sender", ["send", "run.ask", "then"])
async def test_a_message_is_refused_and_retried_while_no_worker_has_the_entity(
    bench, caplog, sender
):
    """RUN-ENTITY-QUEUE"""
    shop = Loyalty(bench, sender)
    shop.worker = Worker
    await shop.announce("orders", "order")
    await shop.send()
    assert await shop.ids("points/") == []
    assert "no worker has that entity" in caplog.text
    await shop.announce("default", "points")
    await shop.work(MINUTE, queue="orders")
    assert await shop.is_handled_in("default")


async def test_a_key_that_exists_gets_its_message_while_no_worker_has_the_entity(bench):
    """RUN-ENTITY-QUEUE"""
    shop = Loyalty(bench)
    await shop.points.send(shop.store, "ada", 1, once="signup")
    await shop.announce("orders", "order")
    await shop.send()
    await shop.is_handled_in("default")
    assert await shop.points.state(shop.store, "ada") == [1, 10]


async def test_the_store_is_asked_for_the_workers_once_a_minute(bench):
    """RUN-ENTITY-QUEUE"""
    shop = Loyalty(bench)
    await shop.announce("loyalty", "points")
    with patch.object(shop.store, "roster", wraps=shop.store.roster) as roster:
        for key, pause in enumerate([MINUTE, MINUTE / 2, MINUTE / 2]):
            shop.clock.advance(pause)
            await shop.order.start(shop.store, key)
            await shop.worker().settle(shop.functions)
    assert roster.call_count == 2


@pytest.mark.parametrize("queues", [["orders"], ["orders", "reports"]])
async def test_twin_a_bare_function_may_wrap_the_entity(bench, queues):
    shop = Loyalty(bench)

    @wraps(shop.points)
    async def wrapper(run):
        return await shop.points(run)

    async def is_announced():
        return len(await shop.store.roster()) == len(queues)

    async with Worker(shop.store, queues=queues).running(wrapper):
        await until(is_announced)
    shop.functions.append(shop.points)
    await shop.send()
    assert await shop.is_handled_in("orders")


async def test_twin_a_key_waits_in_the_default_queue_for_its_first_worker(bench):
    shop = Loyalty(bench)
    await shop.announce("default", "order")
    await shop.send("default")
    shop.clock.advance(HOUR)  # the worker without the entity has put the key off
    assert await shop.is_handled_in("default")


@pytest.mark.parametrize("sender", ["send", "then with queue="])
async def test_twin_a_key_waits_in_the_queue_that_its_entity_names(bench, sender):
    shop = Loyalty(bench, sender, queue="loyalty")
    await shop.announce("orders", "order")
    await shop.announce("default", "points")
    await shop.send()
    assert await shop.is_handled_in("loyalty")


async def test_twin_an_application_sends_to_the_queue_of_its_store(bench):
    shop = Loyalty(bench)
    await shop.announce("default", "points")
    await shop.points.send(shop.store.in_queue("new"), "ada", 10, once="order")
    assert await shop.is_handled_in("new")
