"""`doctor` names a parent whose child's start or report was lost, and `wake` frees it."""

import asyncio
import json
import sys
from collections import Counter
from contextlib import asynccontextmanager, contextmanager, suppress
from datetime import timedelta
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

import durable_core
import durable_flow.runtime
from conformance.scenarios.rotation import SHARED_STORES, in_memory_and_on, in_memory_only
from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_conformance.testing import replay
from durable_console._cli import main
from durable_console._service.recovery import parted_children, reuniting
from durable_console.doctor import examined
from durable_core import Cancelled, Finished, GiveUp, JsonCodec, StepFailed, keys
from durable_core.contract import Footed, offers
from durable_flow import BlockingClient, BlockingRun, workflow
from durable_flow.fork import fork
from durable_flow.runtime import Again, Run, Worker, cancel, result, signal, start, status
from durable_flow.runtime.worker._features import parent as _parent

ORDER = "order/1"
SHIPMENT = "shipment/1"
WEEK = timedelta(weeks=1)


class Shop:
    """An order that waits for a shipment. A test replaces the `functions` that it is about."""

    def __init__(self, store, reopen, monkeypatch):
        self.store = store
        self.patch = monkeypatch
        self.done = []
        self.functions = {"order": self.order, "shipment": self.shipment}
        monkeypatch.setitem(sys.modules, "parted_shop", SimpleNamespace(opened=reopen))
        monkeypatch.setattr(sys, "path", list(sys.path))  # --app adds the working directory
        monkeypatch.delenv("DURABLE_URL", raising=False)

    def define(self, function):
        self.functions[function.__name__] = function
        return function

    async def order(self, run: Run, **options) -> object:
        try:
            return await run.child("ship", SHIPMENT, "piano", returns=object, **options)
        except StepFailed as failed:
            return [failed.kind, failed.message, failed.details_as(dict)]

    async def shipment(self, run: Run) -> object:
        if not await run.awaiting("go", bool):
            raise GiveUp("no lorry", details={"code": 7})
        return await run.step("send", self.do, await run.input(object))

    async def do(self, what: object) -> object:
        self.done.append(what)
        return what

    async def settle(self):
        for _ in range(2):
            await Worker(self.store, queues=[self.store.scheduler.queue, "far"]).settle(
                self.functions
            )
        return await result(self.store, ORDER)

    async def begin(self, value=None):
        await start(self.store, ORDER, value)
        assert await self.settle() is None

    async def go(self, child=SHIPMENT, *, succeeds=True):
        await signal(self.store, child, "go", succeeds)
        return await self.settle()

    async def children(self):
        records = await self.store.checkpointer.load(ORDER)
        return list(durable_flow.runtime.history.children(records).values())

    @contextmanager
    def losing_reports(self):
        async def lose(*arguments):
            return None

        with self.patch.context() as patch:
            patch.setattr(_parent, "report_end", lose)
            yield

    async def cli(self, *words):
        arguments = [*words, "--app", "parted_shop:opened"]
        ran = await asyncio.to_thread(CliRunner().invoke, main, arguments)
        assert ran.exit_code == 0, ran.output
        return ran.output

    async def findings(self):
        return " ".join(one.said for one in await examined(self.store) if "parent" in one.said)

    async def free(self, *options, parent=ORDER):
        """Wakes a parent that `doctor` has to name before, and must not name afterwards."""
        assert f": {parent}." in await self.findings()
        assert f"`durable wake {parent}" in await self.cli("show", ORDER)
        await self.cli("wake", parent, *options)
        ended = await self.settle()
        assert not await self.findings()
        return ended


@pytest.fixture
def shop(durable, place, monkeypatch):
    return Shop(durable, place.open, monkeypatch)


# A lost report


@in_memory_and_on(*SHARED_STORES)
async def test_the_parent_gets_the_result_and_the_child_does_not_run_again(shop):
    await shop.begin()
    with shop.losing_reports():
        assert await shop.go() is None
    assert "does not run a child again" in await shop.findings()
    assert await shop.free() == Finished("piano")
    assert shop.done == ["piano"]


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("queue", ["", "far"])
@pytest.mark.parametrize("most_lookups", [200, 0])
@in_memory_only
async def test_the_parent_gets_a_failure_with_its_details(shop, is_lost, queue, most_lookups):
    shop.patch.setattr(parted_children, "_MOST_LOOKUPS", most_lookups)
    shop.functions["order"] = lambda run: shop.order(run, queue=queue or None)
    await shop.begin()
    if is_lost:
        with shop.losing_reports():
            await shop.go(succeeds=False)
    ended = await (shop.free() if is_lost else shop.go(succeeds=False))
    assert ended == Finished(["Failed", "no lorry", {"code": 7}])


@in_memory_only
async def test_the_parent_learns_that_its_child_was_cancelled(shop):
    await shop.begin()
    await cancel(shop.store, SHIPMENT, "too heavy")
    with shop.losing_reports():
        await shop.settle()
    assert await shop.free() == Finished(["Cancelled", "too heavy", None])


@pytest.mark.parametrize("cleanup_fails", [False, True])
@pytest.mark.parametrize("is_dropped", [False, True])
@in_memory_only
async def test_a_cancelled_parent_cleans_up(shop, cleanup_fails, is_dropped):
    @shop.define
    async def order(run):
        shipping = asyncio.create_task(shop.order(run))
        try:
            if is_dropped:
                await run.awaiting("changed my mind", bool)
                shipping.cancel()
                await run.awaiting("closed", bool)
            await shipping
        except Cancelled:
            await run.step("refund", shop.do, "refund")
            raise

    @shop.define
    async def shipment(run):
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            if cleanup_fails:
                raise GiveUp("the lorry has left") from None
            raise

    await shop.begin()
    if is_dropped:
        await signal(shop.store, ORDER, "changed my mind", True)
        await shop.settle()
    await cancel(shop.store, ORDER)
    with shop.losing_reports():
        assert await shop.settle() is None
    assert (await shop.free()).cancelled
    assert shop.done == ["refund"]


# A lost start


@pytest.mark.parametrize("queue", ["", "far"])
@in_memory_only
async def test_the_child_starts_as_its_call_says(shop, queue):
    options = {"queue": queue or None, "tags": {"customer": "42"}, "deadline": WEEK}
    shop.functions["order"] = lambda run: shop.order(run, **options)
    await shop.begin()
    await shop.store.delete(SHIPMENT)
    assert "passed its retention would then run again" in await shop.findings()
    await shop.free()
    child = await status(shop.store, SHIPMENT)
    assert (child.other_queue, child.due is None) == (queue, False)
    assert await shop.store.tags_of(SHIPMENT) == {"customer": "42"}
    assert await shop.go() == Finished("piano")


@pytest.mark.parametrize("reason", ["is old", "also sleeps"])
@in_memory_only
async def test_a_wake_that_may_have_another_purpose_starts_nothing(shop, reason):
    if reason == "is old":
        shop.patch.setattr(reuniting, "_SHORTEST_RETENTION", timedelta(0))
    else:
        shop.functions["order"] = lambda run: asyncio.gather(shop.order(run), run.sleep("z", WEEK))
    await shop.begin()
    await shop.store.delete(SHIPMENT)
    assert "`durable wake order/1 --start-children` starts" in await shop.cli("wake", ORDER)
    await shop.settle()
    assert await status(shop.store, SHIPMENT) is None
    await shop.free("--start-children")
    await shop.go()
    assert shop.done == ["piano"]


@pytest.mark.parametrize("kept", [keys.PARENT, keys.INPUT])
@pytest.mark.parametrize("has_gone_on", [False, True])
@in_memory_and_on("redis")
async def test_half_of_a_start_is_completed(shop, kept, has_gone_on):
    shop.patch.setattr(reuniting, "_SHORTEST_RETENTION", timedelta(0))
    await shop.begin()
    value = (await shop.store.checkpointer.load(SHIPMENT))[kept]
    await shop.store.delete(SHIPMENT)
    write = shop.store.arrive if kept == keys.INPUT else shop.store.checkpointer.supply
    await write(SHIPMENT, kept, value)
    await shop.settle()
    if has_gone_on:
        await shop.go()
    assert (await shop.free() or await shop.go()) == Finished("piano")
    assert shop.done == ["piano"]


@pytest.mark.parametrize("is_seen", [True, False])
@in_memory_and_on("sqlite", "redis")
async def test_a_link_that_is_lost_during_the_start_needs_no_operator(shop, is_seen):
    checkpointer = shop.store.checkpointer
    load = checkpointer.load
    lost = []

    async def load_and_lose(workflow, **options):
        records = await load(workflow, **options)
        if workflow != SHIPMENT or lost:
            return records
        lost.append(await shop.store.delete(SHIPMENT))
        return records if is_seen else {}

    shop.patch.setattr(checkpointer, "load", load_and_lose)
    await shop.begin()
    assert lost == [1]
    if offers(checkpointer, Footed):  # no other store loses writes under a running worker
        assert not await shop.findings()
    else:
        await shop.free()
    assert await shop.go() == Finished("piano")


@in_memory_only
async def test_the_fork_of_a_child_has_no_link(shop):
    await shop.begin()
    await shop.go()
    await fork(shop.store, SHIPMENT, "shipment/2", before="send")
    await shop.settle()
    assert not {keys.PARENT, keys.STARTED} & set(await shop.store.checkpointer.load("shipment/2"))


@in_memory_only
async def test_a_cancelled_parent_does_without_the_child(shop):
    @shop.define
    async def shipment(run):
        try:
            await run.awaiting("go", bool)
        finally:
            await run.awaiting("unloaded", bool)

    await shop.begin()
    await cancel(shop.store, ORDER)
    assert await shop.settle() is None
    assert not await shop.findings()
    await shop.store.delete(SHIPMENT)
    assert (await shop.free("--start-children")).cancelled
    assert await status(shop.store, SHIPMENT) is None


@pytest.mark.parametrize("where", ["shield", "cleanup"])
@in_memory_only
async def test_a_cancelled_parent_starts_a_child_that_it_still_needs(shop, where):
    @shop.define
    async def order(run):
        if where == "shield":
            return await asyncio.shield(shop.order(run))
        try:
            return await run.awaiting("paid", bool)
        except Cancelled:
            return await shop.order(run)

    await shop.begin()
    await cancel(shop.store, ORDER)
    assert await shop.settle() is None
    await shop.store.delete(SHIPMENT)
    await shop.free("--start-children")
    assert await shop.go() is not None
    assert shop.done == ["piano"]


@in_memory_only
async def test_tools_cope_with_a_request_and_start_nothing(shop):
    @shop.define
    async def order(run):
        await run.step("pay", shop.do, "pay")
        return await shop.order(run)

    await shop.begin()
    await shop.store.delete(SHIPMENT)
    await shop.cli("wake", ORDER)
    assert (await replay(shop.store, ORDER, order)).ok
    assert await status(shop.store, SHIPMENT) is None
    assert "life:lost" not in await shop.cli("show", ORDER)
    await shop.settle()
    assert await shop.go() == Finished("piano")
    assert (await replay(shop.store, ORDER, order)).ok
    await fork(shop.store, ORDER, "order/2", before="ship")
    assert not any("lost" in key for key in await shop.store.checkpointer.load("order/2"))


# Each way to have a child


@pytest.mark.parametrize("loss", ["start", "report"])
@pytest.mark.parametrize("way", ["after Again", "def", "job", "beside a retry"])
@in_memory_only
async def test_other_ways_to_have_a_child(shop, tmp_path, way, loss):
    async def again(run):
        return await shop.order(run) if await run.input(object) else Again(True)

    def plain(run: BlockingRun) -> object:
        return run.child("ship", SHIPMENT, "piano", returns=object)

    @BlockingClient(tmp_path / "unused.db").job(name="shipment")
    async def send(item: str) -> object:
        return await shop.do(item)

    async def of_job(run):
        return await run.child("ship", send.workflow, 1, {"item": "piano"}, queue="late")

    async def refuse():
        raise ConnectionError

    async def retrying(run):
        retry = durable_core.Retry(first=WEEK, most=WEEK)
        mail = asyncio.create_task(run.step("mail", refuse, retry=retry))
        try:
            return await shop.order(run)
        finally:
            mail.cancel()

    async def finish():
        if way != "job":
            return await shop.go()
        await Worker(shop.store, queues=["late"]).settle([send])
        return await shop.settle()

    ways = {"after Again": again, "def": workflow(plain), "job": of_job, "beside a retry": retrying}
    shop.functions["order"] = ways[way]
    await shop.begin()
    if loss == "start":
        await shop.store.delete(SHIPMENT)
    else:
        with shop.losing_reports():
            await finish()
    assert (await shop.free("--start-children") or await finish()) == Finished("piano")
    assert shop.done == ["piano"]


@pytest.mark.parametrize("count", [3, 24, pytest.param(60, marks=pytest.mark.slow)])
@in_memory_only
async def test_one_wake_frees_a_fan_out_whose_status_omits_calls(shop, count):
    @shop.define
    async def order(run):
        return await run.children("ship", "shipment", range(count), returns=int, at_once=count)

    await shop.begin()
    parent = ORDER if count <= 50 else (await shop.children())[0]
    records = await shop.store.checkpointer.load(parent)
    *_, reported, started = durable_flow.runtime.history.children(records).values()
    await shop.store.delete(started)
    with shop.losing_reports():
        await shop.go(reported)
    await shop.free(parent=parent)
    for one in await shop.store.workflows(prefix="shipment/", state="waiting"):
        await signal(shop.store, one.workflow, "go", True)
    assert await shop.settle() == Finished(list(range(count)))
    assert sorted(shop.done) == list(range(count))


class Envelope:
    """The default codec reads this output without an error, but as another value."""

    def encode(self, value):
        return json.dumps("sealed " + JsonCodec().encode(value))

    def decode(self, encoded):
        return JsonCodec().decode(json.loads(encoded).removeprefix("sealed "))


@pytest.mark.parametrize("loss", ["start", "report"])
async def test_only_the_applications_codec_finds_and_frees_a_parent(tmp_path, monkeypatch, loss):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url, codec=Envelope()) as store:
        shop = Shop(store, lambda: durable_core.open(url, codec=Envelope()), monkeypatch)
        await shop.begin()
        if loss == "start":
            await store.delete(SHIPMENT)
        else:
            with shop.losing_reports():
                await shop.go(succeeds=False)
        before = await store.checkpointer.load(ORDER)
        for words in ["doctor"], ["wake", ORDER], ["wake", ORDER, "--start-children"]:
            ran = await asyncio.to_thread(CliRunner().invoke, main, [*words, "--store", url])
            assert "this codec cannot" in " ".join(ran.output.split())
            assert "parent waits" not in ran.output
        await shop.settle()
        assert await store.checkpointer.load(ORDER) == before
        ended = await shop.free() or await shop.go(succeeds=False)
        assert ended == Finished(["Failed", "no lorry", {"code": 7}])


# No false alarms


@pytest.mark.parametrize("succeeds", [True, False])
@in_memory_only
async def test_twin_no_moment_of_a_healthy_family_is_reported(shop, place, succeeds):
    said = []

    def watch(owner, name):
        real = getattr(owner, name)

        async def watched(*arguments, **options):
            reply = await real(*arguments, **options)
            said.append(await Shop.findings(SimpleNamespace(store=other)))
            return reply

        shop.patch.setattr(owner, name, watched)

    async with place.open() as other:
        for name in "arrive", "pause", "finish", "fail":
            watch(shop.store, name)
        watch(shop.store.checkpointer, "supply")
        await shop.begin()
        assert await shop.go(succeeds=succeeds) is not None
    assert len(said) > 5
    assert not any(said)


@in_memory_only
async def test_twin_a_status_from_before_the_report_is_no_alarm(shop):
    @shop.define
    async def order(run):
        await shop.order(run)
        await run.awaiting("closed", bool)

    await shop.begin()
    outdated = await status(shop.store, ORDER)
    await shop.go()
    await shop.store.delete(SHIPMENT)  # as retention does
    assert await parted_children.find_parted(shop.store, [outdated]) == ({}, True)


@pytest.mark.parametrize("cancellable", [False, True])
@in_memory_only
async def test_twin_a_dropped_child_is_neither_named_nor_started(shop, cancellable):
    @shop.define
    async def order(run):
        shipping = asyncio.create_task(shop.order(run, cancellable=cancellable))
        await run.awaiting("changed my mind", bool)
        shipping.cancel()
        with suppress(StepFailed):
            await run.child("post", "shipment/2", returns=object)

    await shop.begin()
    await signal(shop.store, ORDER, "changed my mind", True)
    with shop.losing_reports():
        await shop.settle()
    await shop.store.delete(SHIPMENT)
    assert not await shop.findings()
    await shop.cli("wake", ORDER, "--start-children")
    await shop.settle()
    assert await status(shop.store, SHIPMENT) is None


@in_memory_and_on(*SHARED_STORES)
async def test_healthy_children_are_asked_for_in_bulk(shop):
    @shop.define
    async def order(run):
        await run.child("ship", run.workflow.replace("order", "shipment"), returns=object)

    for number in range(12):
        await start(shop.store, f"order/{number}")
    await shop.settle()
    parents = await shop.store.workflows(prefix="order/")
    shop.patch.setattr(parted_children, "_MOST_LOOKUPS", 0)
    calls = Counter()

    def count(owner, name):
        real = getattr(type(owner), name)

        def counted(*arguments, **options):
            calls[name] += 1
            return real(*arguments, **options)

        shop.patch.setattr(type(owner), name, counted)

    for name in "load", "history", "excerpt", "having":
        count(shop.store.checkpointer, name)
    count(shop.store, "workflows")
    assert await parted_children.find_parted(shop.store, parents) == ({}, True)
    assert calls.pop("workflows") <= 2
    assert calls == {"excerpt": 12, "having": 3}


# A real failover


@asynccontextmanager
async def behind_a_replica(monkeypatch):
    with servers.redis_replica() as pair, Proxy(pair.primary.url) as address:

        def fall_behind():
            pair.wait_until_in_sync()
            pair.link.refuse()
            pair.link.cut()

        def fail_over():
            pair.primary.kill()
            pair.promote()
            address.forward(pair.replica.url)

        async with durable_core.open(address.url) as store:
            shop = Shop(store, lambda: durable_core.open(address.url), monkeypatch)
            yield shop, fall_behind, fail_over


@pytest.mark.slow
async def test_a_replica_that_lacks_only_the_report_is_promoted(monkeypatch):
    """The child's finish depends on its report, so the child reports again. [RUN-CROSSING]"""
    async with behind_a_replica(monkeypatch) as (shop, fall_behind, fail_over):
        report_end = _parent.report_end

        async def report_to_the_old_primary(*arguments):
            monkeypatch.setattr(_parent, "report_end", report_end)
            await asyncio.to_thread(fall_behind)
            reply = await report_end(*arguments)
            await asyncio.to_thread(fail_over)
            return reply

        await shop.begin()
        monkeypatch.setattr(_parent, "report_end", report_to_the_old_primary)
        await shop.go()
        async with Worker(shop.store).running(shop.functions):
            assert await result(shop.store, ORDER, wait=timedelta(minutes=1)) == Finished("piano")
        assert shop.done == ["piano"]
