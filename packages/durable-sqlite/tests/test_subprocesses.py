"""uvloop calls Python's fork hooks for each subprocess, on the event loop."""

import asyncio
import os
import threading
from datetime import timedelta

import pytest

from durable_sqlite import SqliteDurable, _forks
from forked_children import FORKS, PATIENCE

uvloop = pytest.importorskip("uvloop", reason="uvloop does not run on Windows")

pytestmark = FORKS

LONG = timedelta(hours=1)


async def run_true(**options):
    process = await asyncio.create_subprocess_exec("true", **options)
    assert await process.wait() == 0


def test_a_plain_subprocess_does_not_wait_for_a_transactional_step(path, monkeypatch):
    monkeypatch.setattr(_forks, "_FOR_STEP", 2 * PATIENCE)
    has_begun, has_run = threading.Event(), threading.Event()

    def wait_for_subprocess(cursor):
        has_begun.set()
        return has_run.wait(PATIENCE)

    async def main():
        async with SqliteDurable.at(path) as store:
            holder = await store.checkpointer.claim("w", LONG, LONG)
            step = asyncio.create_task(
                store.checkpointer.transact(holder, "key", wait_for_subprocess)
            )
            await asyncio.to_thread(has_begun.wait, PATIENCE)
            await run_true()
            has_run.set()
            return await step

    assert uvloop.run(main()) is True


@pytest.mark.parametrize(("preexec_fn", "stays_connected"), [(None, True), (os.getpid, False)])
def test_only_a_subprocess_with_preexec_fn_disconnects_the_store(path, preexec_fn, stays_connected):
    async def main():
        async with SqliteDurable.at(path) as store:
            read = store.checkpointer.connection.read
            before = await read(lambda tx: tx.connection)
            await run_true(preexec_fn=preexec_fn)
            return await read(lambda tx: tx.connection) is before

    assert uvloop.run(main()) is stays_connected
