"""The worker command with an application that patches or breaks the event loop."""

import sys

import pytest
from supervised import supervised

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform == "win32", reason="process groups need POSIX"),
]

BREAKING = """
import asyncio, threading

is_hanging = threading.Event()

def hang_for_ever() -> None:
    is_hanging.set()
    threading.Event().wait()

async def stop_loop() -> None:
    await asyncio.to_thread(is_hanging.wait)
    asyncio.get_running_loop().stop()
    await asyncio.Event().wait()

async def hang(run):
    await run.step("hang", hang_for_ever)

async def crawl(run):
    await run.step("crawl", stop_loop)

ALL = {"hang": hang, "crawl": crawl}
"""
CLOSING = """
import asyncio, sys

async def exit() -> None:
    sys.exit(0)

async def close(how: str) -> None:
    if how == "exit":
        await asyncio.create_task(exit())
    for task in asyncio.all_tasks() - {asyncio.current_task()}:
        task.cancel()

async def crawl(run):
    await run.step("close", close, run.workflow.partition("/")[2])
"""
# As `nest_asyncio2`, it patches the loop's class at the first call of its own `asyncio.run`.
PATCHING = """
import asyncio

def run(main):
    loop = asyncio.get_event_loop()
    type(loop).was_patched_in_time = not loop.is_running()
    return loop.run_until_complete(main)

asyncio.run = run

async def ask(run):
    return asyncio.get_running_loop().was_patched_in_time
"""


def command(project, *arguments):
    line = [sys.executable, "-m", "durable_flow.worker", *arguments, "--store", project.url]
    return supervised(project.folder, line)


def test_a_stopped_loop_ends_the_process_as_a_crash_without_waiting_for_threads(project):
    (project.folder / "app.py").write_text(BREAKING)
    project.enqueue("hang", "a")
    project.enqueue("crawl", "a")
    with command(project, "app:ALL") as running:
        assert running.wait() == 1
    assert "the event loop was stopped or broken" in running.log
    assert project.client.status("crawl/a").state == "running"


@pytest.mark.parametrize(
    ("how", "said"),
    [
        ("cancel", "crawl/cancel: step 'close' has cancelled the worker's tasks"),
        ("exit", "the event loop was stopped or broken"),
    ],
)
def test_a_step_that_cancels_all_tasks_or_exits_in_one_is_a_crash(project, how, said):
    (project.folder / "app.py").write_text(CLOSING)
    project.enqueue("crawl", how)
    with command(project, "app:crawl") as running:
        assert running.wait() == 1
    assert said in running.log
    assert project.client.status(f"crawl/{how}").state == "running"


def test_a_library_that_has_replaced_asyncio_run_patches_the_loop_before_it_runs(project):
    (project.folder / "app.py").write_text(PATCHING)
    project.enqueue("ask", "a")
    with command(project, "app:ask", "--burst") as running:
        assert running.wait() == 0
    assert project.outcome("ask/a").value is True
