"""`doctor` and `show` find the parents that 0.7 has left stuck, and `wake` frees them."""

import asyncio
import sys

import pytest
from click.testing import CliRunner

import durable_core
import durable_flow.runtime
from conformance.compatibility import dumps
from conformance.compatibility.late_ends import FUNCTIONS, STUCK
from conformance.compatibility.releases import RELEASES, ROOT
from durable_console._cli import main
from durable_flow.runtime import Worker

RELEASE = RELEASES["2129ce7d"]


async def cli(url, *words):
    return await asyncio.to_thread(CliRunner().invoke, main, [*words, "--store", url])


@pytest.mark.slow
@pytest.mark.parametrize("store", ["sqlite", "postgres", "redis"])
async def test_they_are_named_until_they_are_woken(store, checkout):
    with dumps.empty(store) as url:
        command = ["-m", "conformance.compatibility.late_ends", url]
        old = await asyncio.create_subprocess_exec(
            sys.executable, *command, cwd=ROOT, env=checkout(RELEASE).environment()
        )
        assert await old.wait() == 0
        async with durable_core.open(url):
            pass  # the application migrates the store, which the CLI does not
        async with asyncio.timeout(60):  # a child that has only just ended does not count
            while "note  4 parents wait" not in (said := (await cli(url, "doctor")).output):  # noqa: ASYNC110
                await asyncio.sleep(0.5)
        assert "healthy" not in said
        assert "stuck" not in (await cli(url, "show", "order/healthy")).output

        for key in STUCK:
            assert f"`durable wake order/{key}`" in (await cli(url, "show", f"order/{key}")).output
            assert (await cli(url, "wake", f"order/{key}")).exit_code == 0
        async with durable_core.open(url) as durable:
            await Worker(durable).settle(FUNCTIONS)
            states = [
                (await durable_flow.runtime.status(durable, f"order/{key}")).state for key in STUCK
            ]
        assert states == ["failed", "failed", "finished", "finished"]
        assert "parent" not in (await cli(url, "doctor")).output
