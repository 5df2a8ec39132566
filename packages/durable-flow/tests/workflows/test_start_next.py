"""Several runs for one key."""

import asyncio
import sqlite3
from contextlib import closing
from datetime import timedelta

import psycopg
import pytest
from shop import Shop

import durable_core
import durable_flow.runtime
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Failed, Finished, GiveUp
from durable_core.backend.sizes import SizeLimits
from durable_core.codec import set_limits
from durable_core.errors import Misconfigured, TooLarge
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import eager
from durable_flow.runtime import Again, Run, Worker, workflows
from durable_flow.store import current_store
from durable_flow.workflows import Started, _numbered
from durable_sqlite import _transaction

HOUR = timedelta(hours=1)
SERVERS = [pytest.param(name, marks=pytest.mark.slow) for name in ("postgres", "redis")]
in_memory = pytest.mark.parametrize("store", ["memory"], indirect=True)


@workflow
async def part(run: Run, version: str) -> str:
    return version


@workflow
async def deploy(run: Run, version: str) -> str | Again[str]:
    if version == "bad":
        raise GiveUp("bad")
    if version == "again":
        return Again("continued")
    built = await run.child("build", part, run.idempotency_key("build"), version)
    await run.awaiting("tested", bool)
    approved = await run.awaiting("approved", bool, timeout=timedelta(0), default=False)
    await run.tell("state", built)
    return f"{built} {approved}"


@pytest.fixture(params=["memory", "sqlite", *SERVERS])
async def store(request, tmp_path):
    if request.param == "memory":
        yield MemoryDurable()
        return
    url = f"sqlite:///{tmp_path}/shop.db"
    if request.param == "postgres":
        url = request.getfixturevalue("postgres_database")
    elif request.param == "redis":
        url = request.getfixturevalue("own_redis").url
    async with durable_core.open(url) as opened:
        yield opened


async def settle(store) -> None:
    await Worker(store).settle([deploy, part])


async def finish(store, key: str):
    await deploy.signal(store, key, "tested", True)
    await settle(store)
    return await deploy.result(store, key)


async def test_many_callers_start_one_run_after_each_kind_of_end(store):
    """RUN-START-NEXT"""
    assert await deploy.current(store, 7) == "7"
    for number, version in enumerate(["good", "bad", "cancelled", "again"], 1):
        runs = await asyncio.gather(*(deploy.start_next(store, 7, version) for _ in range(5)))
        key = f"7#{number}"
        assert {run.key for run in runs} == {key} == {await deploy.current(store, 7)}
        assert sum(run.is_new for run in runs) == 1
        await settle(store)
        if version == "cancelled":
            await deploy.cancel(store, key)
            await settle(store)
        elif version == "good":
            assert await finish(store, key) == Finished("good False")
    assert await deploy.start_next(store, 7, "other") == Started("7#4", is_new=False)


@in_memory
async def test_a_replacement_inherits_nothing(store):
    """RUN-START-NEXT-REPLACE"""
    old = await deploy.start_next(store, 7, "old", tags={"version": "old"}, deadline=HOUR)
    await settle(store)
    await deploy.signal(store, old.key, "approved", True)
    new = await deploy.start_next(store, 7, "new", replace=True)
    await settle(store)
    assert await deploy.result(store, old.key) == Failed("replaced by the next run", cancelled=True)
    assert await store.tags_of(deploy.id(new.key)) == {}
    assert await finish(store, new.key) == Finished("new False")


async def test_of_concurrent_replacements_one_stays_open(store):
    calls = (deploy.start_next(store, 7, "same", replace=True) for _ in range(4))
    keys = {run.key for run in await asyncio.gather(*calls)}
    await settle(store)
    assert keys == {"7#1", "7#2", "7#3", "7#4"}
    assert [key for key in keys if await deploy.result(store, key) is None] == ["7#4"]


async def test_numbers_outlast_retention_and_leave_nothing_in_lists(store):
    """RUN-START-NEXT-NUMBER"""
    await finish(store, (await deploy.start_next(store, 7, "old")).key)
    await store.sweep(await store.scheduler.now() + HOUR)
    assert await workflows(store) == []
    assert not any((await store.counts()).values())
    assert await deploy.start_next(store, 7, "new") == Started("7#2", is_new=True)


async def test_a_counter_that_is_lost_goes_on_from_the_highest_run(store):
    """RUN-START-NEXT-NUMBER"""
    for _ in range(11):
        await deploy.start_next(store, 7, "old", replace=True)
    await durable_flow.runtime.delete(store, "deploy/7#1")
    await durable_flow.runtime.delete(store, deploy.counter_id(7))
    assert await deploy.start_next(store, 7, "new") == Started("7#11", is_new=False)
    assert await deploy.start_next(store, 7, "new", replace=True) == Started("7#12", is_new=True)


@in_memory
async def test_a_run_of_a_plain_start_counts(store):
    await deploy.start(store, 7, "plain", queue="gpu")
    assert await deploy.start_next(store, 7, "new") == Started("7", is_new=False)


@pytest.mark.parametrize("commit", ["supply", "publish"])
async def test_a_caller_that_dies_after_a_commit_leaves_no_gap(store, monkeypatch, commit):
    await deploy.start_next(store, 7, "old")
    real = getattr(type(store.checkpointer), commit)

    async def dying(*args, **options):
        await real(*args, **options)
        raise OSError

    with monkeypatch.context() as patch, pytest.raises(OSError):  # noqa: PT012
        patch.setattr(type(store.checkpointer), commit, dying)
        await deploy.start_next(store, 7, "lost", replace=True)
    assert await deploy.current(store, 7) == "7#1"
    assert await deploy.start_next(store, 7, "new") == Started("7#1", is_new=False)
    assert await finish(store, "7#1") == Finished("old False")
    monkeypatch.setattr(_numbered, "_LEASE", timedelta(0))
    assert await deploy.start_next(store, 7, "new") == Started("7#2", is_new=True)
    assert await finish(store, "7#2") == Finished("new False")


@pytest.mark.parametrize("commit", ["supply", "publish"])
async def test_a_caller_that_stalls_starts_no_second_run(store, monkeypatch, commit):
    monkeypatch.setattr(_numbered, "_LEASE", timedelta(0))
    real = getattr(type(store.checkpointer), commit)
    has_stalled, may_go_on = asyncio.Event(), asyncio.Event()

    async def stalling(*args, **options):
        returned = await real(*args, **options)
        if not has_stalled.is_set():
            has_stalled.set()
            await may_go_on.wait()
        return returned

    monkeypatch.setattr(type(store.checkpointer), commit, stalling)
    slow = asyncio.create_task(deploy.start_next(store, 7, "slow"))
    await has_stalled.wait()
    assert await deploy.start_next(store, 7, "fast") == Started("7#1", is_new=True)
    may_go_on.set()
    assert await slow == Started("7#1", is_new=False)
    assert len(await workflows(store)) == 1


async def test_a_run_is_new_only_for_the_caller_that_took_over_with_an_equal_input(monkeypatch):
    shop = Shop()
    real = type(shop.store.checkpointer).publish

    async def stalling(*args, **options):
        monkeypatch.undo()
        returned = await real(*args, **options)
        shop.clock.advance(HOUR)
        assert await deploy.start_next(shop.store, 7, "same") == Started("7#1", is_new=True)
        monkeypatch.setattr(_numbered, "_LEASE", timedelta(0))  # so only this caller has stalled
        return returned

    monkeypatch.setattr(type(shop.store.checkpointer), "publish", stalling)
    assert await deploy.start_next(shop.store, 7, "same") == Started("7#1", is_new=False)


@in_memory
async def test_concurrent_callers_share_a_run_that_ends_before_the_loser_looks(store, monkeypatch):
    """RUN-START-NEXT"""
    real = type(store.checkpointer).supply

    async def overtaken(*args, **options):
        monkeypatch.undo()
        assert await deploy.start_next(store, 7, "winner") == Started("7#1", is_new=True)
        assert await finish(store, "7#1") == Finished("winner False")
        return await real(*args, **options)

    monkeypatch.setattr(type(store.checkpointer), "supply", overtaken)
    assert await deploy.start_next(store, 7, "loser") == Started("7#1", is_new=False)


async def test_a_bad_call_cancels_nothing():
    """RUN-START-NEXT-REPLACE"""
    store = MemoryDurable()
    set_limits(store, SizeLimits(value=1_000))
    await deploy.start_next(store, 7, "old")
    with pytest.raises(Misconfigured):
        await deploy.start_next(store, 7, 5, replace=True)
    with pytest.raises(TypeError):
        await deploy.start_next(store, 7, "new", replace=True, delay=5)
    with pytest.raises(TooLarge, match="deploy/7"):
        await deploy.start_next(store, 7, "x" * 2_000, replace=True)
    with pytest.raises(ValueError, match="#"):
        await deploy.start_next(store, "7#1", "new")
    assert await finish(store, "7#1") == Finished("old False")


def test_a_blocking_client_starts_runs_but_not_in_a_transaction(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/app.db") as client:
        assert client.start_next(deploy, 7, "old") == Started("7#1", is_new=True)
        assert client.start_next(deploy, 7, "new", replace=True).key == client.current(deploy, 7)
        with closing(sqlite3.connect(tmp_path / "app.db")) as connection:
            connection.execute("BEGIN IMMEDIATE")
            with pytest.raises(Misconfigured, match="after the commit"):
                client.joined(connection).start_next(deploy, 7, "new")
            joined = client.joined(connection)._client
            with pytest.raises(Misconfigured, match="after the commit"):
                asyncio.run(deploy.start_next(joined, 7, "new"))


def test_a_job_keeps_the_options_of_its_decorator(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/app.db") as client:

        @client.job(name="sync", queue="slow")
        def sync(source: int) -> None: ...

        run = client.start_next(sync, 7, {"source": 7})
        assert client.status(sync.workflow, run.key).other_queue == "slow"
        assert client.current(sync, 7) == "7#1"
        assert not hasattr(sync, "current")
        with pytest.raises(Misconfigured, match="would ignore"):
            client.start_next(sync.options(queue="fast"), 8, {"source": 8})
        with pytest.raises(Misconfigured, match="@workflow"):
            client.start_next("sync/8")


def test_eager_mode_runs_the_job_and_opens_no_store(tmp_path):
    client = BlockingClient(f"sqlite:///{tmp_path}/app.db")

    @client.job(name="sync")
    def sync(source: int = 0, pages: int = 1, *, factor: int = 1) -> int:
        return source + pages * factor

    with eager() as handles:
        assert client.current(sync, 7) == "7"
        assert client.start_next(sync, 7) == Started("7#1", is_new=True)
        with pytest.raises(Misconfigured, match="source"):
            client.start_next(sync, 7, {"source": "seven"})
        with pytest.raises(TypeError, match="start option"):
            client.start_next(sync, 7, source=7)
        assert client.start_next(sync, 7, {"pages": 2, "factor": 3}).key == "7#2"
        assert client.current(sync, 7) == "7#2"
        assert [handle.result() for handle in handles] == [Finished(1), Finished(6)]
    assert not list(tmp_path.iterdir())


def test_eager_mode_finds_or_replaces_a_run_that_waits():
    client, ran = BlockingClient("memory://"), []

    @client.job(name="sync")
    def sync(version: int) -> None:
        ran.append(version)

    @client.job(name="request")
    def request() -> None:
        client.start_next(sync, 7, {"version": 1})
        assert client.start_next(sync, 7, {"version": 2}) == Started("7#1", is_new=False)
        client.start_next(sync, 7, {"version": 3}, replace=True)

    with eager():
        request.delay()
        assert sync.handle("7#1").result().cancelled
    assert ran == [3]


def test_an_eager_job_starts_the_next_run(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/app.db") as client, eager():

        @client.job(name="plain")
        def plain() -> None:
            current_store().start_next(deploy, 7, "old")

        @client.job(name="awaited")
        async def awaited() -> None:
            await deploy.start_next(current_store(), 7, "new", replace=True)

        plain.delay()
        awaited.delay()
        assert client.current(deploy, 7) == "7#2"


async def test_a_step_of_a_plain_workflow_starts_the_next_run_under_crash_everywhere():
    def request() -> Started:
        return current_store().start_next(deploy, 7, "new")

    @workflow
    def release(run) -> str:
        return run.step("request", request).key

    assert (await crash_everywhere(release)).value == "7#1"


async def test_no_list_shows_a_counter_while_it_changes(store, monkeypatch):
    """RUN-COUNTER-HIDDEN"""
    real = type(store.checkpointer).publish
    seen = []

    async def look():
        await asyncio.sleep(0.002)  # a store's clock may count milliseconds
        listed = {one.workflow for one in [*await workflows(store), *await store.recent()]}
        seen.append((listed, sum((await store.counts()).values()), list(await store.workers())))

    async def publish(*args, **options):
        await look()
        await real(*args, **options)
        await look()

    monkeypatch.setattr(type(store.checkpointer), "publish", publish)
    await deploy.start_next(store, 7, "new")
    await look()
    assert seen == 3 * [({"deploy/7#1"}, 1, [])]


async def never_release(*_): ...


async def test_a_list_that_has_read_the_clock_earlier_shows_no_counter(tmp_path, monkeypatch):
    async with durable_core.open(f"sqlite:///{tmp_path}/runs.db") as store:
        monkeypatch.setattr(type(store.checkpointer), "release", never_release)
        earlier = _transaction.clock()
        await deploy.start_next(store, 7, "new")
        monkeypatch.setattr(_transaction.Tx, "tick", lambda tx: setattr(tx, "now", earlier))
        assert [one.workflow for one in await workflows(store)] == ["deploy/7#1"]
        assert (await store.counts())["running"] == 0


@pytest.mark.slow
async def test_a_list_that_began_earlier_shows_no_counter(postgres_database, monkeypatch):
    """RUN-COUNTER-HIDDEN: in Postgres, `now()` is the start of the transaction."""

    async with durable_core.open(postgres_database) as store:
        monkeypatch.setattr(type(store.checkpointer), "release", never_release)
        with psycopg.connect(postgres_database) as reader:
            reader.execute("SELECT now()")
            await deploy.start_next(store, 7, "new")
            listed = reader.execute("SELECT workflow FROM workflow_overview").fetchall()
    assert listed == [("deploy/7#1",)]


async def test_a_caller_that_is_overtaken_before_its_claim_starts_nothing(store, monkeypatch):
    """RUN-START-NEXT"""
    real = type(store.checkpointer).claim

    async def overtaken(*args):
        monkeypatch.undo()
        assert (await deploy.start_next(store, 7, "same")).is_new
        return await real(*args)

    monkeypatch.setattr(type(store.checkpointer), "claim", overtaken)
    assert await deploy.start_next(store, 7, "same") == Started("7#1", is_new=False)


@in_memory
async def test_numbers_begin_again_without_the_counter_and_the_runs(store):
    await deploy.start_next(store, 7, "old")
    await durable_flow.runtime.delete(store, "deploy/7#1")
    await durable_flow.runtime.delete(store, deploy.counter_id(7))
    assert await deploy.current(store, 7) == "7"
    assert await deploy.start_next(store, 7, "new") == Started("7#1", is_new=True)


@in_memory
async def test_a_numbered_key_of_a_plain_start_counts_as_a_run(store):
    await finish(store, (await deploy.start_next(store, 7, "old")).key)
    await deploy.start(store, "7#2", "plain")
    assert await deploy.start_next(store, 7, "new") == Started("7#2", is_new=False)
    await finish(store, await deploy.current(store, 7))
    assert await deploy.start_next(store, 7, "new") == Started("7#3", is_new=True)


@in_memory
async def test_several_numbered_keys_of_plain_starts_count_as_runs(store):
    await deploy.start_next(store, 7, "counted")
    for key in "7#2", "7#3":
        await deploy.start(store, key, "plain")
    assert await deploy.start_next(store, 7, "new") == Started("7#3", is_new=False)


async def test_other_keys_with_a_hash_are_keys_of_their_own(store):
    for key in ("C#", "C#2b", "#general", "C"):
        assert await deploy.start_next(store, key, "new") == Started(f"{key}#1", is_new=True)


async def test_a_slow_caller_does_not_bring_back_the_number_of_a_deleted_run(store, monkeypatch):
    """RUN-START-NEXT-NUMBER"""
    real = type(store.checkpointer).supply

    async def overtaken(*args):
        monkeypatch.undo()
        await deploy.start_next(store, 7, "fast")
        await durable_flow.runtime.delete(store, "deploy/7#1")
        return await real(*args)

    monkeypatch.setattr(type(store.checkpointer), "supply", overtaken)
    assert await deploy.start_next(store, 7, "slow", replace=True) == Started("7#2", is_new=True)


async def test_a_dead_caller_holds_up_its_key_only_for_a_while(monkeypatch):
    """RUN-START-NEXT: and the deadline does not count from the dead caller's reservation."""
    shop = Shop()

    async def die(*_):
        raise OSError

    with monkeypatch.context() as patch:
        patch.setattr(deploy, "start", die)
        with pytest.raises(OSError):
            await deploy.start_next(shop.store, 7, "lost")
        patch.setattr(_numbered, "_PATIENCE", 0.05)
        with pytest.raises(TimeoutError, match="deploy/7"):
            await deploy.start_next(shop.store, 7, "early")
    assert await deploy.runs(shop.store) == []
    shop.clock.advance(2 * HOUR)
    assert await deploy.start_next(shop.store, 7, "new", deadline=HOUR) == Started("7#1", True)
    assert await finish(shop.store, "7#1") == Finished("new False")


@pytest.mark.slow
async def test_the_counter_outlasts_a_run_that_redis_expires(own_redis):
    async with durable_core.open(own_redis.url, retention=timedelta(milliseconds=50)) as store:
        await part.start_next(store, 7, "old")
        await settle(store)
        async with asyncio.timeout(30):
            while await store.checkpointer.load("part/7#1"):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        assert await part.start_next(store, 7, "new") == Started("7#2", is_new=True)


async def test_a_run_keeps_its_idempotency_keys_if_a_restore_has_lost_its_counter():
    @workflow(name="charge")
    async def charge(run: Run, _order: str) -> str:
        return run.idempotency_key("charge")

    used = set()
    for store in MemoryDurable(), MemoryDurable():  # the second is the backup from before
        await charge.start_next(store, 7, "order")
        await Worker(store).settle([charge])
        used.add((await charge.result(store, "7#1")).value)
    assert len(used) == 1
