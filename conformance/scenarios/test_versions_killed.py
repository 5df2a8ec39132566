"""Version 2 is rolled out, back and out again on Postgres, and each deploy kills the workers."""

import asyncio
import subprocess
import sys
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from durable_conformance.servers.fixtures import postgres_database, shared_postgres  # noqa: F401
from durable_core import Finished
from durable_flow.runtime import open, result, signal, start, status

pytestmark = pytest.mark.slow

# Each step notes its run and its version. While there is a file `hang`, a step of a run whose key
# begins with `hung` does not return. The versions share the names of their steps, so no other rule
# of a replay would notice the wrong one.
VERSION = """
import asyncio
from pathlib import Path
from durable_flow import Run, workflow

async def do(id: str, step: str) -> int:
    with open("effects", "a") as effects:
        effects.write(f"{{id}},{{step}},{version}\\n")
    while id.startswith("order/hung") and step in id and Path("hang").exists():
        await asyncio.sleep(0.05)
    return {version}

@workflow(name="order", version={version})
async def order(run: Run) -> list[int]:
    charged = await run.step("charge", do, run.workflow, "charge")
    steps = [run.step(one, do, run.workflow, one) for one in ("box", "label")]
    packed = await asyncio.gather(*steps)
    await run.awaiting("go", bool)
    return [charged, *packed, await run.step("ship", do, run.workflow, "ship")]
"""


@contextmanager
def deployed(folder: Path, url: str, *modules: str):
    command = [sys.executable, "-m", "durable_flow.worker", *modules]
    with ExitStack() as stack:
        for _ in range(2):
            options = ["--store", url, "--option", "lease=3s"]
            worker = stack.enter_context(subprocess.Popen([*command, *options], cwd=folder))
            stack.callback(worker.kill)
        yield


async def until(is_so: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(90):
        while not await is_so():  # noqa: ASYNC110
            await asyncio.sleep(0.1)


@pytest.fixture
def effects(tmp_path):
    """Writes the application, and returns the file in which its steps note what they do."""
    for version in 1, 2:
        (tmp_path / f"v{version}.py").write_text(VERSION.format(version=version))
    for name in "effects", "hang":
        (tmp_path / name).touch()
    return tmp_path / "effects"


async def test_each_run_ends_by_its_own_code(postgres_database, tmp_path, effects):  # noqa: F811
    """RUN-VERSION, RUN-VERSION-TRIED, RUN-WORK-VERSION"""
    expected: dict[str, int] = {}

    async with open(postgres_database) as store:

        async def begin(deploy: str, version: int) -> None:
            """Leaves runs that wait, one in its first step, and one in a parallel step."""
            waiting = [f"order/{deploy} {number}" for number in range(3)]
            hung = {f"order/hung {deploy} {step}": step for step in ("charge", "box")}
            for workflow in *waiting, *hung:
                expected[workflow] = version
                await start(store, workflow)

            async def have_begun() -> bool:
                states = {(await status(store, one)).state for one in waiting}
                noted = effects.read_text()
                return states == {"waiting"} and all(f"{a},{b}," in noted for a, b in hung.items())

            await until(have_begun)

        async def ends(workflow: str) -> None:
            ended = await result(store, workflow, list, wait=timedelta(seconds=90))
            assert ended == Finished([expected[workflow]] * 4), workflow

        async def is_left() -> bool:
            return "of version 2" in ((await status(store, "order/out 0")).reason or "")

        with deployed(tmp_path, postgres_database, "v1"):
            await begin("before", 1)
        with deployed(tmp_path, postgres_database, "v1", "v2"):
            await begin("out", 2)
            await signal(store, "order/before 0", "go", True)
            await ends("order/before 0")
        with deployed(tmp_path, postgres_database, "v1"):
            await begin("back", 1)
            for workflow in "order/out 0", "order/before 1":
                await signal(store, workflow, "go", True)
            await ends("order/before 1")
            await until(is_left)
        with deployed(tmp_path, postgres_database, "v1", "v2"):
            await begin("again", 2)
            await ends("order/out 0")
        (tmp_path / "hang").unlink()
        with deployed(tmp_path, postgres_database, "v2", "v1"):
            for workflow in expected:
                if await result(store, workflow, list) is None:
                    await signal(store, workflow, "go", True)
            for workflow in expected:
                await ends(workflow)

    ran = {(line.split(",")[0], int(line[-1])) for line in effects.read_text().splitlines()}
    assert ran == set(expected.items())
