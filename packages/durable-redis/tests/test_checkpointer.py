# pyright: reportUnknownMemberType=false, reportUnknownLambdaType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""Records and claims: order, digits, tokens, and what is kept how long."""

import asyncio
from datetime import timedelta

import pytest
from claiming import claimed
from redis.asyncio import Redis

from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_redis import RedisCheckpointer, RedisDurable

HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)


def _keys(durable: RedisDurable, workflow: str = "w") -> tuple[bytes, bytes, bytes]:
    """Where its records are in the list, the list, and the claim."""
    places, records, claim = durable._layout.names(workflow)[:3]
    return places, records, claim


async def _all(client: Redis, pattern: str) -> list[bytes]:
    keys: list[bytes] = [key async for key in client.scan_iter(pattern)]  # pyright: ignore[reportUnknownVariableType]
    return keys


async def test_the_order_outlives_the_conversion_of_the_list(
    durable: RedisDurable, client: Redis
) -> None:
    """600 records, and 3 of which one is longer than a listpack takes, come in the order
    in which they were written.
    """
    names = [f"k{(number * 7919) % 600:03}" for number in range(600)]
    async with asyncio.TaskGroup() as group:
        for name in names[:1]:
            group.create_task(durable.checkpointer.supply("many", name, name))
    for name in names[1:]:
        await durable.checkpointer.supply("many", name, name)
    for name, value in (("c", "short"), ("a", "x" * 10_000), ("b", "short")):
        await durable.checkpointer.supply("few", name, value)
    for workflow, promised in (("many", names), ("few", ["c", "a", "b"])):
        assert await client.object("encoding", _keys(durable, workflow)[1]) == b"quicklist"
        assert list(await durable.checkpointer.load(workflow)) == promised


@pytest.mark.parametrize("loss", ["del", "expire", "flush"])
async def test_tokens_rise_when_the_claim_is_lost(
    durable: RedisDurable, client: Redis, loss: str
) -> None:
    """Eviction and expiry do not bring a token back, and the pass that lost its claim is fenced.

    Clauses: [CKP-CLAIM-RISING]
    """
    holder = await claimed(durable)
    if loss == "del":
        await client.delete(_keys(durable)[2])
    elif loss == "expire":
        await client.pexpire(_keys(durable)[2], 1)
        await asyncio.sleep(0.02)
    else:
        await client.delete(*_keys(durable))
    with pytest.raises(Fenced):
        await durable.checkpointer.record(holder, "k", 1)
    assert (await claimed(durable)).token > holder.token


async def test_tokens_are_not_behind_the_clock_and_keep_every_digit(
    durable: RedisDurable, client: Redis
) -> None:
    """max(last + 1, the clock): a last token above the clock counts up, one by one, past 2^53."""
    holder = await claimed(durable)
    assert abs(holder.token / 1e6 - holder.at.timestamp()) < 1
    last = 2**53 - 2
    await client.hset(_keys(durable)[2], mapping={"t": str(last), "l": "0"})
    for number in range(1, 5):
        again = await claimed(durable)
        assert again.token == last + number
        assert (await durable.checkpointer.record(again, f"k{number}", number)).first
        await durable.checkpointer.release(again)


async def test_a_claim_ends_every_time_to_live(client: Redis, namespace: str) -> None:
    """What a finish or a discard had set does not take a later pass's records. [CKP-CLAIM-KEPT]"""
    async with RedisDurable(client, namespace=namespace, retention=HOUR) as durable:
        await durable.arrive("w", "input", 1)
        (turn,) = await durable.begin(timedelta(0), HOUR)
        await durable.finish(turn, "done")
        places, records, claim = _keys(durable)
        assert all([await client.pttl(key) > 0 for key in (places, records, claim)])
        await claimed(durable)
        assert [await client.pttl(key) for key in (places, records, claim)] == [-1, -1, -1]
        await durable.checkpointer.discard("w")
        assert await client.pttl(claim) > 0
        await claimed(durable)
        assert await client.pttl(claim) == -1


async def test_what_is_not_finished_never_expires(client: Redis, namespace: str) -> None:
    """With a retention too, nothing that waits, runs or has failed has a time to live.

    Clauses: [CAT-SWEEP]
    """
    async with RedisDurable(client, namespace=namespace, retention=SECOND / 20) as durable:
        for workflow in ("waits", "runs", "failed", "finished"):
            await durable.arrive(workflow, "input", 1)
        turns = {
            turn.holder.workflow: turn for turn in await durable.begin(timedelta(0), HOUR, limit=4)
        }
        await durable.pause(turns["waits"], None)
        await durable.fail(turns["failed"], "broken", None)
        await durable.finish(turns["finished"], "done")
        ttl = {workflow: await client.pttl(_keys(durable, workflow)[0]) for workflow in turns}
        assert ttl.pop("finished") != -1
        assert set(ttl.values()) == {-1}
        while await durable.result("finished") is not None:  # noqa: ASYNC110 - the server's clock
            await asyncio.sleep(0.01)
        assert await durable.checkpointer.load("finished") == {}


async def test_what_expired_leaves_the_index(client: Redis, namespace: str) -> None:
    """A key that expires takes nothing with it; the store forgets the rest. [CAT-LIST]"""
    async with RedisDurable(client, namespace=namespace, retention=SECOND / 50) as durable:
        await durable.arrive("w", "input", 1)
        (turn,) = await durable.begin(timedelta(0), HOUR)
        await durable.finish(turn, "done")
        while await client.exists(_keys(durable)[0]):  # noqa: ASYNC110 - the server's clock
            await asyncio.sleep(0.01)
        await durable._forget(SECOND / 100)
        assert await durable.workflows() == []
        left = await _all(client, f"{{{namespace}}}*")
        assert all(
            b":layout" in key or b":queues" in key or key.endswith((b":named", b":n", b":x"))
            for key in left
        ), left


async def test_what_a_deleted_id_leaves_is_bounded(
    durable: RedisDurable, client: Redis, namespace: str
) -> None:
    """A fence that expires, and nothing else. [CKP-DISCARD-UNKNOWN]"""
    await durable.deliver("w", 1, once="id")
    await durable.deliver("w", 2)
    assert await durable.delete("w") == 2
    left = await _all(client, f"{{{namespace}}}*w*")
    assert left == [_keys(durable)[2]]
    assert await client.pttl(left[0]) > 0
    assert await durable.delete("unknown") == 0
    assert await client.exists(*_keys(durable, "unknown")) == 0


async def test_places_leave_nothing_behind(
    durable: RedisDurable, client: Redis, namespace: str
) -> None:
    """A step that runs again removes its dead worker's place; a name with nothing but times goes
    with the last.

    Clauses: [PLC-END]
    """
    dead, key = await claimed(durable), f"{{{namespace}}}:e:name"
    await durable.checkpointer.enter(dead, "name", "s", most=9)
    await client.delete(_keys(durable)[2])
    next_pass = await claimed(durable)
    await durable.checkpointer.enter(next_pass, "name", "s", most=9)
    assert await client.zcard(key) == 1
    await durable.checkpointer.leave(dead, "name", "s")
    assert await client.zcard(key) == 1
    await durable.checkpointer.leave(next_pass, "name", "s")
    assert await client.exists(key) == 0
    await durable.checkpointer.enter(next_pass, "name", "s", most=9, keep=HOUR)
    ((_, last_end),) = await client.zrange(key, 0, -1, withscores=True)
    assert await client.zscore(f"{{{namespace}}}:lasting:", "name") == last_end  # its cleanup


async def test_a_bytes_codec_is_carried_as_it_is(client: Redis, namespace: str) -> None:
    """Every byte survives, for a client that decodes too. [CKP-LOAD-CODEC]"""

    class Raw:
        def encode(self, value: object, /) -> bytes:
            assert isinstance(value, bytes)
            return value

        def decode(self, encoded: bytes, /) -> object:
            return encoded

    every = bytes(range(256))
    async with Redis.from_pool(client.connection_pool) as same:
        checkpointer = RedisCheckpointer(same, namespace=namespace, codec=Raw())
        assert (await checkpointer.supply("w", "k", every)).value == every
        assert await checkpointer.load("w") == {"k": every}
        await checkpointer.aclose()


async def test_a_dead_claim_lapses_though_the_clock_was_set_back(
    durable: RedisDurable, client: Redis
) -> None:
    """What was written by a clock that was an hour ahead lasts for one window from the first look.

    Clauses: [CKP-CLAIM-BACK]
    """
    window = SECOND / 5
    holder = await durable.checkpointer.claim("w", HOUR, window)
    assert holder is not None
    claim = _keys(durable)[2].decode()
    await client.hincrby(claim, "l", 3_600_000_000)
    assert await durable.checkpointer.claim("w", HOUR, HOUR) is None
    await asyncio.sleep(0.25)
    assert await durable.checkpointer.claim("w", HOUR, HOUR) is not None


async def test_a_queue_goes_on_though_the_clock_was_set_back(client: Redis, namespace: str) -> None:
    """A lease ends within its length, and what was due is due; a sleeper waits for its time.

    Clauses: [CKP-CLAIM-BACK]
    """
    async with RedisDurable(client, namespace=namespace, lease=SECOND / 5) as durable:
        for workflow in ("dead", "due"):
            await durable.arrive(workflow, "input", 1)
        (dead,) = await durable.begin(timedelta(0), HOUR)
        names = durable._layout.names("dead")
        claim, queue, receipts = names[2], names[8], names[10]
        hour = 3_600_000_000
        await client.hincrby(claim.decode(), "l", hour)
        await client.hincrby(receipts.decode(), "\0t", hour)  # when somebody looked last
        for workflow in ("dead", "due"):
            await client.zincrby(queue, hour, workflow)
        await client.zadd(queue, {"sleeper": (dead.holder.at.timestamp() + 7_200) * 1e6})
        for expected in ("due", "dead"):
            (turn,) = await durable.begin(5 * SECOND, HOUR)
            assert turn.holder.workflow == expected
            await durable.finish(turn, 1)
        assert await durable.begin(timedelta(0), HOUR) == []


async def test_a_late_message_begins_no_new_life(client: Redis, namespace: str) -> None:
    """What comes for a finished workflow makes no wakeup, which could outlive its records.

    Clauses: [DUR-BEGIN]
    """
    async with RedisDurable(client, namespace=namespace, retention=HOUR) as durable:
        await durable.arrive("w", "input", 1)
        (turn,) = await durable.begin(timedelta(0), HOUR)
        await durable.finish(turn, "done")
        await durable.deliver("w", "thanks")
        await durable.arrive("w", "late", 1)
        for key in _keys(durable):
            assert await client.pttl(key) != -1  # it has a time to live, which now ends
            await client.pexpire(key, 0)
        assert await durable.begin(timedelta(0), HOUR) == []


@pytest.mark.usefixtures("own_redis")
async def test_a_reader_waits_without_asking(
    client: Redis, durable: RedisDurable, holder: Pass
) -> None:
    """The server is silent until there is an entry, and the next wait is on the same connection.

    Clauses: [STR-READ]
    """
    store, last = durable.checkpointer, 0
    for value in range(3):
        reading = asyncio.create_task(store.published("w", after=last, wait=HOUR))
        while not any("b" in one["flags"] for one in await client.client_list()):  # noqa: ASYNC110 - the server knows
            await asyncio.sleep(0.01)
        last = await store.publish(holder, "s", [value])
        assert [(entry.number, entry.value) for entry in await reading] == [(last, value)]
    assert len([one for one in await client.client_list() if one["cmd"] == "xread"]) == 1
