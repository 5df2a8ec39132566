"""Real servers lose their latest writes under a running workflow: see `Footed` in the contract."""

import asyncio
from contextlib import contextmanager
from datetime import timedelta

import pytest

import durable_redis
from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_conformance.servers.fixtures import or_say_so
from durable_core.contract import Finished
from durable_core.errors import Fenced
from durable_flow.runtime import Run, Worker
from durable_flow.runtime.events import WritesLost
from durable_redis import LuaEffect

NOW, MINUTE, HOUR = timedelta(0), timedelta(minutes=1), timedelta(hours=1)
LARGE = "x" * 200_000
LOSS = "order: the store has lost records"


class Snapshot:
    """A server that restarts from its last snapshot."""

    @contextmanager
    def started(self):
        with pytest.MonkeyPatch.context() as patch, servers.redis(appendonly=False) as self.server:
            patch.setenv("DURABLE_ACCEPT", "volatile-redis")
            self.url = self.server.url
            yield self

    def fall_behind(self):
        """The writes so far will survive `take_over`, and no later one."""
        self.server.call("SAVE")

    def take_over(self):
        self.server.kill()
        self.server.start()


class Replica:
    """An address that moves to a replica."""

    @contextmanager
    def started(self):
        with servers.redis_replica() as self.pair, Proxy(self.pair.primary.url) as self.address:
            self.url = self.address.url
            yield self

    def fall_behind(self):
        self.pair.wait_until_in_sync()
        self.pair.link.freeze()

    def take_over(self):
        self.pair.primary.kill()
        self.pair.promote()
        self.address.forward(self.pair.replica.url)


class Cluster:
    """A cluster in which a replica takes the slot of the store."""

    @contextmanager
    def started(self):
        # Only `take_over` promotes a replica, however busy the machine is.
        with servers.redis_cluster(node_timeout_ms=60_000) as cluster:
            self.url = cluster.url.replace("redis://", "redis+cluster://")
            self.primary = cluster.owner("{durable}")
            self.replica = cluster.replicas[cluster.masters.index(self.primary)]
            yield self

    def fall_behind(self):
        with servers.Resp(self.primary.url) as connection:  # WAIT counts the connection's writes
            connection.call("INCR", "{durable}/synchronised")
            while connection.call("WAIT", 1, 100) != 1:
                pass
        self.primary.call("ACL", "SETUSER", "default", "-psync", "-sync")
        self.primary.call("CLIENT", "KILL", "TYPE", "replica")

    def take_over(self):
        self.primary.kill()
        self.replica.call("CLUSTER", "FAILOVER", "TAKEOVER")


@pytest.fixture(
    params=[
        Snapshot,
        pytest.param(Replica, marks=pytest.mark.slow),
        pytest.param(Cluster, marks=pytest.mark.slow),
    ]
)
def site(request):
    with or_say_so(request.param().started()) as started:
        yield started


@pytest.fixture
async def store(site):
    async with durable_redis.open(site.url, partitions=1) as opened:
        await opened.arrive("order", "input", 1)
        yield opened


class Order:
    """Three steps. Each result says which run of its step it is, and what that has built on."""

    def __init__(self, **before):
        self.before = before  # by step, what happens once before it
        self.ran, self.events = [], []

    async def work(self, store):
        async with Worker(store, observer=self.events.append).running(self.workflow):
            await store.watch("order", MINUTE)

    async def workflow(self, run: Run):
        result = ""
        for step in "reserve", "charge", "ship":
            result = await run.step(step, self.perform, step, result, returns=str)
        return result

    async def perform(self, step, earlier):
        for fault in self.before.pop(step, ()):
            await asyncio.to_thread(fault)
        self.ran.append(step)
        return f"{earlier}/{step} {self.ran.count(step)}"

    @property
    def losses(self):
        return [event.workflow for event in self.events if isinstance(event, WritesLost)]


@pytest.mark.slow
async def test_a_workflow_resumes_from_before_its_lost_step(site, store, caplog):
    """[CKP-FOOTING] [RUN-LOST-WRITES]"""
    order = Order(charge=[site.fall_behind], ship=[site.take_over])

    await order.work(store)

    records = await store.checkpointer.load("order")
    assert (records["reserve"], records["charge"]) == ("/reserve 1", "/reserve 1/charge 2")
    assert await store.result("order") == Finished("/reserve 1/charge 2/ship 2")
    assert order.losses == ["order"]
    assert caplog.text.count(LOSS) == 1


async def test_a_failover_that_loses_nothing_repeats_no_step(site, store, caplog):
    """[CKP-FOOTING-KEPT]"""
    order = Order(ship=[site.fall_behind, site.take_over])

    await order.work(store)

    assert await store.result("order") == Finished("/reserve 1/charge 1/ship 1")
    assert order.losses == []
    assert LOSS not in caplog.text


async def test_no_effect_follows_a_large_record_that_another_has_replaced(site, store):
    """[CKP-FOOTING]"""
    (turn,) = await store.begin(NOW, HOUR)
    await asyncio.to_thread(site.fall_behind)
    await store.checkpointer.record(turn.holder, "report", LARGE)
    await asyncio.to_thread(site.take_over)
    await store.checkpointer.supply("order", "report", LARGE.upper())
    count = LuaEffect("return tostring(redis.call('INCR', KEYS[1]))", [store.hash_key("mails")])

    with pytest.raises(Fenced):
        await store.checkpointer.transact(turn.holder, "mail", count)

    await store.hand_back(turn, NOW)
    (turn,) = await store.begin(NOW, HOUR)
    assert await store.checkpointer.transact(turn.holder, "mail", count) == 1


async def test_a_pass_goes_on_from_records_that_are_not_the_last(site, store):
    """[CKP-FOOTING-KEPT]"""
    (turn,) = await store.begin(NOW, HOUR)
    record = store.checkpointer.record
    await asyncio.gather(record(turn.holder, "large", LARGE), record(turn.holder, "small", 1))
    await store.deliver("order", "kept")
    await asyncio.to_thread(site.fall_behind)
    await store.deliver("order", "lost before the pass has read it")
    await asyncio.to_thread(site.take_over)

    await store.finish(turn, 1)

    assert len(await store.checkpointer.load("order")) == 5
    assert await store.result("order") == Finished(1)


@pytest.mark.slow
async def test_a_replica_that_is_not_promoted_yet_reports_no_loss(own_redis_replica, caplog):
    """[CKP-FOOTING-KEPT]"""
    pair = own_redis_replica
    with Proxy(pair.primary.url) as address:
        async with durable_redis.open(address.url) as store:
            holder = await store.checkpointer.claim("order", HOUR, HOUR)
            await asyncio.to_thread(pair.wait_until_in_sync)
            pair.link.freeze()
            await store.checkpointer.record(holder, "charge", 1)
            address.forward(pair.replica.url)

            shipping = asyncio.create_task(store.checkpointer.record(holder, "ship", 1))
            while not shipping.done() and "cmdstat_eval" not in pair.replica.info("commandstats"):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            pair.link.thaw()
            await asyncio.to_thread(pair.wait_until_in_sync)
            pair.promote()

            assert (await shipping).value == 1
    assert LOSS not in caplog.text
