"""What a split store cannot do is refused or logged."""

from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import Memory, MemoryDurable
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, cancel, send, signal, start, status
from durable_split import SplitDurable

HOUR = timedelta(hours=1)


async def render(run):
    return await run.awaiting("approved", bool)


async def inbox(run):
    return len(await run.receive("pages", int, after=None))


async def nap(run):
    await run.sleep("nap", HOUR)


def split(memory, queue="default"):
    whole = MemoryDurable(memory=memory, queue=queue)
    return SplitDurable(whole.checkpointer, whole.scheduler, monotonic=memory.clock.monotonic)


def losses(caplog):
    return [line for line in caplog.messages if "is lost" in line]


@pytest.mark.parametrize(
    ("function", "call", "lost"),
    [
        (render, lambda web: signal(web, "gpu/1", "approved", True), "signal"),
        (render, lambda web: cancel(web, "gpu/1"), "the cancellation"),
        (inbox, lambda web: send(web, "gpu/1", 1), "a message"),
    ],
)
async def test_the_worker_of_the_senders_queue_says_what_was_lost(function, call, lost, caplog):
    memory = Memory(ManualClock())
    web, gpu = split(memory), split(memory, "gpu")
    await start(gpu, "gpu/1")
    await Worker(gpu).settle({"gpu": function})

    await call(web)
    stranger = Worker(web)
    for _ in range(2):
        await stranger.settle({"nap": nap})
        memory.clock.advance(HOUR)
    (line,) = losses(caplog)
    assert lost in line
    assert "make_due('gpu/1')" in line
    await Worker(gpu).settle({"gpu": function})
    assert await gpu.result("gpu/1") is None

    await gpu.scheduler.make_due("gpu/1")
    await Worker(gpu).settle({"gpu": function})
    assert await gpu.result("gpu/1") is not None


async def test_twin_a_worker_of_the_senders_queue_that_has_the_function_runs_it():
    """As after a queue is renamed. To refuse or redirect this signal would strand the workflow."""
    memory = Memory(ManualClock())
    former, renamed = split(memory, "former"), split(memory, "renamed")
    await start(former, "render/1")
    await Worker(former).settle({"render": render})
    await signal(renamed, "render/1", "approved", True)
    await Worker(renamed).settle({"render": render})
    assert await renamed.result("render/1") is not None


async def test_twin_a_start_or_a_timer_that_an_old_worker_gets_is_no_loss(caplog):
    memory = Memory(ManualClock())
    store = split(memory)
    await start(store, "nap/1")
    await Worker(store).settle({"nap": nap})
    await start(store, "nap/2")
    memory.clock.advance(2 * HOUR)
    await Worker(store).settle({"render": render})
    assert "no function called 'nap'" in caplog.text
    assert losses(caplog) == []


async def test_twin_a_store_that_knows_the_queue_loses_nothing(caplog):
    store = MemoryDurable(clock=ManualClock())
    await start(store, "render/1")
    await signal(store, "render/1", "approved", True)
    await Worker(store).settle({"nap": nap})
    assert "no function called 'render'" in caplog.text
    assert losses(caplog) == []


async def test_status_names_the_missing_protocol():
    with pytest.raises(Misconfigured, match=r"status of 'order/1'.*Catalog"):
        await status(split(Memory()), "order/1")
