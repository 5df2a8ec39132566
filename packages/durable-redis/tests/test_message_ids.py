"""The senders' ids of a busy workflow: no call reads them all, and none is forgotten early."""

import asyncio
from datetime import timedelta

import pytest

import durable_redis
from durable_core.contract import Start
from durable_core.keys import ENTITY_TURN, inbox_key
from durable_redis.copying._source import Source

NOW, HOUR, DAY = timedelta(0), timedelta(hours=1), timedelta(days=1)
KEPT = 7 * DAY
MANY = 10_000
ADD_IDS = r"""
for number = tonumber(ARGV[1]), tonumber(ARGV[2]) do
  redis.call('HSET', KEYS[1], '\0so' .. number, number)
end
redis.call('HSET', KEYS[1], '\0n', ARGV[2], '\0g', ARGV[2])
"""
COUNT_IDS = r"""
local count = 0
for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
  count = count + (string.find(field, '^%zs[on]') and 1 or 0)
end
return count
"""

pytestmark = pytest.mark.usefixtures("own_redis")


class Busy:
    """A workflow whose past is written as every release stores it."""

    def __init__(self, store, server):
        self.store, self.server = store, server
        self.key = store._layout.of("w")[0]

    def add_ids(self, first, last):
        self.server.call("EVAL", ADD_IDS, 1, self.key, first, last)

    def count_ids(self):
        return self.server.call("EVAL", COUNT_IDS, 1, self.key)

    def age(self, by):
        checked, gone = self.server.call("HGET", self.key, "\0d").split()
        earlier = int(checked) - by // timedelta(microseconds=1)
        self.server.call("HSET", self.key, "\0d", f"{earlier} {gone.decode()}")
        if self.server.call("HEXISTS", self.key, "\0sw"):
            self.server.call("HINCRBY", self.key, "\0sw", -(by // timedelta(microseconds=1)))

    async def restart(self, messages=()):
        checkpointer = self.store.checkpointer
        sent = await asyncio.gather(*(checkpointer.append("w", 1, once=one) for one in messages))
        holder = await checkpointer.claim("w", HOUR, HOUR)
        await checkpointer.restart(holder, 1, after=max((one.key for one in sent), default=None))

    async def with_old_ids(self, count):
        self.add_ids(1, count)
        await self.restart()
        self.age(KEPT + HOUR)

    async def knows(self, number):
        entry = await self.store.checkpointer.append("w", 1, once=str(number))
        return entry.key == inbox_key(number)

    def calls(self, command):
        stats = self.server.info("commandstats").get(f"cmdstat_{command}", "calls=0")
        return int(stats.split(",")[0].removeprefix("calls="))


@pytest.fixture
def busy(durable, own_redis):
    return Busy(durable, own_redis)


async def test_a_restart_forgets_only_a_page_of_ids(busy):
    await busy.with_old_ids(MANY)
    await busy.restart()
    assert MANY * 0.8 < busy.count_ids() < MANY
    assert busy.calls("hgetall") == 0


async def test_a_new_run_forgets_only_a_page_of_ids(busy, durable):
    await busy.with_old_ids(MANY)
    await durable.checkpointer.supply("w", "outcome:", 1)
    await durable.deliver_or_start(Start("w"), 1)
    assert MANY * 0.8 < busy.count_ids() < MANY


async def test_further_restarts_forget_all_old_ids_and_no_others(busy):
    """DUR-RESTART-ONCE"""
    await busy.with_old_ids(MANY)
    busy.add_ids(MANY + 1, MANY + 500)
    for _ in range(20):
        await busy.restart()
    assert busy.count_ids() == 500
    assert await busy.knows(MANY + 1)
    assert not await busy.knows(MANY)


async def test_no_id_is_read_or_forgotten_within_a_day(busy):
    """DUR-RESTART-ONCE"""
    busy.add_ids(1, 10)
    await busy.restart()
    busy.age(DAY - HOUR)
    await busy.restart()
    assert (busy.count_ids(), busy.calls("hscan")) == (10, 0)


async def test_a_senders_id_stays_for_a_week_and_that_of_a_call_for_a_day(busy):
    """DUR-RESTART-ONCE"""
    await busy.restart(["id", None])
    left = []
    for _ in range(7):
        busy.age(DAY + HOUR)
        await busy.restart()
        left.append(busy.count_ids())
    assert left == [1, 1, 1, 1, 1, 1, 0]


async def restart_line(store, turn):
    await store.checkpointer.record(turn.holder, f"{ENTITY_TURN}1", None)
    await store.restart(turn, 1)


async def file_and_restart(store, turn):
    assert await store.file_and_restart(turn, 1, {}, {}, None)


async def begin_line_anew(store, turn):
    await store.checkpointer.record(turn.holder, f"{ENTITY_TURN}1", None)
    await store.finish(turn, None)
    await store.deliver_or_start(Start("w"), 1, once="new")


@pytest.mark.parametrize("end", [restart_line, file_and_restart, begin_line_anew])
async def test_an_entity_keeps_ids_for_a_day(busy, durable, end):
    """DUR-RESTART-ONCE"""
    busy.add_ids(1, 10)
    await busy.restart()
    busy.add_ids(11, 20)
    busy.age(DAY + HOUR)
    await durable.scheduler.make_due("w")
    (turn,) = await durable.begin(NOW, HOUR)
    await end(durable, turn)
    assert (await busy.knows(11), await busy.knows(10)) == (True, False)


async def test_an_id_goes_with_the_second_check_after_its_message(busy):
    """DUR-RESTART-ONCE"""
    await busy.restart()
    await busy.restart(["late"])
    left = []
    for _ in range(2):
        busy.age(KEPT + HOUR)
        await busy.restart()
        left.append(busy.count_ids())
    assert left == [1, 0]


async def test_a_workflow_that_restarts_rarely_forgets_all_ids_too(busy):
    await busy.with_old_ids(MANY)
    for _ in range(25):
        await busy.restart()
        busy.age(KEPT + HOUR)
    assert busy.count_ids() == 0


@pytest.mark.slow
async def test_a_restart_after_many_messages_forgets_more_ids_than_it_adds(busy):
    await busy.with_old_ids(MANY)
    await busy.restart([f"new {number}" for number in range(2_000)])
    assert busy.count_ids() < MANY - 2_000


async def test_a_user_without_hscan_still_forgets_and_the_doctor_says_how_to_grant_it(own_redis):
    own_redis.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-hscan")
    async with durable_redis.open(own_redis.url.replace("//", "//app:secret@")) as store:
        busy = Busy(store, own_redis)
        await busy.with_old_ids(MANY)
        await busy.restart()
        assert busy.count_ids() == 0
        verdicts = [verdict for verdict, said in await store.diagnose() if "+hscan" in said]
        assert verdicts == ["warning"]


async def test_a_copy_reads_all_ids_in_pages_also_during_a_cleanup(busy, durable):
    await busy.with_old_ids(MANY)
    await busy.restart()
    busy.server.call("CONFIG", "RESETSTAT")

    source = Source(durable, durable._server, durable._layout)
    rows = [row async for kind, some, _ in source.read() if kind == "sent" for row in some]

    assert len([row for row in rows if row[1]]) == busy.count_ids()
    assert busy.calls("hscan") >= 5


async def expire(store, turn):
    async with asyncio.timeout(30):
        while await store.result("w") is not None:
            await store.begin(timedelta(milliseconds=10), HOUR)


async def sweep(store, turn):
    await store.sweep(turn.holder.at + HOUR)


async def delete(store, turn):
    await store.delete("w")


@pytest.mark.parametrize("remove", [expire, sweep, delete])
async def test_the_ids_of_a_finished_workflow_are_freed_in_the_background(own_redis, remove):
    own_redis.call("CONFIG", "SET", "lazyfree-lazy-expire", "no")
    async with durable_redis.open(own_redis.url, retention=timedelta(milliseconds=100)) as store:
        busy = Busy(store, own_redis)
        await store.arrive("w", "input", 1)
        (turn,) = await store.begin(NOW, HOUR)
        busy.add_ids(1, 2 * MANY)
        await store.finish(turn, 1)
        assert own_redis.call("PTTL", busy.key) == -1

        await remove(store, turn)

        assert own_redis.call("EXISTS", busy.key) == 0
        assert (busy.calls("del"), busy.calls("hgetall")) == (0, 0)
