"""Each kind of fault that the explorer has found is absent on a real store.

These need a killed process, the log or the CLI. The others are stories, in `failed_families.py`.
"""

import asyncio
import signal
import subprocess
import sys
from contextlib import AsyncExitStack
from datetime import timedelta
from pathlib import Path

import pytest

from conformance.scenarios.operators import doomed_worker, phrases
from conformance.scenarios.operators.desk import Reply, run_command
from conformance.scenarios.operators.doomed_worker import parent, refunding_child
from conformance.scenarios.rotation import on_store
from conformance.scenarios.stories.library.shared import ONCE, arrange_failure, order, shipment
from conformance.scenarios.stories.real_stage import PATIENCE, RealStage
from conformance.scenarios.stories.stage import CANCELLED, FAILED
from conformance.scenarios.stories.world import do, world
from durable_core import Cancelled, Failed, StepFailed
from durable_flow import workflow
from durable_flow.runtime import Run, Worker

pytestmark = [
    pytest.mark.slow,
    on_store("postgres"),
]


@pytest.fixture
async def stage(shared_place):
    async with AsyncExitStack() as exits:
        stage = RealStage(shared_place, exits)
        async with stage.running():
            yield stage


@pytest.fixture
def cli(shared_place):
    async def run(line: str) -> Reply:
        return await asyncio.to_thread(run_command, shared_place.open(), line)

    return run


async def arrange_failed_cleanup(stage, cli, declared) -> None:
    await stage.deploy(declared, retry=ONCE)
    await declared.start(stage.store, 1)
    await stage.suspends(declared.id(1))
    await cli(f"cancel {declared.id(1)}")
    await stage.ends(declared.id(1), FAILED)
    await stage.all_end()


async def test_a_crash_revives_no_child_that_has_refunded(shared_place):
    place = shared_place.leased(timedelta(seconds=3))
    command = [sys.executable, "-m", doomed_worker.__name__, place.words]
    root = Path(__file__).parents[3]
    async with place.open() as store:
        doomed = await asyncio.to_thread(subprocess.run, command, cwd=root, timeout=PATIENCE)
        assert doomed.returncode == -signal.SIGKILL
        assert "refund" in await store.checkpointer.load("refunding_child/1")
        world.reset()
        async with Worker(store).running([parent, refunding_child]):
            ended = await parent.result(store, 1, wait=timedelta(seconds=PATIENCE))
    assert isinstance(ended, Failed)
    assert world.done == []


async def test_show_warns_that_a_retry_would_ship_what_a_child_has_refunded(stage, cli):
    await stage.deploy(parent, refunding_child)
    await arrange_failure(stage, parent, at="ship")
    for member in "parent/1", "refunding_child/1":
        assert phrases.DOES_NOT_UNDO.search((await cli(f"show {member}")).text)


async def test_a_safe_bulk_retry_ships_nothing_that_a_parent_has_refunded(stage, cli):
    @workflow
    async def refunding_parent(run: Run) -> None:
        try:
            await run.child("deliver", shipment, 1, False)
        except StepFailed:
            await run.step("refund", do, "refund")
            raise

    await stage.deploy(refunding_parent)
    await arrange_failure(stage, refunding_parent, at="ship")
    assert phrases.DOES_NOT_UNDO.search((await cli("retry --all --dry-run")).text)
    await cli("retry --all")
    await stage.all_end()
    assert world.done == ["ship", "refund"]


async def test_show_advises_no_retry_that_would_not_reach_the_child_of_a_cleanup(stage, cli):
    @workflow
    async def exchange(run: Run) -> None:
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await run.child("send back", shipment, 1, False)
            raise
        finally:
            await run.step("unlock", do, "unlock")

    world.outage("ship")
    await arrange_failed_cleanup(stage, cli, exchange)
    shown = (await cli("show exchange/1")).text
    assert "a plain retry cannot cure" in shown
    assert "To retry it" not in shown
    give_up = "cancel exchange/1 --give-up 'send back'"
    assert give_up in shown
    await cli(give_up)
    await stage.ends("exchange/1", CANCELLED)


async def test_the_log_does_not_deny_the_cleanup_of_a_refunded_order(stage, cli, caplog):
    await stage.deploy(refunding_child)
    await arrange_failure(stage, refunding_child, at="ship")
    await cli("cancel refunding_child/1")
    await stage.ends("refunding_child/1", CANCELLED)
    await stage.until(lambda: "ends as cancelled" in caplog.text, "the end is not logged")
    assert world.done == ["refund"]
    assert not phrases.NO_CLEANUP.search(caplog.text)


async def test_the_log_does_not_offer_to_give_up_the_cancelled_wait(stage, cli, caplog):
    @workflow
    async def mistaken(run: Run) -> None:
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await run.step("refund", do, "refund " + 1)
            raise

    await arrange_failed_cleanup(stage, cli, mistaken)
    await stage.until(lambda: "TypeError" in caplog.text, "the mistake is not logged")
    assert "--give-up" not in caplog.text


async def test_show_says_that_no_retry_helps_once_the_failed_child_is_cancelled(stage, cli):
    await arrange_failure(stage, order, False, at="ship")
    assert not phrases.RETRY_IS_FUTILE.search((await cli("show order/1")).text)
    await cli("cancel shipment/1")
    await stage.ends("shipment/1", CANCELLED)
    await stage.all_end()
    assert phrases.RETRY_IS_FUTILE.search((await cli("show order/1")).text)
