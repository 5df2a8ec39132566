"""Advised recoveries work in real time, with workers on SQLite, Postgres or Redis."""

import pytest

from conformance.scenarios.rotation import on_store, on_stores_in_turn
from conformance.scenarios.stories.library import STORIES
from conformance.scenarios.stories.real_stage import perform_on
from conformance.scenarios.stories.stage import FAILED, Stage
from conformance.scenarios.stories.story import Story
from durable_flow import workflow
from durable_flow.runtime import Run, revive
from durable_redis import LuaEffect

pytestmark = pytest.mark.slow

# These lean on the store. `try_recoveries.py` has all of them.
RECOVERIES = [
    "fix_the_codec_and_revive_the_child",
    "raise_a_size_limit_and_revive",
    "resume_a_paused_queue",
    "cancel_then_delete_and_start_again",
    "revived_job_fails_again",
    "raise_the_limit",
    "fork_failed_workflow",
    "supply_unknown_outcome",
    "revive_child_then_parent",
    "pause_and_resume_schedule",
    "retry_the_failed_child_of_a_saga",
    "result_of_revived_workflow",
]


@pytest.mark.parametrize(
    ("shared_place", "name"), on_stores_in_turn(*RECOVERIES), indirect=["shared_place"]
)
async def test_a_recovery_works_on_real_workers(name, shared_place):
    await perform_on(shared_place, STORIES[name])


async def mend_a_torn_effect(stage: Stage):
    counter = stage.store.hash_key("stock/1")

    @workflow
    async def stock(run: Run) -> bool:
        script = "redis.call('INCR', KEYS[1]) error('after the first write')"
        return await run.transact("reserve", LuaEffect(script, [counter], []), bool)

    await stage.deploy(stock)
    await stock.start(stage.store, 1)
    await stage.ends("stock/1", FAILED)
    await stage.store.checkpointer.mend("stock/1", "reserve", True)
    await revive(stage.store, "stock/1")
    await stage.ends("stock/1", True)


@on_store("redis")
async def test_the_recovery_that_only_redis_needs(shared_place):
    await perform_on(shared_place, Story(mend_a_torn_effect, setups=()))
