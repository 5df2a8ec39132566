"""Values that the server does not take. [RUN-SIZE]"""

import asyncio
import re
from datetime import timedelta

import pytest

import durable_redis
from durable_core import StepFailed, TooLarge
from durable_core.contract import Finished, Start
from durable_flow.runtime import Run, result, serve, start
from durable_redis import LuaEffect

HOUR = timedelta(hours=1)
LIMIT = 2 * 1024 * 1024
LARGE = "x" * 3_000_000


@pytest.fixture(params=["with CONFIG", "without CONFIG"])
def url(request, own_redis):
    rights = ["-config"] if request.param == "without CONFIG" else []
    own_redis.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", *rights)
    return own_redis.url.replace("//", "//app:secret@")


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["proto-max-bulk-len", "client-query-buffer-limit"])
async def test_every_write_is_refused_by_name(own_redis, url, setting):
    """Also after the setting was lowered; and it is taken once the setting is raised."""
    async with durable_redis.open(url) as durable:
        await start(durable, "w", LARGE)
        (turn,) = await durable.begin(HOUR, HOUR)
        own_redis.call("CONFIG", "SET", setting, LIMIT)
        records, holder = durable.checkpointer, turn.holder
        writes = [
            ("step", lambda: records.record(holder, "step", LARGE)),
            ("effect", lambda: records.transact(holder, "effect", LuaEffect("", [], [LARGE]))),
            ("told", lambda: records.publish(holder, "told", ["small", LARGE])),
            ("answer", lambda: durable.arrive("w", "answer", LARGE)),
            ("inbox:", lambda: durable.deliver("w", LARGE)),
            ("input", lambda: durable.restart(turn, LARGE)),
            ("outcome:", lambda: durable.finish(turn, LARGE)),
        ]
        for key, write in writes:
            with pytest.raises(TooLarge, match=setting) as refused:
                await write()
            assert (refused.value.workflow, refused.value.key) == ("w", key)
            size, limit = re.findall(r"\d[\d,]+", refused.value.reason)
            assert size.startswith("3,000,00")
            assert 0.95 * LIMIT < int(limit.replace(",", "")) <= LIMIT
        assert list(await records.load("w")) == ["input"]
        await records.record(holder, "fits", "x" * 2_000_000)
        own_redis.call("CONFIG", "SET", setting, 2 * LIMIT)
        assert (await records.record(holder, "step", LARGE)).first


async def test_no_start_of_a_call_is_made_if_one_is_too_large(own_redis):
    """[STA-ATOMIC]"""
    own_redis.call("CONFIG", "SET", "proto-max-bulk-len", LIMIT)
    async with durable_redis.open(own_redis.url) as durable:
        with pytest.raises(TooLarge, match="'input' of workflow 'large'"):
            await durable.start_many([Start("small"), Start("large", LARGE)])
        assert await durable.workflows() == []


@pytest.mark.slow
async def test_a_step_whose_result_is_refused_runs_once(own_redis, url):
    """[RUN-SIZE-STEP]"""
    own_redis.call("CONFIG", "SET", "proto-max-bulk-len", LIMIT)
    calls = []

    async def export() -> str:
        calls.append(1)
        return LARGE

    async def report(run: Run) -> str:
        try:
            return await run.step("export", export)
        except StepFailed as failed:
            await run.sleep("replay", timedelta(milliseconds=1))
            return str(failed)

    async with serve(url, report) as store, asyncio.timeout(30):
        await start(store, "report/1")
        ended = await result(store, "report/1", wait=HOUR)
    assert isinstance(ended, Finished)
    assert "proto-max-bulk-len" in ended.value
    assert calls == [1]
