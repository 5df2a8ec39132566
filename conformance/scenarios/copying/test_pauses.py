"""After the copy, a forgotten worker finds nothing to do in the source."""

import asyncio
import re
import shlex
import subprocess
import sys

import pytest

import durable_core
import durable_flow.runtime
from conformance.compatibility import dumps
from conformance.scenarios.copying.support import (
    HOUR,
    NOW,
    cli,
    copy,
    fill,
    from_each_store,
    from_postgres,
    from_redis,
    has_workflows,
    paused_in,
    refusal,
)
from durable_core import GiveUp
from durable_flow import workflow
from durable_flow.runtime import Run, Worker

pytestmark = pytest.mark.slow


@workflow
async def task(run: Run, what: str) -> None:
    if what == "sleeping":
        await run.sleep("nap", HOUR)
    elif what == "waiting":
        await run.awaiting("go", bool)
    elif what == "failed":
        raise GiveUp("no")


async def run_printed(output, verb, url):
    for line in output.splitlines():
        if line.startswith(f"  durable queue {verb}") and url in shlex.split(line):
            await cli(*shlex.split(line)[1:])


async def fill_queues(old):
    for state in "sleeping", "waiting", "failed", "finished":
        async with durable_core.open(old, queue=state) as store, Worker(store).running([task]):
            await task.start(store, state, state)
            while (await durable_flow.runtime.status(store, task.id(state))).state != state:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
    async with durable_core.open(old) as store:
        await task.start(store, 1, "", queue="-it's: later", delay=HOUR)
        await task.start(store, 2, "", queue="held")
        await store.pause_queue("held")
        assert "-it's: later" not in [one.queue for one in await store.queues()]


@from_each_store
async def test_each_queue_of_an_unfinished_workflow_is_paused_until_the_undo(old, new):
    await fill_queues(old)
    output = await copy(old, new)
    assert await paused_in(old) == [
        "-it's: later",
        "default",
        "failed",
        "held",
        "sleeping",
        "waiting",
    ]
    async with durable_core.open(old, queue="waiting") as forgotten:
        await task.signal(forgotten, "waiting", "go", True)
        assert not await forgotten.begin(NOW, HOUR)
    await run_printed(output, "resume", old)
    assert await paused_in(old) == await paused_in(new) == ["held"]
    assert "The target has paused queues" in output
    assert output.count("durable queue resume held") == 1


@from_each_store
async def test_a_repeated_copy_says_how_to_pause_the_source(old, new):
    await fill_queues(old)
    await copy(old, new, "--keep-source")  # leaves both stores as a kill after the commit does
    async with durable_core.open(new) as moved:
        await moved.delete(task.id("waiting"))
    assert "durable queue pause" not in await refusal(old, new, "--keep-source")
    output = await refusal(old, new)
    assert await paused_in(old) == ["held"]
    await run_printed(output, "pause", old)
    unfinished = ["-it's: later", "default", "failed", "held", "sleeping", "waiting"]
    assert await paused_in(old) == unfinished
    assert "The source's queues are paused already" in await refusal(old, new)


@from_each_store
async def test_keep_source_writes_nothing(old, new, request):
    kind = request.node.callspec.params["old"]
    await fill(old, queue="gpu")
    before = dumps.dump(kind, old)
    output = await copy(old, new, "--keep-source")
    assert dumps.dump(kind, old) == before
    for advice in "would repeat steps", "Move all clients", "own tables", "SQLite and Lua effects":
        assert advice in output


async def test_a_failed_pause_says_that_the_copy_is_complete_and_what_is_left(old, new):
    await fill(old, queue="gpu")
    trigger = """
        CREATE TRIGGER broken BEFORE INSERT ON workflow_paused WHEN NEW.queue = 'gpu'
        BEGIN SELECT raise(ABORT, 'no room'); END"""
    dumps.restore("sqlite", old, trigger)
    output = await cli("copy", old, new, code=1)
    assert re.search("the copy is complete, but pausing .* no room", output)
    assert has_workflows(new)
    dumps.restore("sqlite", old, "DROP TRIGGER broken")
    await run_printed(output, "pause", old)
    assert await paused_in(old) == ["default", "gpu"]


async def test_a_worker_that_starts_between_the_commit_and_the_pause_is_named(old, new):
    await fill(old)
    trigger = """
        CREATE TRIGGER poll BEFORE INSERT ON workflow_paused
        BEGIN INSERT INTO workflow_worker VALUES ('late', strftime('%s') * 1000000); END"""
    dumps.restore("sqlite", old, trigger)
    assert "the copy is complete, but the worker late" in await cli("copy", old, new, code=1)


@from_redis
async def test_names_may_be_digits(old, new):
    await fill(old, namespace="12", queue="1.50")
    options = "--from-option=namespace=12", "--from-option=queue=1.50", "--to-option=schema=2024"
    output = await copy(old, new, *options)
    assert await paused_in(old, namespace="12") == ["1.50", "default"]
    await run_printed(output, "resume", old)
    assert await paused_in(old, namespace="12") == []
    assert "order/1" in await cli("show", "order/1", "--store", new, "--option=schema=2024")


@pytest.mark.skipif(sys.platform == "win32", reason="needs bash")
async def test_the_undo_spells_out_control_characters(old, new):
    queue = "é\x1b[31m\r\n's"
    await fill(old, queue=queue)
    output = await copy(old, new)
    *_, line = (one for one in output.splitlines() if "durable queue resume" in one)
    assert line.isprintable()
    script = f'durable() {{ printf %s "$3"; }}; {line}'
    typed = await asyncio.to_thread(subprocess.check_output, ["bash", "-c", script])
    assert typed.decode() == queue


@from_postgres
async def test_the_undo_explains_its_placeholder(old, new):
    await fill(old)
    output = await copy(f"{old}?sslpassword=secret", new)
    assert "FROM_URL stands for the source's URL" in output
    assert "secret" not in output
