"""Sentry's `AsyncioIntegration` reports each exception that leaves a task, but not a workflow's."""

import asyncio
import logging
from contextlib import suppress

import pytest
import sentry_sdk
from orders import HOUR, ORDER, Orders
from sentry_sdk.integrations.asyncio import AsyncioIntegration, patch_asyncio
from sentry_sdk.integrations.dedupe import DedupeIntegration
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport

from durable_core import Finished, GiveUp, Retry, StepFailed
from durable_flow.runtime import Run, Worker, cancel, start

CARD = "4111" * 4


@pytest.fixture
async def events(monkeypatch):
    caught = []

    class InMemory(Transport):
        def capture_envelope(self, envelope):
            if (event := envelope.get_event()) is not None:
                caught.append(event)

    monkeypatch.setattr(AsyncioIntegration, "setup_once", lambda: None)  # once for each loop
    patch_asyncio()
    log = LoggingIntegration(event_level=logging.WARNING)
    integrations = [log, AsyncioIntegration(), DedupeIntegration()]
    client = sentry_sdk.Client(
        transport=InMemory(), default_integrations=False, integrations=integrations
    )
    sentry_sdk.get_global_scope().set_client(client)
    yield caught
    sentry_sdk.get_global_scope().set_client(None)
    client.close()


async def charge() -> None:
    sentry_sdk.set_user({"id": "ada"})
    raise ConnectionError(f"no answer for {CARD}")


async def charge_in_a_task() -> None:
    sentry_sdk.set_user({"id": "ada"})
    await asyncio.gather(charge())


async def directly(run: Run):
    await run.step("charge", charge)


async def in_a_branch(run: Run):
    await asyncio.gather(run.step("charge", charge))


async def in_a_group(run: Run):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.step("charge", charge))


async def in_a_task_of_the_step(run: Run):
    await run.step("charge", charge_in_a_task)


@pytest.mark.parametrize("order", [directly, in_a_branch, in_a_group, in_a_task_of_the_step])
async def test_a_failure_is_one_event_with_its_user_and_without_a_hidden_message(events, order):
    """RUN-WORK-SENTRY-TASKS"""
    shop = Orders()
    await start(shop.store, ORDER)
    for _ in range(2):
        worker = Worker(shop.store, retry=Retry(attempts=2), log_messages=False)
        await worker.settle({"order": order})
        shop.clock.advance(HOUR)
    assert [event["level"] for event in events] == ["warning", "error"]
    assert [event["user"] for event in events] == [{"id": "ada"}] * 2
    assert CARD not in repr(events)


async def test_neither_a_replay_nor_a_cancellation_is_an_event(events):
    """RUN-WORK-SENTRY-TASKS"""
    shop = Orders()

    async def decline() -> None:
        raise GiveUp("declined")

    async def order(run: Run):
        with suppress(StepFailed):
            await asyncio.gather(run.step("charge", decline, failures=(GiveUp,)))
        await run.sleep("pause", HOUR)
        await asyncio.gather(run.awaiting("paid", bool))

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    events.clear()
    await shop.work(order, hours=2)
    await cancel(shop.store, ORDER)
    assert (await shop.work(order)).cancelled
    assert not events


async def test_a_task_that_outlives_its_step_is_reported(events):
    """RUN-WORK-SENTRY-TASKS: so is one of the application."""
    released, tasks = asyncio.Event(), []

    async def crash() -> None:
        await released.wait()
        raise ValueError

    async def connect() -> None:
        tasks.append(asyncio.create_task(crash()))

    async def order(run: Run):
        await run.step("connect", connect)

    assert await Orders().run(order) == Finished(None)
    released.set()
    await asyncio.gather(*tasks, crash(), return_exceptions=True)
    assert [event["exception"]["values"][-1]["type"] for event in events] == ["ValueError"] * 2
