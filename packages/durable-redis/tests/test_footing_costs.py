"""What the check for lost writes costs the server, in commands and in fields."""

import asyncio
from collections import Counter
from contextlib import contextmanager
from datetime import timedelta

import pytest

from durable_flow.runtime import Run, Worker
from durable_redis import LuaEffect

HOUR = timedelta(hours=1)
LARGE = "x" * 200_000

pytestmark = pytest.mark.usefixtures("own_redis")


@contextmanager
def commands_of(server):
    """Counts the commands of a block by name, also those inside scripts."""
    counts = Counter()
    server.call("CONFIG", "RESETSTAT")
    yield counts
    for name, stats in server.info("commandstats").items():
        counts[name.removeprefix("cmdstat_")] = int(stats.split(",")[0].removeprefix("calls="))


def time_fields(server):
    fields = [field for key in server.call("KEYS", "*:r:w") for field in server.call("HKEYS", key)]
    return [field.removeprefix(b"\0st").decode() for field in fields if field.startswith(b"\0st")]


async def test_a_step_takes_one_request_and_reads_no_record(own_redis, durable):
    counted = []

    async def workflow(run: Run):
        await run.step("loads the script", asyncio.sleep, 0, 0, returns=int)
        with commands_of(own_redis) as commands:
            for number in range(50):
                await run.step(f"step {number}", asyncio.sleep, 0, number, returns=int)
        counted.append(commands)

    await durable.arrive("w", "input", 1)
    await Worker(durable, limit=1).settle(workflow)

    (commands,) = counted
    assert commands["evalsha"] + commands["eval"] == commands["rpush"] == 50
    assert commands["lindex"] + commands["lrange"] == 0


async def write(checkpointer, holder):
    await checkpointer.record(holder, "report", LARGE)


async def transact(checkpointer, holder):
    await checkpointer.transact(holder, "report", LuaEffect("return ARGV[1]", [], [f'"{LARGE}"']))


async def load(checkpointer, holder):
    await checkpointer.append("w", LARGE)
    await checkpointer.load("w")


async def find(checkpointer, holder):
    await checkpointer.supply("w", "report", LARGE)
    await checkpointer.record(holder, "report", "too late")


async def fan_out(checkpointer, holder):
    await asyncio.gather(*(checkpointer.record(holder, f"{one}", LARGE) for one in range(8)))


@pytest.mark.parametrize("see", [write, transact, load, find, fan_out])
async def test_a_check_does_not_read_a_large_record(own_redis, durable, holder, see):
    checkpointer = durable.checkpointer
    await see(checkpointer, holder)
    await checkpointer.supply("w", "the last record", 1)

    with commands_of(own_redis) as commands:
        assert await checkpointer.renew(holder, HOUR)
        await checkpointer.record(holder, "next", 1)

    assert commands["lindex"] + commands["lrange"] == 0


async def test_a_step_after_a_fan_out_costs_as_much_as_one_before(own_redis, durable, holder):
    record = durable.checkpointer.record
    await record(holder, "first", 1)
    with commands_of(own_redis) as before:
        await record(holder, "before", 1)
    await asyncio.gather(*(record(holder, f"{one}", 1) for one in range(50)))
    await record(holder, "join", 1)

    with commands_of(own_redis) as after:
        await record(holder, "after", 1)

    assert after["hmget"] == before["hmget"]


@pytest.mark.parametrize(
    "remove",
    [
        pytest.param(lambda store, holder: store.checkpointer.restart(holder, 2), id="restart"),
        pytest.param(lambda store, holder: store.delete("w"), id="delete"),
    ],
)
async def test_only_a_large_record_has_a_field_which_goes_with_it(
    own_redis, durable, holder, remove
):
    await durable.checkpointer.record(holder, "small", "x" * 4_000)
    await durable.checkpointer.record(holder, "large", LARGE)
    assert time_fields(own_redis) == ["large"]

    await remove(durable, holder)

    assert time_fields(own_redis) == []
