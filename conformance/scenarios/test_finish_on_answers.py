"""Each store, and each client, tells the sender whether the answer to a `finish_on` counts."""

import asyncio

import pytest

import durable_core
from durable_core import Finished, GiveUp, NotAsked
from durable_flow import Saga, workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker


async def nothing() -> None:
    pass


@workflow
async def pickup(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", nothing)
        await run.step("charge", nothing)
        await saga.finish_on("collected", bool)


async def wait_for_clerk(store, *numbers):
    for number in numbers:
        await pickup.start(store, number)
    await Worker(store).settle([pickup])


async def counts(store, number):
    try:
        return (await pickup.answer(store, number, "collected", True)).first
    except NotAsked:
        return False


async def are_paid(store, *numbers):
    await Worker(store).settle([pickup])
    return [await pickup.result(store, number) == Finished(None) for number in numbers]


async def test_the_first_to_arrive_wins(durable):
    """RUN-SAGA-ANSWER"""
    await wait_for_clerk(durable, 1, 2)
    assert await counts(durable, 1)
    await pickup.cancel(durable, 1)
    await pickup.cancel(durable, 2)
    assert [await counts(durable, 1), await counts(durable, 2)] == [True, False]
    assert await are_paid(durable, 1, 2) == [True, False]


@workflow
async def screened(run: Run) -> None:
    async def screen() -> None:
        await run.awaiting("fraud", bool)
        raise GiveUp("fraud")

    async with Saga(run) as saga:
        saga.undo("refund", nothing)
        await run.step("charge", nothing)
        await asyncio.gather(screen(), saga.finish_on("collected", bool))


async def test_a_failure_beside_it_undoes_no_accepted_answer(durable):
    """RUN-SAGA-ANSWER-FIRST"""
    for number in 1, 2:
        await screened.start(durable, number)
    await Worker(durable).settle([screened])
    for number in 1, 2:
        await screened.answer(durable, number, "fraud", True)
    assert (await screened.answer(durable, 1, "collected", True)).first
    await Worker(durable).settle([screened])
    assert [(await screened.result(durable, number)).saga for number in (1, 2)] == [None, "undone"]


async def test_sender_and_worker_agree_on_the_winner_of_a_race(durable):
    async def cancel_later(number):
        await asyncio.sleep(number / 1000)
        await pickup.cancel(durable, number)

    numbers = range(6)
    await wait_for_clerk(durable, *numbers)
    replies = []
    for number in numbers:
        reply, _ = await asyncio.gather(counts(durable, number), cancel_later(number))
        replies.append(reply)
    assert await are_paid(durable, *numbers) == replies


async def test_the_blocking_client_is_refused_too(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url) as store:
        await wait_for_clerk(store, 1)

    def answer_late():
        with BlockingClient(url) as client:
            client.cancel(pickup, 1)
            client.answer(pickup, 1, "collected", True)

    with pytest.raises(NotAsked, match="a cancellation or a deadline has come first"):
        await asyncio.to_thread(answer_late)
