"""On both engines, a broken event loop leaves its turns to expire, and a shutdown requeues them."""

import asyncio
import sys
from contextlib import suppress
from datetime import timedelta

import pytest

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_flow import runtime


@pytest.fixture(params=[durable_core, runtime], ids=["core", "flow"])
def engine(request):
    return request.param


def is_requeued(engine, in_step, in_main) -> bool:
    """Runs a program whose worker is in a step, until one of the two functions ends the program."""
    store = MemoryDurable()
    has_begun = asyncio.Event()

    async def crawl() -> None:
        has_begun.set()
        await in_step()
        await asyncio.Event().wait()

    async def job(run) -> None:
        await run.step("crawl", crawl)

    async def main() -> None:
        await engine.start(store, "job/1", None)
        working = asyncio.create_task(engine.Worker(store).run({"job": job}))
        await has_begun.wait()
        await in_main(working)

    with suppress(RuntimeError, IndexError, SystemExit, KeyboardInterrupt):
        asyncio.run(main())
    return bool(asyncio.run(store.begin(timedelta(0), timedelta(minutes=1), limit=1)))


async def do_nothing() -> None: ...


async def wait(working) -> None:
    await working


async def cancel(working) -> None:
    working.cancel()
    await asyncio.wait([working])


async def cancel_in_handler(working) -> None:
    try:
        raise RuntimeError("of the application")
    except RuntimeError:
        await cancel(working)


async def leave(working) -> None: ...


async def fail(working) -> None:
    raise RuntimeError("of the application")


async def interrupt(working) -> None:
    raise KeyboardInterrupt


@pytest.mark.parametrize("in_main", [cancel, cancel_in_handler, leave, fail, interrupt])
def test_an_application_that_ends_its_worker_requeues_the_turn(engine, in_main):
    assert is_requeued(engine, do_nothing, in_main)


def test_an_exception_around_the_loop_is_no_crash(engine):
    try:
        raise ImportError("uvloop")
    except ImportError:
        assert is_requeued(engine, do_nothing, cancel)


async def stop_loop() -> None:
    asyncio.get_running_loop().stop()


async def break_loop() -> None:
    """Takes away a callback that the loop has counted, as a nested run of the loop does."""
    loop = asyncio.get_running_loop()
    loop.call_soon(lambda: loop._ready.remove(counted))
    counted = loop.call_soon(int)


async def exit_in_callback() -> None:
    asyncio.get_running_loop().call_soon(sys.exit)


@pytest.mark.parametrize("in_step", [stop_loop, break_loop, exit_in_callback])
def test_a_step_that_ends_the_loop_leaves_its_lease_to_expire(engine, in_step):
    """RUN-WORK-SUSPECT: only an expired lease can count as a crash."""
    assert not is_requeued(engine, in_step, wait)
