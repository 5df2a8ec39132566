"""The engine reads `except durable_flow.StepFailed` as it reads `except StepFailed`."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

import durable_flow
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import StepFailed
from durable_flow.runtime import Worker, cancel, start

DAY = timedelta(days=1)


async def with_imported_class(run):
    try:
        await run.sleep("reminder", DAY)
    except StepFailed:
        return


async def with_attribute(run):
    try:
        await run.sleep("reminder", DAY)
    except durable_flow.StepFailed:
        return


async def with_attribute_of_runtime(run):
    try:
        await run.sleep("reminder", DAY)
    except durable_flow.runtime.StepFailed:
        return


@pytest.mark.parametrize("remind", [with_imported_class, with_attribute, with_attribute_of_runtime])
async def test_a_handler_of_failures_does_not_draw_cancel_to_a_background_task(remind, monkeypatch):
    effects = []

    async def release() -> None:
        effects.append("release")

    async def order(run):
        background = asyncio.create_task(remind(run))
        await run.now("began")  # so the background task has waited longest
        try:
            await run.awaiting("paid", bool)
        finally:
            background.cancel()
            with suppress(asyncio.CancelledError):
                await background
            await run.step("release", release)

    store = MemoryDurable(clock=ManualClock())
    await start(store, "order/1")
    await Worker(store).settle({"order": order})
    await cancel(store, "order/1")
    # As in a new process, which has not used the name yet
    monkeypatch.delitem(vars(durable_flow.runtime), "StepFailed", raising=False)
    await Worker(store).settle({"order": order})
    assert effects == ["release"]
