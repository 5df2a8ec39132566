"""What the first release does to Redis in `test_redis_migration.py`.

Every release can import this module.

    python -m conformance.compatibility.tests.redis_scenarios SCENARIO URL OPTIONS

OPTIONS are the store's options, as JSON.
"""

import asyncio
import importlib
import json
import sys
from contextlib import aclosing, asynccontextmanager, suppress
from datetime import timedelta

from redis.asyncio import Redis
from redis.asyncio.cluster import RedisCluster

from durable_core.contract import Failed, Finished, Torn
from durable_core.errors import EffectTorn
from durable_flow.runtime import start
from durable_flow.runtime.worker import Worker
from durable_redis import (
    LuaEffect,
    RedisCheckpointer,
    RedisDurable,
    RedisScheduler,
    RedisStreamScheduler,
)

HOUR = timedelta(hours=1)
NOW = timedelta(0)
MANY = 300
LONG = 10_000
ODD = "order:1 {é} 100%"


class BytesCodec:
    """JSON backwards, with a NUL."""

    def encode(self, value):
        return b"\0" + json.dumps(value).encode()[::-1]

    def decode(self, encoded):
        return json.loads(encoded[:0:-1])


class EnvelopeCodec:
    """Its encodings are JSON, and not all JSON is one of its encodings."""

    def encode(self, value):
        return json.dumps({"value": value})

    def decode(self, encoded):
        return json.loads(encoded)["value"]


CODECS = {None: None, "bytes": BytesCodec(), "envelope": EnvelopeCodec()}


@asynccontextmanager
async def opened(
    url,
    *,
    split=False,
    cluster=False,
    stream=False,
    codec=None,
    retention=False,
    queue="default",
    **layout,
):
    """Opens a store with whichever release this process runs. It is not prepared."""
    layout.pop("prepared", None)
    kind = RedisStreamScheduler if stream else RedisScheduler
    async with aclosing((RedisCluster if cluster else Redis).from_url(url)) as client:
        if not split:
            options = {
                "codec": CODECS[codec],
                "retention": HOUR if retention else None,
                "queue": queue,
                **layout,
            }
            async with aclosing(RedisDurable(client, scheduler=kind, **options)) as durable:
                yield durable
            return
        is_first_release = not hasattr(RedisScheduler, "make_due")
        of_records = {
            name: value
            for name, value in layout.items()
            if not (is_first_release and name == "partitions")
        }
        async with (
            aclosing(RedisCheckpointer(client, codec=CODECS[codec], **of_records)) as checkpointer,
            aclosing(kind(client, queue=queue, **layout)) as scheduler,
        ):
            module = importlib.import_module(
                "durable_core.split" if is_first_release else "durable_split"
            )
            yield module.SplitDurable(checkpointer, scheduler)


async def some(durable):
    """A workflow for each kind of thing that a store keeps."""
    checkpointer = durable.checkpointer

    async def begin(workflow):
        await durable.arrive(workflow, "input", workflow)
        (turn,) = await durable.begin(NOW, HOUR)
        return turn

    await durable.finish(await begin("finished"), "done")
    await durable.fail(await begin("failed"), "=a|reason", None)
    await durable.fail(await begin("retrying"), "not kept", HOUR)
    await durable.pause(await begin(ODD), None)

    turn = await begin("effects")
    ledger = checkpointer.hash_key("effects", "ledger")
    await checkpointer.transact(
        turn.holder, "count", LuaEffect("redis.call('HINCRBY', KEYS[1], 'n', 7)", [ledger])
    )
    expiring = checkpointer.hash_key("effects", "expiring")
    with suppress(EffectTorn):
        await checkpointer.transact(
            turn.holder,
            "torn",
            LuaEffect("redis.call('SETEX', KEYS[1], 3600, 1) error('half')", [expiring]),
        )
    await durable.pause(turn, None)

    await durable.delete((await begin("deleted")).holder.workflow)
    await durable.deliver("inbox", "first", once="id")
    await checkpointer.supply("inbox", "after the message", 1)
    await durable.pause(await begin("inbox"), None)
    await durable.arrive("due", "input", "due")


def key_of(durable, options, workflow, name):
    """Returns where a key of the application's is after the migration."""
    checkpointer = durable.checkpointer
    if "split" in options:
        return f"{checkpointer.hash_key(workflow, workflow)}:{name}"
    return checkpointer.hash_key(name, workflow)


async def check_some(url, options):
    """With the code of a later release: checks what `some` wrote."""
    async with (
        opened(url, **options) as durable,
        (RedisCluster if "cluster" in options else Redis).from_url(url) as client,
    ):
        checkpointer = durable.checkpointer
        assert await durable.result("finished") == Finished("done")
        assert await durable.result("failed") == Failed("=a|reason")
        assert await checkpointer.load(ODD) == {"input": ODD, "life:format": 1}
        assert await checkpointer.load("deleted") == {}

        effects = await checkpointer.load("effects")
        assert list(effects) == ["input", "count", "torn", "life:format"]
        assert isinstance(effects["torn"], Torn)
        assert await checkpointer.mend("effects", "torn", "mended")
        assert await client.hget(key_of(durable, options, "effects", "ledger"), "n") == b"7"
        assert 0 < await client.ttl(key_of(durable, options, "effects", "expiring")) <= 3600

        if "split" not in options:
            states = {one.workflow: one.state for one in await durable.workflows()}
            waiting = dict.fromkeys([ODD, "effects", "inbox"], "waiting")
            assert (
                states
                == {name: name for name in ("finished", "failed", "retrying", "due")} | waiting
            )
            counts = {state: count for state, count in (await durable.counts()).items() if count}
            assert counts == {"finished": 1, "failed": 1, "retrying": 1, "due": 1, "waiting": 3}
            assert {one.workflow for one in await durable.recent()} == states.keys() - {"due"}

        (turn,) = await durable.begin(NOW, HOUR, limit=10)
        assert turn.holder.workflow == "due"
        message = await durable.deliver("inbox", "a repeat", once="id")
        assert message.value == "first"
        (turn,) = await durable.begin(NOW, HOUR)
        await durable.finish(turn, "all was read", seen=message.key)
        await durable.scheduler.make_due("retrying")
        assert (await durable.scheduler.next_delivery(NOW)).attempt == 2


async def held(durable):
    """A pass that is under way."""
    await durable.arrive("held", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    print(turn.holder.token)


async def many(durable):
    """Enough to be interrupted in each part of a migration."""
    checkpointer = durable.checkpointer
    for number in range(MANY):
        workflow = f"w{number}"
        await durable.deliver(workflow, number, once="id")
        holder = await checkpointer.claim(workflow, HOUR, HOUR)
        key = checkpointer.hash_key(workflow, f"ledger{number}")
        await checkpointer.transact(
            holder, "count", LuaEffect("redis.call('INCR', KEYS[1])", [key])
        )
        await checkpointer.release(holder)
    for number in range(LONG):
        await checkpointer.append("long", number, once=f"id {number}")


async def work(durable):
    """A worker that has finished one workflow, and waits for more."""

    async def body(run):
        return None

    async with Worker(durable).running({"w": body}):
        await start(durable, "w/1")
        await durable.watch("w/1", HOUR)
        print("working", flush=True)
        await asyncio.to_thread(sys.stdin.read)


async def renew(durable):
    """A worker that is too busy to look for more work."""
    holder = await durable.checkpointer.claim("busy", HOUR, timedelta(seconds=30))
    print("working", flush=True)
    ended = asyncio.ensure_future(asyncio.to_thread(sys.stdin.read))
    while not ended.done():
        await durable.checkpointer.renew(holder, timedelta(seconds=30))
        await asyncio.wait((ended,), timeout=0.05)


async def late(durable):
    """A client that stays through the migration."""
    await durable.arrive("known", "input", 1)
    print("working", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    await durable.arrive("late", "input", 2)
    await durable.arrive("known", "answer", 3)


async def main(scenario, url, options):
    async with opened(url, **options) as durable:
        if options.get("prepared", True) and isinstance(durable, RedisDurable):
            await durable.prepare()
        await globals()[scenario](durable)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], json.loads(sys.argv[3])))
