"""The concurrent calls for one limit share a commit, and keep their order."""

import asyncio
from datetime import timedelta

import psycopg
import pytest
from polling import until
from psycopg.types.json import Jsonb

import durable_postgres
from durable_conformance.proxy import Proxy
from durable_core.contract import Slot
from durable_core.errors import Fenced
from durable_flow import Limit
from durable_flow.runtime import Worker, start_many
from durable_postgres import _limit_calls

NOW = timedelta(0)
LONG = timedelta(hours=1)
BURST = 70
REFUSE = """
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''refused''; END';
CREATE TRIGGER refuse BEFORE INSERT ON workflow_waiter
FOR EACH ROW WHEN (NEW.workflow = 'w/60') EXECUTE FUNCTION refuse()
"""
of_both_kinds = pytest.mark.parametrize("keep", [None, LONG], ids=["concurrency", "rate"])


@pytest.fixture(autouse=True)
def no_bypass(monkeypatch):
    """Not even on a machine that stalls."""
    monkeypatch.setattr(_limit_calls, "_LONGEST_WAIT", 600.0)


@pytest.fixture
async def holders(durable):
    """Passes, against the order of their ids."""
    await start_many(durable, dict.fromkeys(f"w/{number:02}" for number in range(BURST)))
    turns = await durable.begin(NOW, LONG, limit=BURST)
    return sorted((turn.holder for turn in turns), key=lambda one: one.workflow, reverse=True)


def limit(most, keep=None, name="api"):
    return [Slot(name, "call", most, keep)]


def ask(store, holders, slots):
    return [asyncio.create_task(store.acquire(holder, slots, LONG)) for holder in holders]


def positions(standings):
    return [standing and standing.behind for standing in standings]


def with_slot(operator):
    return {workflow for (workflow,) in operator.execute("SELECT workflow FROM workflow_place")}


def lock(operator, name):
    operator.execute("SELECT workflow_lock_slots_v1(%s)", [Jsonb([{"name": name}])])


async def until_refused(operator, times):
    """Returns when so many statements have waited for a lock."""
    query = "SELECT virtualtransaction FROM pg_locks WHERE NOT granted"
    seen = set()
    await until(lambda: seen.update(operator.execute(query)) or len(seen) >= times)


@of_both_kinds
async def test_a_burst_takes_its_slots_in_few_commits(durable, holders, operator, keep):
    assert await asyncio.gather(*ask(durable, holders, limit(200, keep))) == [None] * BURST
    query = "SELECT count(*), count(DISTINCT xmin::text) FROM workflow_place"
    assert operator.execute(query).fetchone() == (BURST, 3)


async def test_passes_that_begin_together_ask_together(durable, operator):
    async def call() -> None:
        pass

    async def mail(run):
        await run.step("call", call, limit=Limit("api", per_hour=1_000))

    await start_many(durable, dict.fromkeys(f"mail/{number}" for number in range(20)))
    await Worker(durable).settle(mail)
    query = "SELECT count(*) FROM workflow_place GROUP BY xmin::text ORDER BY min(until)"
    by_commit = [slots for (slots,) in operator.execute(query)]
    assert sum(by_commit) == 20
    assert by_commit[0] > 1  # all, unless a busy machine makes some passes yield


@pytest.mark.parametrize(("most", "callers", "commits"), [(5, 5, 5), (20, 20, 5), (5, BURST, 1)])
async def test_a_narrow_limit_is_asked_at_its_own_pace_unless_the_line_is_long(
    durable, holders, operator, most, callers, commits
):
    await asyncio.gather(*ask(durable, holders[:callers], limit(most)))
    query = "SELECT count(DISTINCT xmin::text) FROM workflow_place"
    assert operator.execute(query).fetchone() == (commits,)


async def test_a_burst_frees_its_slots_in_few_commits(durable, holders, operator):
    operator.execute(
        "CREATE TABLE commits (id bigint); CREATE RULE note AS ON DELETE TO workflow_place "
        "DO ALSO INSERT INTO commits SELECT txid_current() WHERE OLD.name = 'api'"
    )
    await asyncio.gather(*ask(durable, holders[:30], limit(30)))
    await asyncio.gather(*(durable.vacate(one, limit(30), LONG) for one in holders[:30]))
    assert with_slot(operator) == set()
    assert operator.execute("SELECT count(DISTINCT id) FROM commits").fetchone() == (1,)


@of_both_kinds
async def test_a_burst_keeps_its_order(durable, holders, keep):
    """[LIM-ORDER]"""
    standings = await asyncio.gather(*ask(durable, holders, limit(5, keep)))
    assert positions(standings) == [None] * 5 + list(range(BURST - 5))


@pytest.mark.slow
@of_both_kinds
async def test_bursts_of_two_processes_do_not_exceed_a_limit(durable, other, holders, keep):
    """[LIM-SLOTS]"""
    slots = limit(40, keep)
    calls = ask(durable, holders[::2], slots) + ask(other, holders[1::2], slots)
    assert (await asyncio.gather(*calls)).count(None) == 40


@pytest.mark.slow
async def test_a_refused_and_a_fenced_call_leave_the_others_in_order(durable, holders, operator):
    operator.execute(REFUSE)
    await durable.delete("w/30")
    ends = await asyncio.gather(*ask(durable, holders, limit(1)), return_exceptions=True)
    by_id = {holder.workflow: end for holder, end in zip(holders, ends, strict=True)}
    assert isinstance(by_id.pop("w/60"), psycopg.errors.RaiseException)
    assert isinstance(by_id.pop("w/30"), Fenced)
    assert positions(by_id.values()) == [None, *range(BURST - 3)]


@pytest.mark.slow
async def test_a_burst_keeps_its_order_while_the_limit_is_locked(durable, holders, operator):
    with operator.transaction():
        lock(operator, "api")
        calls = ask(durable, holders, limit(1))
        await until_refused(operator, 7)
        assert await durable.acquire(holders[0], limit(1, name="other"), LONG) is None
    assert positions(await asyncio.gather(*calls)) == [None, *range(BURST - 1)]


@of_both_kinds
async def test_a_call_that_is_cancelled_in_line_takes_no_slot(durable, holders, operator, keep):
    calls = ask(durable, holders, limit(BURST, keep))
    await asyncio.sleep(0)
    calls.pop(50).cancel()
    await asyncio.gather(*calls)
    assert {one.workflow for one in holders} - with_slot(operator) == {holders[50].workflow}


async def test_a_cancelled_call_is_not_retried(durable, holders, operator):
    with operator.transaction():
        lock(operator, "locked")
        (cancelled,) = ask(durable, holders[:1], limit(2, LONG) + limit(2, name="locked"))
        await until_refused(operator, 1)
        cancelled.cancel()
        assert await asyncio.wait_for(durable.acquire(holders[1], limit(2, LONG), LONG), 20) is None
    await durable.aclose()
    assert with_slot(operator) == {holders[1].workflow}


@pytest.mark.slow
async def test_a_release_does_not_overtake_its_cancelled_call(url, holders, operator):
    with Proxy(url) as proxy:
        async with durable_postgres.open(proxy.url) as store:
            proxy.delay(requests=timedelta(seconds=0.7))
            (cancelled,) = ask(store, holders[:1], limit(1))
            await asyncio.sleep(0.1)
            proxy.delay()
            cancelled.cancel()
            await store.vacate(holders[0], limit(1), LONG)
    assert with_slot(operator) == set()


async def test_a_cancelled_release_still_frees_its_slot(durable, holders, operator):
    await durable.acquire(holders[0], limit(1), LONG)
    release = asyncio.create_task(durable.vacate(holders[0], limit(1), LONG))
    await asyncio.sleep(0)
    release.cancel()
    await until(lambda: not with_slot(operator))


async def test_a_slot_changes_hands_while_newcomers_are_stuck(durable, holders, operator):
    first, second, newcomer = holders[:3]
    with operator.transaction():
        lock(operator, "a lock")
        calls = ask(durable, [first, second], limit(1))
        (stuck,) = ask(durable, [newcomer], limit(1) + limit(1, name="a lock"))
        assert positions(await asyncio.gather(*calls)) == [None, 0]
        await durable.vacate(first, limit(1), LONG)
        assert await durable.acquire(second, limit(1), LONG) is None
    assert (await stuck).behind == 0


@pytest.mark.slow
async def test_calls_pass_one_that_stays_stuck(durable, holders, operator, monkeypatch):
    """[ANY-ENDS]"""
    monkeypatch.setattr(_limit_calls, "_LONGEST_WAIT", 0.1)
    with operator.transaction():
        lock(operator, "a lock")
        (stuck,) = ask(durable, holders[:1], limit(9) + limit(9, name="a lock"))
        for later in holders[1:3], holders[3:5]:
            assert await asyncio.gather(*ask(durable, later, limit(9))) == [None, None]
    assert await stuck is None


async def test_each_call_gives_up_on_a_locked_limit(durable, holders, operator, monkeypatch):
    """[ANY-ENDS]"""
    monkeypatch.setattr(_limit_calls, "PATIENCE", 0.1)
    with operator.transaction():
        lock(operator, "api")
        for holder, call in zip(holders[:2], ask(durable, holders[:2], limit(1)), strict=True):
            with pytest.raises(psycopg.errors.LockNotAvailable, match=f"of '{holder.workflow}'"):
                await call


@pytest.mark.slow
async def test_a_lost_reply_fails_only_its_group(url, holders, operator):
    """To ask again takes no second slot."""
    slots = limit(BURST, LONG)
    with Proxy(url) as proxy:
        async with durable_postgres.open(proxy.url) as store:
            proxy.lose_reply(b"w/69")
            ends = await asyncio.gather(*ask(store, holders, slots), return_exceptions=True)
            assert all(isinstance(end, psycopg.OperationalError) for end in ends[:32])
            assert ends[32:] == [None] * (BURST - 32)
            assert await asyncio.gather(*ask(store, holders, slots)) == [None] * BURST
    assert operator.execute("SELECT count(*) FROM workflow_place").fetchone() == (BURST,)
