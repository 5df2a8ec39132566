"""The names of queues: those that are not used any more cost nothing, and none in use is lost."""

from datetime import timedelta

import pytest

from durable_core.contract import Start
from durable_core.errors import Misconfigured
from durable_redis import RedisDurable, RedisStreamScheduler

NOW, HOUR = timedelta(0), timedelta(hours=1)
NAMES = 40


async def commands_of(client, call):
    before = (await client.info("stats"))["total_commands_processed"]
    await call
    return (await client.info("stats"))["total_commands_processed"] - before


async def finish_some(durable, count=20):
    await durable.start_many([Start(f"done/{number}") for number in range(count)])
    for turn in await durable.begin(NOW, HOUR, limit=count):
        await durable.finish(turn, None)
    return await durable.scheduler.now() + HOUR


async def use_names(durable, client, namespace):
    for number in range(NAMES):
        await durable.start_many([Start("once", queue=f"tenant-{number}")])
        await durable.delete("once")
        async with RedisDurable(client, namespace=namespace, queue=f"release-{number}") as store:
            await store.begin(NOW, HOUR)


@pytest.mark.slow
@pytest.mark.usefixtures("own_redis")
async def test_the_purge_forgets_names_that_are_not_used(durable, client, namespace):
    before = await commands_of(client, durable.sweep(await finish_some(durable)))
    await use_names(durable, client, namespace)
    await durable.sweep(await finish_some(durable))
    assert await commands_of(client, durable.sweep(await finish_some(durable))) <= before


@pytest.mark.usefixtures("own_redis")
async def test_a_worker_forgets_them_where_nothing_is_purged(durable, client, namespace):
    await use_names(durable, client, namespace)
    await durable.begin(NOW, HOUR, worker="one")
    assert await commands_of(client, durable.queues()) < NAMES


@pytest.mark.usefixtures("own_redis")
async def test_the_purge_asks_a_queue_once_for_many_workflows(durable, client):
    before = await commands_of(client, durable.sweep(await finish_some(durable)))
    await durable.start_many([Start(f"{number}", queue=f"{number}") for number in range(NAMES)])
    after = await commands_of(client, durable.sweep(await finish_some(durable)))
    assert after - before < 5 * NAMES


async def test_a_queue_that_was_forgotten_is_shown_when_it_is_used(durable, client, namespace):
    async with (
        RedisDurable(client, namespace=namespace, queue="signalled") as signalled,
        RedisDurable(client, namespace=namespace, queue="started") as started,
        RedisDurable(client, namespace=namespace, queue="polled") as polled,
    ):
        await signalled.start_many([Start("waits")])
        await signalled.pause((await signalled.begin(NOW, HOUR))[0], None)
        await durable.pause_queue("paused")
        await polled.begin(NOW, HOUR, worker="one")
        await durable.sweep(await finish_some(durable))
        await durable.arrive("waits", "go", 1)
        await started.start_many([Start("new")])
    shown = [(one.queue, one.due) for one in await durable.queues()]
    assert shown == [("paused", 0), ("polled", 0), ("signalled", 1), ("started", 1)]


async def test_a_queue_that_was_forgotten_keeps_its_kind(durable, client, namespace):
    async with RedisDurable(client, namespace=namespace, queue="old"):
        pass
    await durable.sweep(await finish_some(durable))
    with pytest.raises(Misconfigured, match="was made as a set"):
        async with RedisDurable(
            client, namespace=namespace, queue="old", scheduler=RedisStreamScheduler
        ):
            pass
