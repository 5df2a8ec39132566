"""Workers on Redis, killed again and again, and their server with them: every order reserves once,
and the books balance.
"""

# pyright: reportUnknownMemberType=false
# redis-py leaves its **kwargs untyped.
import asyncio
import subprocess
import sys
from collections import Counter
from datetime import timedelta
from pathlib import Path

import pytest
from redis.exceptions import RedisError

import durable_redis
from durable_conformance.proxy import Proxy
from durable_conformance.servers import Address, redis
from durable_core.contract import Finished
from durable_flow.runtime import Run
from durable_flow.runtime.client import result, start
from durable_flow.runtime.worker import Worker

CHILD = Path(__file__).with_name("worker_child.py")


@pytest.mark.slow
async def test_the_books_balance_under_kills_of_workers_and_of_the_server(
    lose, namespace: str
) -> None:
    """Thirty orders, twenty pianos, two workers of which each is killed, one loss of the server
    (AOF, everysec).
    """
    orders = [f"order/{number}" for number in range(30)]
    with redis(appendfsync="everysec") as server:

        def worker() -> subprocess.Popen[bytes]:
            return subprocess.Popen(
                [sys.executable, str(CHILD), server.url, namespace], stderr=subprocess.DEVNULL
            )

        workers = [worker(), worker()]
        try:
            async with durable_redis.open(server.url, namespace=namespace) as durable:
                server.call("HSET", durable.hash_key("stock"), "piano", 20)
                for workflow in orders:
                    await start(durable, workflow, 1)
                for victim in range(2):
                    # the next ones are under way
                    await result(durable, orders[5 + 10 * victim], wait=timedelta(seconds=60))
                    workers[victim].kill()
                    workers[victim].wait()
                    if victim:
                        await asyncio.to_thread(lose, server)
                        await asyncio.sleep(2)  # longer than the workers' lease
                        await asyncio.to_thread(server.kill)
                        await asyncio.to_thread(server.start)
                    workers[victim] = worker()
                ended = list[object]()
                for workflow in orders:
                    while (outcome := await _result(durable, workflow)) is None:
                        await durable.watch(workflow, durable.scheduler.lease)
                    ended.append(outcome)
                assert ended.count(Finished(True)) == 20
                assert ended.count(Finished(False)) == 10
                assert server.call("HGET", durable.hash_key("stock"), "piano") == b"0"
        finally:
            for process in workers:
                process.kill()
                process.wait()


async def _result(durable: durable_redis.RedisDurable, workflow: str) -> object:
    try:
        return await durable.result(workflow)
    except RedisError, OSError:
        return None


@pytest.mark.slow
async def test_a_server_that_is_away_doubles_no_effect(lose, namespace: str) -> None:
    """Twenty effects end while the server is down for four seconds: each result is recorded when it
    is back.
    """
    calls, all_began = Counter[str](), asyncio.Event()

    async def charge(workflow: str) -> int:
        calls[workflow] += 1
        if len(calls) == len(payments):
            all_began.set()
        await asyncio.sleep(1)
        return 1

    async def payment(run: Run) -> int:
        return await run.step("charge", charge, run.workflow)

    payments = [f"payment/{number}" for number in range(20)]
    with redis() as server:
        async with durable_redis.open(server.url, namespace=namespace) as durable:
            for workflow in payments:
                await start(durable, workflow)
            async with Worker(durable).running({"payment": payment}):
                await all_began.wait()
                await asyncio.to_thread(lose, server)
                await asyncio.sleep(4)
                await asyncio.to_thread(server.kill)
                await asyncio.to_thread(server.start)
                for workflow in payments:
                    await result(durable, workflow, int, wait=timedelta(seconds=60))
    assert calls == Counter(payments)


@pytest.mark.slow
async def test_slow_replies_cost_no_pass_its_claim(shared_redis: Address, namespace: str) -> None:
    """Each reply takes a fifth of the lease, and a step takes three leases: it runs once."""
    calls = list[int]()

    async def long() -> int:
        calls.append(1)
        await asyncio.sleep(15)
        return 1

    async def body(run: Run) -> int:
        return await run.step("long", long)

    with Proxy(shared_redis.url) as proxy:
        async with (
            durable_redis.open(shared_redis.url, namespace=namespace) as near,
            durable_redis.open(proxy.url, namespace=namespace, lease=timedelta(seconds=5)) as far,
        ):
            proxy.delay(replies=timedelta(seconds=1))
            await start(near, "body/1")
            async with Worker(far).running({"body": body}):
                assert await result(near, "body/1", int, wait=timedelta(seconds=55)) == Finished(1)
    assert calls == [1]
