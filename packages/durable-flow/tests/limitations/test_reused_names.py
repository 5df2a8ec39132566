"""A loop repeats a name after a timeout or an error, which is refused unless it is a retry."""

import asyncio
from contextlib import suppress

import pytest
from limitation_bench import policy as policy
from limitation_bench import shop as shop
from shop import HOUR, SECOND

from durable_flow import Failed, Finished, Retry, workflow

SLOWLY = Retry(first=24 * HOUR, most=24 * HOUR)


async def fetch() -> None:
    raise ConnectionError


@pytest.fixture
def refusal_of(shop, policy):
    """Runs three rounds of a loop, with one signal, and returns why the workflow has failed."""

    async def refusal_of(one_round):
        @workflow
        async def importer(run):
            for number in range(3):
                with suppress(TimeoutError, ConnectionError):
                    await one_round(run, number)

        await importer.start(shop.store, 1)
        await importer.signal(shop.store, 1, "go ahead", True)
        for _ in range(6):
            await shop.settle(importer, HOUR, cache=policy)
        ended = await importer.result(shop.store, 1)
        if isinstance(ended, Failed):
            assert ended.reason.startswith("DuplicateStep")
            return ended.reason
        assert ended == Finished(None)
        return None

    return refusal_of


async def test_one_signal_does_not_answer_each_wait_after_a_timeout(refusal_of):
    """RUN-STEP-REUSED"""

    async def one_round(run, number):
        await run.awaiting("go ahead", bool)
        await asyncio.wait_for(run.step(f"fetch {number}", fetch, retry=SLOWLY), 600)

    refusal = await refusal_of(one_round)
    assert "workflow 'importer/1' uses the name 'go ahead' for two calls" in refusal
    assert "test_reused_names.py" in refusal
    assert "return Again" in refusal


async def test_a_reminder_before_each_wait_needs_its_own_name(shop, refusal_of):
    async def one_round(run, _):
        await run.step("remind", shop.note, "reminder")
        await asyncio.wait_for(run.awaiting("paid", bool), 600)

    refusal = await refusal_of(one_round)
    assert "'remind'" in refusal
    assert "with the index" in refusal
    assert shop.log == ["reminder"]


@pytest.mark.parametrize("name", ["fetch", "fetch {}"])
async def test_an_alert_after_each_timeout_needs_its_own_name(shop, refusal_of, name):
    async def one_round(run, number):
        try:
            await asyncio.wait_for(run.step(name.format(number), fetch, retry=SLOWLY), 600)
        except TimeoutError:
            await run.step("alert", shop.note, "alert")

    refusal = await refusal_of(one_round)
    assert "'alert'" in refusal


async def test_twin_a_retry_after_an_error_keeps_its_approval(refusal_of):
    """RUN-STEP-REUSED"""

    async def one_round(run, _):
        await run.awaiting("go ahead", bool)
        await run.step("fetch", fetch)

    assert await refusal_of(one_round) is None


async def test_twin_a_retry_after_a_timeout_keeps_its_earlier_steps(shop, refusal_of):
    async def one_round(run, _):
        async with asyncio.timeout(600):
            await run.step("log in", shop.note, "log in")
            await run.step("fetch", fetch, retry=SLOWLY)

    assert await refusal_of(one_round) is None
    assert shop.log == ["log in"]


async def test_twin_a_wait_is_repeated_until_it_is_answered(shop, refusal_of):
    async def one_round(run, number):
        await run.step(f"remind {number}", shop.note, number)
        await asyncio.wait_for(run.awaiting("paid", bool), 600)

    assert await refusal_of(one_round) is None
    assert shop.log == [0, 1, 2]


async def test_one_signal_does_not_answer_each_wait_after_a_failure(refusal_of):
    async def one_round(run, number):
        try:
            await run.step(f"fetch {number}", fetch)
        except ConnectionError:
            await run.awaiting("go ahead", bool)

    refusal = await refusal_of(one_round)
    assert "'go ahead'" in refusal


async def test_a_def_workflow_is_refused_after_the_timeout_of_a_step(shop):
    async def hang() -> None:
        await asyncio.Event().wait()

    @workflow
    def importer(run):
        for number in range(2):
            try:
                run.step(f"fetch {number}", hang, timeout=SECOND / 100)
            except TimeoutError:
                run.awaiting("go ahead", bool)

    await importer.start(shop.store, 1)
    await importer.signal(shop.store, 1, "go ahead", True)
    await shop.settle(importer)
    assert "'go ahead' for two calls" in (await importer.result(shop.store, 1)).reason


async def test_twin_a_retry_loop_follows_an_abandoned_step(shop, refusal_of):
    async def one_round(run, number):
        async with asyncio.timeout(600):
            if number == 0:
                await run.step("optional", fetch, retry=SLOWLY)
            await run.step("log in", shop.note, "log in")
            await run.step("fetch", fetch, retry=SLOWLY)

    assert await refusal_of(one_round) is None


async def test_twin_a_retry_keeps_the_finished_items_of_each(refusal_of):
    async def load(page: int) -> None:
        if page == 1:
            raise ConnectionError

    async def one_round(run, _):
        async with asyncio.timeout(600):
            await run.each("load", load, [0, 1, 2], retry=SLOWLY)

    assert await refusal_of(one_round) is None


async def test_twin_a_retry_loop_in_a_handler_keeps_its_approval(refusal_of):
    async def one_round(run, number):
        if number:
            return
        try:
            await run.step("ship", fetch)
        except ConnectionError:
            for _ in range(3):
                with suppress(ConnectionError):
                    await run.awaiting("go ahead", bool)
                    await run.step("refund", fetch)

    assert await refusal_of(one_round) is None
