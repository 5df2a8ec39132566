"""A saga on core and one store, which kills its own process once in each of three places.

    python saga_program.py URL

It notes its effects in the current folder, and prints why the workflow has failed.
"""

import asyncio
import os
import signal
import sys
from datetime import timedelta
from pathlib import Path

import durable_core
from durable_core import GiveUp, Retry, Run, StepFailed, Worker

ORDER = "order/42"
EFFECTS = Path("effects.txt")


def die_once(place: str) -> None:
    marker = Path(f"died {place}")
    if not marker.exists():
        marker.touch()
        os.kill(os.getpid(), signal.SIGKILL)


def act(action: str) -> None:
    with EFFECTS.open("a") as effects:
        print(action, file=effects)


def ship() -> None:
    act("ship")
    raise LookupError("no such street")


def refund() -> None:
    die_once("in the refund")
    act("refund")


def reserve_on_sqlite(cursor) -> int:
    cursor.execute("CREATE TABLE IF NOT EXISTS reserved (item TEXT)")
    cursor.execute("INSERT INTO reserved VALUES ('piano')")
    die_once("in the transaction")
    return cursor.execute("SELECT count(*) FROM reserved").fetchone()[0]


async def reserve_on_postgres(cursor) -> int:
    await cursor.execute("CREATE TABLE IF NOT EXISTS reserved (item TEXT)")
    await cursor.execute("INSERT INTO reserved VALUES ('piano')")
    die_once("in the transaction")
    await cursor.execute("SELECT count(*) FROM reserved")
    return (await cursor.fetchone())[0]


def reservation(store, url: str) -> object:
    if url.startswith("sqlite"):
        return reserve_on_sqlite
    if url.startswith("postgres"):
        return reserve_on_postgres
    from durable_redis import LuaEffect

    die_once("in the transaction")  # before it, since nothing interrupts a script
    ledger = f"{store.checkpointer.hash_key(ORDER)}:ledger"
    return LuaEffect("return cjson.encode(redis.call('HINCRBY', KEYS[1], 'piano', 1))", [ledger])


async def main(url: str) -> None:
    async def order(run: Run) -> None:
        items = await run.awaiting("order", list[str])
        reserved = await run.transact("reserved", reservation(store, url), int)
        await run.step("charge", act, "charge")
        die_once("between two steps")
        await run.sleep("pack", timedelta(milliseconds=10))
        try:
            await run.step("ship", ship, failures=LookupError)
        except StepFailed as failed:
            await run.step("refund", refund, retry=Retry())
            raise GiveUp(f"{reserved} {items[0]} refunded: {failed.message}") from None

    async with durable_core.open(url, lease=timedelta(seconds=2)) as store:
        await store.arrive(ORDER, "order", ["piano"])
        async with Worker(store).running([order]):
            ended = await durable_core.result(store, ORDER, wait=timedelta(minutes=1))
    assert not [name for name in sys.modules if name.startswith("durable_flow")]
    print(ended.reason)


asyncio.run(main(sys.argv[1]))
