"""A loop in which 0.5 has repeated a wait stays on its path. [RUN-AWAIT-REPEATED]"""

import ast
import asyncio
import sys
from datetime import timedelta
from subprocess import PIPE

import pytest

import durable_core
from conformance.compatibility import repeated_waits
from conformance.compatibility.releases import RELEASES, ROOT
from durable_core import Finished
from durable_flow.runtime import Worker, result, signal, start

W = "dunning/1"
WORKFLOWS = {"dunning": repeated_waits.dunning}
RELEASE = RELEASES["3ea11f41"]

pytestmark = pytest.mark.slow


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/dunning.db"


@pytest.fixture
async def durable(url):
    async with durable_core.open(url) as opened:
        yield opened


@pytest.fixture
def old_worker(checkout, url):
    async def run(*fatal_steps):
        command = [sys.executable, "-m", repeated_waits.__name__, url, *fatal_steps]
        old = await asyncio.create_subprocess_exec(
            *command, cwd=ROOT, env=checkout(RELEASE).environment(), stdout=PIPE
        )
        return ast.literal_eval((await old.communicate())[0].decode())

    return run


async def finish(durable):
    """Returns the result under this code, and the steps that it has begun."""
    repeated_waits.begun.clear()
    await signal(durable, W, "close", True)
    async with Worker(durable).running(WORKFLOWS):
        return await result(durable, W, wait=timedelta(minutes=2)), repeated_waits.begun


@pytest.mark.parametrize("fatal_steps", [[], ["suspend"]], ids=["suspended", "killed"])
async def test_a_customer_whom_0_5_suspends_is_not_activated(durable, old_worker, fatal_steps):
    await start(durable, W, None)
    assert await old_worker(*fatal_steps) == ["charge 0", "charge 1", "charge 2", "suspend"]
    await signal(durable, W, "card", True)
    assert await finish(durable) == (Finished("suspend"), fatal_steps)


async def test_a_loop_that_0_5_has_begun_waits_from_now_on(durable, old_worker):
    await start(durable, W, 1)
    assert await old_worker() == ["charge 0", "charge 1", "mail"]
    for key in ("card", "go"):
        await signal(durable, W, key, True)
    repeated_waits.begun.clear()
    await Worker(durable).settle(WORKFLOWS)
    assert repeated_waits.begun == ["charge 2", "activate"]
    assert await finish(durable) == (Finished("activate"), [])
