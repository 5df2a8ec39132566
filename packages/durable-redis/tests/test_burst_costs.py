"""After a burst, the next call does not clean up all that the burst has left."""

import asyncio
from datetime import timedelta

import pytest

from durable_core.contract import Start
from durable_core.keys import inbox_key
from durable_redis import _limit_cleaner

NOW, HOUR = timedelta(0), timedelta(hours=1)
MANY = 5_000
FILL = "for number = 1, ARGV[1] do redis.call('ZADD', KEYS[1], number, 'old ' .. number) end"

pytestmark = pytest.mark.usefixtures("own_redis")


def add_expired(server, key):
    server.call("EVAL", FILL, 1, key, MANY)


def count_expired(server, key):
    return server.call("ZCOUNT", key, 1, MANY)


def has_lost_a_page(server, key):
    return 0.8 * MANY < count_expired(server, key) < MANY - 1


async def test_a_failure_removes_a_page_of_past_retries(own_redis, durable):
    retries = durable._layout.of("w")[13]
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    add_expired(own_redis, retries)
    await durable.fail(turn, "why", HOUR)
    assert has_lost_a_page(own_redis, retries)
    assert (await durable.counts())["retrying"] == 1


async def test_a_step_removes_a_page_of_expired_slots_and_counts_none(own_redis, durable, holder):
    """PLC-MOST"""
    places, _, lasting, _ = durable._layout.of_places("quota")
    add_expired(own_redis, places)
    add_expired(own_redis, lasting)
    enter = durable.checkpointer.enter

    assert await enter(holder, "quota", "first", most=1, keep=HOUR) is None
    assert has_lost_a_page(own_redis, places)
    assert has_lost_a_page(own_redis, lasting)
    assert await enter(holder, "quota", "second", most=1, keep=HOUR) is not None


async def test_an_expired_slot_that_is_still_stored_is_taken_anew(own_redis, durable, holder):
    """PLC-REPEAT"""
    places = durable._layout.of_places("quota")[0]
    enter = durable.checkpointer.enter
    await enter(holder, "quota", "step", most=1, keep=HOUR)
    (slot,) = own_redis.call("ZRANGE", places, 0, -1)
    own_redis.call("ZADD", places, MANY + 1, slot)
    add_expired(own_redis, places)

    assert await enter(holder, "quota", "step", most=1, keep=HOUR) is None
    assert await enter(holder, "quota", "other", most=1, keep=HOUR) is not None


async def test_expired_names_and_slots_go_in_pages_until_none_is_left(own_redis, durable, holder):
    places, names, *_ = durable._layout.of_places("quota")
    add_expired(own_redis, names)
    add_expired(own_redis, places)
    await durable.checkpointer.enter(holder, "quota", "running", most=1)
    assert has_lost_a_page(own_redis, names)
    assert has_lost_a_page(own_redis, places)

    await _limit_cleaner.LimitCleaner(durable._server, durable._layout)._clean_up(0)

    assert [count_expired(own_redis, key) for key in (names, places)] == [0, 0]
    assert own_redis.call("ZRANGE", places, 0, -1) == [b"w\0running"]


async def test_a_publication_removes_a_page_of_past_calls(own_redis, durable, holder):
    await durable.checkpointer.publish(holder, "step", [1])
    (calls,) = own_redis.call("KEYS", "*:p:w")
    add_expired(own_redis, calls)
    await durable.checkpointer.publish(holder, "step", [2])
    assert has_lost_a_page(own_redis, calls)


async def test_failures_are_counted_by_minute_without_a_look_at_each(own_redis, durable):
    """CAT-ENDED"""
    await durable.start_many([Start(f"w/{number}") for number in range(30)])
    turns = await durable.begin(NOW, HOUR, limit=30)
    for turn in turns:
        await durable.fail(turn, "why", None)
    await durable.checkpointer.supply("w/0", "outcome:", 1)
    own_redis.call("CONFIG", "RESETSTAT")

    minutes = await durable.ended(turns[0].holder.at - HOUR)

    assert sum(one.failed for one in minutes) == len(turns) - 1
    assert sum(one.finished for one in minutes) == 1
    stats = own_redis.info("commandstats").get("cmdstat_zscore", "calls=0")
    assert int(stats.split(",")[0].removeprefix("calls=")) < 5


async def test_a_workflow_that_fails_after_its_outcome_counts_as_finished(durable):
    """CAT-ENDED CAT-COUNTS"""
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    await durable.checkpointer.supply("w", "outcome:", 1)
    await durable.fail(turn, "why", None)

    minutes = await durable.ended(turn.holder.at - HOUR)

    assert sum(one.failed for one in minutes) == (await durable.counts())["failed"] == 0


@pytest.mark.parametrize("is_supplied", [False, True])
async def test_a_failed_workflow_with_an_outcome_counts_as_finished_after_a_release(
    durable, is_supplied
):
    """CAT-ENDED CAT-COUNTS"""
    checkpointer = durable.checkpointer
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    await durable.fail(turn, "why", None)
    holder = await checkpointer.claim("w", HOUR, HOUR)
    if is_supplied:
        await checkpointer.supply("w", "outcome:", 1)
    else:
        await checkpointer.record(holder, "outcome:", 1)
    await checkpointer.release(holder)

    minutes = await durable.ended(turn.holder.at - HOUR)

    assert sum(one.failed for one in minutes) == (await durable.counts())["failed"] == 0


async def test_a_restart_moves_waiting_messages_in_few_commands(own_redis, durable, holder):
    """DUR-RESTART"""
    checkpointer = durable.checkpointer
    entries = await asyncio.gather(*(checkpointer.append("w", number) for number in range(1_200)))
    waiting = sorted(entries, key=lambda entry: entry.key)[600:]
    own_redis.call("CONFIG", "RESETSTAT")

    await checkpointer.restart(holder, 1, after=inbox_key(600))

    stats = own_redis.info("commandstats").values()
    assert sum(int(one.split(",")[0].removeprefix("calls=")) for one in stats) < 100
    expected = {entry.key: entry.value for entry in waiting}
    assert list(await checkpointer.load("w")) == [*expected, "input", "life:"]
    assert await checkpointer.excerpt("w", [entry.key for entry in entries]) == expected
