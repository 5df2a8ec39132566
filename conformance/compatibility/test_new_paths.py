"""A worker of version 0.2 begins nothing in a history that it would replay along another path."""

import asyncio
import sys
from datetime import timedelta
from subprocess import PIPE

import pytest

import durable_core
from conformance.compatibility import new_paths
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_core import Finished, Worker

CASES = [
    case_in_turn(release, path, path)
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.2.")
    for path in new_paths.PATHS
]


@pytest.mark.parametrize(("release", "path"), CASES)
async def test_an_old_worker_begins_nothing_and_a_current_one_goes_on(
    release, path, checkout, tmp_path
):
    url = f"sqlite:///{tmp_path}/orders.db"
    async with durable_core.open(url) as durable:
        await durable_core.start(durable, "order/1", path)
        if path == "refused":
            with pytest.raises(TimeoutError):
                await durable_core.ask(
                    durable, "order/1", "seven", returns=int, timeout=timedelta(milliseconds=1)
                )
            await durable_core.send(durable, "order/1", 7)
        await Worker(durable).settle(new_paths.order)
        await durable_core.answer(durable, "order/1", "go", True)

        command = [sys.executable, "-m", new_paths.__name__, url]
        old = await asyncio.create_subprocess_exec(
            *command, cwd=ROOT, env=checkout(release).environment(), stdout=PIPE
        )
        assert (await old.communicate())[0] == b"[]\n"
        assert (await durable.failure("order/1")).reason.startswith("NotParsed: 'life:order:")

        new_paths.begun.clear()
        async with Worker(durable).running(new_paths.order):
            ended = await durable_core.result(durable, "order/1", wait=timedelta(minutes=2))
        assert (ended, new_paths.begun) == (Finished(None), ["ship", "release"])
