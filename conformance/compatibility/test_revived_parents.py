"""A revived parent resumes beside a worker of 0.7, and other families pay nothing for that."""

import asyncio
import json
import subprocess
import sys
from collections import Counter
from contextlib import asynccontextmanager

import pytest

from conformance.compatibility import dumps
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import LAST, RELEASES, ROOT
from durable_core import Finished, revive, start

RELEASE = RELEASES["2129ce7d"]
CASES = [
    case_in_turn(RELEASE, f"revived-{store}", store) for store in ("sqlite", "postgres", "redis")
]


@asynccontextmanager
async def worker(layout, url, queue, environment):
    """Yields a function that lets the worker go on, and returns where it has stopped."""
    command = [sys.executable, "-m", "conformance.compatibility.family_worker", layout, url, queue]
    process = await asyncio.create_subprocess_exec(
        *command, cwd=ROOT, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )

    async def work():
        process.stdin.write(b"\n")
        return (await process.stdout.readline()).decode().strip()

    try:
        yield work
    finally:
        process.stdin.close()
        await process.communicate()


@pytest.mark.parametrize("old_queue", ["orders", "shipments"])
@pytest.mark.parametrize(("release", "layout"), CASES)
async def test_a_parent_resumes_if_either_worker_is_current(release, layout, old_queue, checkout):
    environments = {old_queue: checkout(release).environment()}
    with dumps.empty(layout) as url:
        async with (
            LAYOUTS[layout].open(url, queue="orders") as store,
            worker(layout, url, "orders", environments.get("orders")) as parent,
            worker(layout, url, "shipments", environments.get("shipments")) as child,
            asyncio.timeout(100),
        ):
            await start(store, "order/1")
            for work in parent, child, parent:
                assert await work() == "idle"
            assert await revive(store, "order/1")
            stops = [await work() for work in (parent, child, parent, child)]
            assert stops == ["idle", "reported", "idle", "idle"]
            while (ended := await store.result("order/1")) is None:
                assert await parent() == "idle"
                await asyncio.sleep(0.1)
            assert ended == Finished("shipped")


def store_calls(environment):
    command = [sys.executable, "-m", "conformance.compatibility.family_calls"]
    return Counter(
        json.loads(subprocess.check_output(command, cwd=ROOT, env=environment, timeout=100))
    )


@pytest.mark.parametrize("release", [case_in_turn(one, "family-calls") for one in (RELEASE, LAST)])
def test_a_family_that_nobody_revives_calls_the_store_no_more_often(release, checkout):
    current, released = store_calls(None), store_calls(checkout(release).environment())
    assert len(current) == 10
    assert current <= released
