"""What depends on the server: two workers, stalls, and deadlines beside transactions."""

import asyncio
import itertools
import threading
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from functools import partial
from uuid import uuid4

import psycopg
import pytest
from entity_bench import Agenda, Alarm, Diary
from stall_stories import QUEUE, Deposit, Shop, stall_everywhere
from stalls import Stall

import durable_core
import durable_flow.runtime
from durable_conformance.servers.fixtures import shared_redis  # noqa: F401
from durable_flow import CurrentRequest, current_request, entity, joined
from durable_flow.runtime import Run, Worker

pytestmark = pytest.mark.slow
LONG = timedelta(minutes=2)
SHORT_LEASE = timedelta(seconds=0.3)


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def open_store(request, tmp_path):
    """Opens another connection to one empty store."""
    if request.param == "sqlite":
        return partial(durable_core.open, f"sqlite:///{tmp_path / 'store.db'}")
    if request.param == "postgres":
        url = request.getfixturevalue("postgres_database")
        return partial(durable_core.open, url)
    address, namespace = request.getfixturevalue("shared_redis"), f"test{uuid4().hex}"
    return partial(durable_core.open, address.url, namespace=namespace)


async def test_two_workers_run_each_message_once_and_one_at_a_time(open_store):
    """RUN-ENTITY-ORDER, RUN-ENTITY-ONCE, RUN-ENTITY-THEN"""
    running = set()

    async def work_alone(key: str) -> bool:
        is_alone = key not in running
        running.add(key)
        await asyncio.sleep(0.002)
        running.discard(key)
        return is_alone

    @entity
    async def log(run: Run, number: int, numbers: list[int]) -> list[int]:
        numbers.append(number)
        return numbers

    @entity
    async def counter(run: Run, number: int) -> None:
        request = current_request(run)
        if await run.step("work", work_alone, request.key):
            request.then(log, request.key, number)

    async def send_all(store, key):
        for number in range(6):
            await counter.send(store, key, number, once=number)
        await counter.ask(store, key, 6, once=6, timeout=LONG)
        return await log.ask(store, key, 7, once="last", timeout=LONG)

    async with (
        open_store() as first,
        open_store() as second,
        Worker(first).running([counter, log]),
        Worker(second).running([counter, log]),
    ):
        senders = [send_all(store, key) for store in (first, second) for key in "ab"]
        assert await asyncio.gather(*senders) == 4 * [[*range(8)]]


async def past(store, moment):
    while (now := await store.scheduler.now()) <= moment:  # noqa: ASYNC110
        await asyncio.sleep((moment - now).total_seconds())


# Each point waits for a lease to end. `test_stalls.py` runs the other stories in memory.
@pytest.mark.parametrize(
    ("open_store", "story"),
    [
        ("postgres", Deposit()),
        ("postgres", Deposit(steps=False)),
        ("redis", Deposit(steps=False)),
    ],
    indirect=["open_store"],
    ids=str,
)
async def test_a_worker_that_stalls_at_any_call_changes_nothing(
    story, open_store, bench, monkeypatch
):
    """RUN-ENTITY-STALL, RUN-CROSSING"""
    monkeypatch.setattr("durable_flow.entities._line.lines._PUT_OFF", timedelta(0))

    async def outlast_leases():
        await past(store, await store.scheduler.now() + 1.5 * SHORT_LEASE)

    @asynccontextmanager
    async def open_shop(point):
        async with open_store(queue=QUEUE, lease=SHORT_LEASE) as stalling:
            shop = Shop(store, point, bench, outlast_leases, steps=story.steps)
            yield shop, Stall(stalling, point)

    async with open_store() as store:
        await stall_everywhere(story, open_shop, is_guarded=True)


async def test_a_backlog_keeps_its_place_around_a_deadline_without_a_worker(open_store):
    """RUN-ENTITY-DEADLINE, RUN-ENTITY-TIME"""

    @entity(timers=Agenda.timers)
    async def auction(run: Run, word: str, agenda: Agenda) -> list[tuple[str, datetime]]:
        agenda.alarms["closed"] = deadline
        agenda.heard.append((word, current_request(run).arrived_at))
        return agenda.heard

    async with open_store() as store:
        for number in range(6):
            await auction.send(store, 1, "in time", once=number)
        deadline = await store.scheduler.now() + timedelta(milliseconds=2)
        await past(store, deadline + timedelta(milliseconds=2))
        await auction.send(store, 1, "late", once="late")
        async with Worker(store).running([auction]):
            heard = await auction.ask(store, 1, "last", once="last", timeout=LONG)
    assert [word for word, _ in heard] == [*6 * ["in time"], "closed", "late", "last"]
    times = [at for _, at in heard]
    assert (times, times[6]) == (sorted(times), deadline)


async def commit_when_waited_for(connection, url, working):
    """Commits once the worker waits for a lock, or has nothing to do."""
    waits = "select 1 from pg_stat_activity where datname = current_database()"
    waits += " and wait_event_type = 'Lock'"
    async with await psycopg.AsyncConnection.connect(url, autocommit=True) as observer:
        while not working.done() and not await (await observer.execute(waits)).fetchone():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    await connection.commit()


async def bid_in_a_slow_transaction(store, url, key, margin, in_pass):
    """Returns what a key hears, or `None` if the machine was too slow to send within `margin`.

    The transaction sends in that pass of the line, or after its last one. It commits too late.
    """
    diary = Diary().diary
    deadline = await store.scheduler.now() + margin
    passes, times = itertools.count(1), []

    async def bid():
        await diary.send(joined(store, connection), key, "in time", once="bid")
        times.append(await store.scheduler.now())
        await past(store, deadline + timedelta(milliseconds=100))

    async def run_line_slowly(*arguments):
        if next(passes) == in_pass:
            await bid()
        return await run_line(*arguments)

    run_line, diary._run_line = diary._run_line, run_line_slowly  # a line has no code of the user

    async def work():
        await Worker(store).settle([diary])
        if not times:
            await bid()
            await Worker(store).settle([diary])

    async with await psycopg.AsyncConnection.connect(url) as connection:
        await diary.send(store, key, Alarm("closed", deadline), once="arm")
        working = asyncio.create_task(work())
        await past(store, deadline)
        await commit_when_waited_for(connection, url, working)
        await working
        await connection.commit()
    async with Worker(store).running([diary]):
        await diary.ask(store, key, "late", once="late", timeout=LONG)
    heard = (await diary.state(store, key)).heard
    return [word for word, _ in heard] if times[0] < deadline else None


@pytest.mark.parametrize(
    ("_form", "in_pass"),
    [("as written", None), ("without steps", 1), ("as written", 2), ("as written", 3)],
    indirect=["_form"],
)
async def test_a_timer_waits_for_a_transaction_that_has_sent_in_time(postgres_database, in_pass):
    """RUN-ENTITY-DEADLINE"""
    async with durable_core.open(postgres_database) as store:
        for seconds in 1, 4, 16, 64:
            margin = timedelta(seconds=seconds)
            words = await bid_in_a_slow_transaction(
                store, postgres_database, seconds, margin, in_pass
            )
            if words is not None:
                break
    assert words == ["in time", "closed", "late"]


async def test_a_hanging_request_is_skipped_while_its_thread_runs(open_store):
    """RUN-ENTITY-HANG"""
    hangs, released = threading.Event(), threading.Event()

    @entity(steps=False)
    def plan(request: CurrentRequest, word: str, words: list[str]) -> list[str]:
        if word == "bad":
            assert threading.current_thread() is not threading.main_thread()
            hangs.set()
            released.wait()
        words.append(word)
        return words

    async with open_store(lease=timedelta(seconds=5)) as store:
        await plan.send(store, 1, "bad", once="bad")
        await store.begin(SHORT_LEASE, SHORT_LEASE)  # by a worker that the request blocks
        async with Worker(store).running([plan]):
            try:
                assert await asyncio.to_thread(hangs.wait, LONG.total_seconds())
                await durable_flow.runtime.cancel(store, "plan/1/bad", give_up="durable:request")
                assert await plan.ask(store, 1, "good", once="good", timeout=LONG) == ["good"]
            finally:
                released.set()


async def test_an_interrupted_step_that_becomes_a_call_of_then_pays_once(open_store):
    """RUN-ENTITY-MOVED"""
    paid, has_paid = set(), asyncio.Event()

    async def pay(key: str) -> None:
        paid.add(key)
        if not has_paid.is_set():
            has_paid.set()
            await asyncio.Event().wait()

    @entity
    async def outbox(run: Run, key: str) -> None:
        await run.step("pay", pay, key)

    @entity(name="account")
    async def old(run: Run, cents: int) -> int:
        await run.step("pay", pay, "of the step")
        return cents

    @entity(name="account", steps=False)
    def new(request: CurrentRequest, cents: int) -> int:
        request.then(outbox, 1, "of then")
        return cents

    async with open_store() as store:
        await old.send(store, 1, 500, once="payout")
        async with Worker(store, grace=SHORT_LEASE).running([old]):
            await has_paid.wait()
        async with Worker(store).running([new, outbox]):
            failed = await durable_flow.runtime.result(store, "account/1/payout", wait=LONG)
        assert "then() could repeat that work" in failed.reason
        await durable_flow.runtime.revive(store, "account/1/payout")
        async with Worker(store).running([old, outbox]):
            assert await old.ask(store, 1, 500, once="payout", timeout=LONG) == 500
    assert paid == {"of the step"}
