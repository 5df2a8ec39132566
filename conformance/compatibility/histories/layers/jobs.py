"""Jobs: retries, snoozes, `on_failure`, limits and waiting keys."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from unittest import mock

from conformance.compatibility.histories.outside import (
    do,
    do_blocking,
    do_slowly,
)
from conformance.compatibility.histories.script import (
    TWICE,
    Move,
    Script,
    started,
)
from conformance.compatibility.histories.stage import Stage
from durable_conformance.memory import MemoryDurable
from durable_flow import (
    BlockingClient,
    JobFailed,
    Limit,
    Run,
    Snooze,
    current_job,
    workflow,
)

web = BlockingClient("memory://")  # `enqueue` opens it on the store of the stage


async def ask_for_review(failed: JobFailed, user: str) -> None:
    await do("review a cancellation" if failed.cancelled else "review")


@web.job(name="verify", retry=TWICE, on_failure=ask_for_review)
async def verify(user: str) -> str:
    return await do(f"verify {user}", current_job().id)


@web.job(name="welcome")
def welcome(user: str) -> str:
    return do_blocking(f"welcome {user}")


@web.job(name="publish", retry=TWICE)
async def publish(user: str) -> str:
    try:
        return await do("publish")
    except ConnectionError:
        raise Snooze(timedelta(seconds=15), give_up_after=timedelta(seconds=55)) from None


@web.job(name="export", retry=TWICE, limit=Limit("exports", at_once=1))
async def export(user: str) -> str:
    return await do_slowly(f"export {user}", 8)


@workflow(retry=TWICE)
async def onboarding(run: Run) -> list[str]:
    as_step = await run.step("welcome", welcome, "ada")
    return [as_step, await run.child("verify", verify.workflow, "ada", {"user": "ada"})]


def enqueue(declared, user: str, at: float = 0, **options) -> Move:
    """Calls `delay` as a web process would. No time passes meanwhile."""

    def delay(stage: Stage) -> None:
        with mock.patch("durable_core.open", return_value=MemoryDurable(memory=stage.memory)), web:
            declared.options(**options).delay(user)

    async def act(stage: Stage) -> None:
        with ThreadPoolExecutor(1) as thread:
            await asyncio.get_running_loop().run_in_executor(thread, delay, stage)

    return Move(act, at)


def enqueued(declared, **options) -> Script:
    name, first = declared.workflow_name, enqueue(declared, "ada", key=1, **options)
    return Script(" with ".join([name, *options]), [declared.workflow], f"{name}/1", (first,))


def debounced(*times: float) -> Script:
    wait = timedelta(seconds=10)
    moves = tuple(enqueue(export, "ada", at, waiting_key="ada", delay=wait) for at in times)
    return Script(f"export with a waiting key at {times}", [export.workflow], "", moves)


SCRIPTS = [
    enqueued(verify),
    enqueued(verify).flaky("verify ada"),
    enqueued(verify).down("verify ada").flaky("review"),
    enqueued(verify).down("verify ada").retried(),
    enqueued(verify).down("verify ada").cancelled("verify ada"),
    enqueued(verify).killed("verify ada"),
    enqueued(verify, delay=timedelta(seconds=20)).cancelled(10),
    enqueued(welcome),
    enqueued(welcome).down("welcome ada").retried(),
    enqueued(publish).flaky("publish"),
    enqueued(publish).down("publish").lasting(80),
    enqueued(publish).down("publish").cancelled(10),
    enqueued(export).with_moves("a rival", enqueue(export, "bob", 4, key=2)),
    debounced(0, 5),
    debounced(0, 15),
    debounced(0, 15).flaky("export ada"),
    started(onboarding, verify.workflow),
    started(onboarding, verify.workflow).down("verify ada").retried(),
]
