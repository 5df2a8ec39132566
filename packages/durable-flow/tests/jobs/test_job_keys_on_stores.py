"""`key` and `waiting_key` on real stores, with concurrent callers, workers and transactions."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from itertools import count

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

import durable_core
from durable_core import Failed, Finished, Retry
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import Snooze, current_job, eager
from durable_flow.runtime import Worker
from durable_flow.sqlalchemy import transactional
from orm_worker import Base, Row

pytestmark = pytest.mark.slow

PATIENCE = 60  # seconds
in_sql = pytest.mark.parametrize("url", ["pysqlite", "psycopg"], indirect=True)


@pytest.fixture(params=["pysqlite", "psycopg", "redis"])
def url(request, url_for):
    if request.param == "redis":
        return request.getfixturevalue("own_redis").url
    return url_for(request.param)


@pytest.fixture
def client(url):
    with BlockingClient(url) as client:
        client.connect()
        yield client


@pytest.fixture
def sessions(url):
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    Base.metadata.create_all(engine)
    return sessionmaker(engine)


@contextmanager
def working(url, job):
    """Runs a worker with a store and an event loop of its own."""
    stop = threading.Event()

    async def work():
        async with durable_core.open(url) as store, Worker(store).running([job]):
            await asyncio.to_thread(stop.wait)

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(asyncio.run, work())
        try:
            yield
        finally:
            stop.set()
        worker.result()


def settle(client, job):
    client.call(lambda store: Worker(store).settle([job]))


def ids_in(sessions):
    with sessions() as session:
        return set(session.scalars(sa.select(Row.id)))


class Runs:
    """What the runs of one key have seen when they began. Every third one fails."""

    def __init__(self, read):
        self._read = read
        self._numbers = count(1)
        self._alone = threading.Lock()
        self._changed = threading.Condition()
        self.seen = set()
        self.overlaps = 0

    def run(self):
        if not self._alone.acquire(blocking=False):
            self.overlaps += 1
            return
        try:
            changes = self._read()
            with self._changed:
                self.seen |= changes
                self._changed.notify_all()
                self._changed.wait(0.01)  # lets calls come while it runs
        finally:
            self._alone.release()
        if next(self._numbers) % 3 == 0:
            raise OSError

    def check(self, url, job, change):
        """Four callers make changes, and each waits for a run that sees its last one."""

        def call(caller):
            for number in range(100 * caller, 100 * caller + 4):
                change(number)
                with self._changed:
                    assert self._changed.wait_for(lambda n=number: n in self.seen, PATIENCE)

        with ExitStack() as stack:
            for _ in range(2):
                stack.enter_context(working(url, job))
            list(stack.enter_context(ThreadPoolExecutor(4)).map(call, range(4)))
        assert self.overlaps == 0


def test_a_run_follows_each_call_and_none_overlap(url, client):
    changes = set()
    runs = Runs(changes.copy)
    job = client.job(runs.run, name="index")

    def change(number):
        changes.add(number)
        job.options(waiting_key=1).delay()

    runs.check(url, job, change)


@in_sql
def test_a_run_follows_each_commit_and_none_overlap(url, client, sessions):
    runs = Runs(lambda: ids_in(sessions))
    job = client.job(runs.run, name="index")

    def change(number):
        with sessions.begin() as session:
            job.options(waiting_key=1, connection=session).delay()
            session.add(Row(id=number))

    runs.check(url, job, change)


@pytest.mark.parametrize("url", ["psycopg"], indirect=True)
def test_transactions_that_queue_up_for_a_finished_key_do_not_deadlock(client, sessions):
    job = client.job(lambda: None, name="index")

    def call(_):
        with sessions.begin() as session:
            job.options(waiting_key=1, connection=session).delay()
            session.execute(sa.text("SELECT pg_sleep(0.005)"))  # lets the others queue up

    with ThreadPoolExecutor(8) as pool:
        for _ in range(3):
            list(pool.map(call, range(8)))
            settle(client, job)
    assert [listed.state for listed in client.workflows()] == ["finished"]


def test_the_same_holds_for_threads_in_eager_mode():
    changes = set()
    runs = Runs(changes.copy)
    job = BlockingClient("sqlite:///never-opened.db").job(runs.run, name="index")

    def call(number):
        changes.add(number)
        try:
            job.options(waiting_key=1).delay()
        except OSError:
            return

    with eager(), ThreadPoolExecutor(4) as pool:
        list(pool.map(call, range(100)))
    assert (runs.seen, runs.overlaps) == (changes, 0)


@in_sql
def test_a_job_that_is_running_before_the_commit_does_not_count(url, client, sessions):
    began, may_end = threading.Event(), threading.Event()
    seen = []

    @client.job(name="index")
    def index(text):
        seen.append((text, ids_in(sessions)))
        began.set()
        assert may_end.wait(PATIENCE)

    handle = index.options(waiting_key=1).delay("first")
    with working(url, index):
        assert began.wait(PATIENCE)
        with sessions.begin() as session:
            index.options(waiting_key=1, connection=session).delay("second")
            session.add(Row(id=1))
            may_end.set()
        assert handle.result(wait=timedelta(seconds=PATIENCE)) == Finished(None)
    assert seen == [("first", set()), ("second", {1})]


@pytest.mark.parametrize("url", ["psycopg"], indirect=True)  # SQLite has one writer at a time
def test_a_job_that_is_joined_does_not_begin_before_the_commit(client, sessions):
    seen = []
    job = client.job(lambda text: seen.append((text, ids_in(sessions))), name="index")
    job.options(waiting_key=1).delay("first")
    with sessions.begin() as session:
        job.options(waiting_key=1, connection=session).delay("second")
        session.add(Row(id=1))
        settle(client, job)
    settle(client, job)
    assert seen == [("first", {1})]


@pytest.mark.parametrize(
    ("url", "earlier"), [("pysqlite", None), ("pysqlite", 0), ("psycopg", 1)], indirect=["url"]
)
def test_a_rollback_changes_nothing(client, sessions, earlier):
    runs = []

    @client.job(name="invert")
    def invert(number):
        runs.append(number)
        return 1 / number

    if earlier is not None:
        invert.options(waiting_key=1).delay(earlier)
        settle(client, invert)
    before = (client.workflows(), list(runs))
    with sessions() as session:
        invert.options(waiting_key=1, connection=session).delay(2)
        session.rollback()
    settle(client, invert)
    assert (client.workflows(), runs) == before


@pytest.mark.parametrize(("url", "earlier"), [("pysqlite", 0), ("psycopg", 1)], indirect=["url"])
def test_a_handle_has_no_end_of_the_run_before_its_open_transaction(client, sessions, earlier):
    """RUN-JOB-WAITING-KEY-RESULT"""
    job = client.job(lambda number: 1 / number, name="invert", retry=Retry(attempts=1))
    job.options(waiting_key=1).delay(earlier)
    settle(client, job)
    with ThreadPoolExecutor(1) as pool:
        with sessions.begin() as session:
            handle = job.options(waiting_key=1, connection=session).delay(2)
            waiting = pool.submit(handle.result, wait=timedelta(seconds=PATIENCE))
            early = [handle.result(), handle.result(wait=timedelta(seconds=0.05))]
        settle(client, job)
    assert (early, waiting.result()) == ([None, None], Finished(0.5))


@in_sql
def test_a_transactional_job_can_enqueue_its_own_key(client, sessions):
    failed = []

    @transactional(sessions)
    def on_failure(session, number):
        failed.append((number, current_job().key))

    @client.job(name="count", on_failure=on_failure)
    @transactional(sessions)
    def count_up(session, number):
        session.add(Row(id=number))
        if number == 3:
            raise OSError(current_job().attempt)
        count_up.options(waiting_key=1, connection=session).delay(number + 1)

    handle = count_up.options(waiting_key=1).delay(1)
    settle(client, count_up)
    assert (ids_in(sessions), failed) == ({1, 2}, [(3, handle.key)])
    assert handle.result().reason.endswith("OSError: 1")


def test_only_a_repeated_key_makes_the_caller_read(client, monkeypatch):
    job = client.job(lambda number: 1 / number, name="invert").options(key=1)
    with monkeypatch.context() as patch:
        patch.setattr(client, "result", None)
        handle = job.delay(0)
    settle(client, job.workflow)
    assert isinstance(handle.result(), Failed)
    assert not job.delay(0).enqueued


@in_sql
def test_a_key_that_the_same_transaction_has_cancelled_is_noticed(client, sessions):
    job = client.job(lambda: None, name="remind").options(key=1)
    handle = job.delay()
    with sessions.begin() as session:
        client.joined(session).cancel(handle.id)
        assert not job.options(connection=session).delay().enqueued


@pytest.mark.parametrize("url", ["psycopg"], indirect=True)
def test_a_run_follows_each_commit_of_a_call_from_sql_or_python(url, client, sessions):
    runs = Runs(lambda: ids_in(sessions))
    job = client.job(runs.run, name="index")

    def change(number):
        with sessions.begin() as session:
            if number % 3:
                session.execute(sa.text("SELECT durable_enqueue('index', '1')"))
            else:
                job.options(waiting_key=1, connection=session).delay()
            session.add(Row(id=number))

    runs.check(url, job, change)


@in_sql
def test_a_transaction_that_is_passed_takes_over_fifty_waiting_keys(client, sessions):
    @client.job(name="reindex")
    def reindex(): ...

    with sessions.begin() as session:
        handles = [
            reindex.options(waiting_key=key, connection=session).delay() for key in range(60)
        ]
    assert handles[-1].status().state == "due"


@in_sql
def test_a_snooze_rolls_back_the_rows_and_the_jobs_of_a_transactional_job(client, sessions):
    @client.job(name="mail")
    def mail(): ...

    @client.job(name="poll")
    @transactional(sessions)
    def poll(session):
        session.add(Row(id=1))
        session.flush()
        mail.options(key=1, connection=session).delay()
        raise Snooze(timedelta(hours=1))

    handle = poll.delay()
    settle(client, poll)
    assert (handle.status().state, mail.handle(1).status()) == ("sleeping", None)
    with sessions.begin() as session:
        session.add(Row(id=1))  # which neither a row nor a lock prevents


def test_each_job_is_either_withdrawn_or_runs_and_a_withdrawn_one_can_run_again(url, client):
    """RUN-JOB-WITHDRAW, RUN-JOB-RERUN"""
    ran = []

    @client.job(name="export")
    async def export(month: int) -> None:
        ran.append(month)

    def enqueue_and_withdraw(month):
        handle = export.options(delay=timedelta(milliseconds=2 * month) or None).delay(month)
        return handle, handle.withdraw()

    wait = timedelta(seconds=PATIENCE)
    with working(url, export), ThreadPoolExecutor(4) as pool:
        calls = list(pool.map(enqueue_and_withdraw, range(20)))
        calls.append(enqueue_and_withdraw(1_000_000))
        assert calls[-1][1]
        for handle, is_withdrawn in calls:
            assert isinstance(handle.result(wait=wait), Failed if is_withdrawn else Finished)
        assert len(ran) == sum(not is_withdrawn for _, is_withdrawn in calls)
        for handle, is_withdrawn in calls:
            assert handle.rerun() == bool(is_withdrawn)
            assert handle.result(wait=wait) == Finished(None)
    assert sorted(ran) == [*range(20), 1_000_000]


@in_sql
def test_a_transactional_job_that_runs_again_commits_once(client, sessions):
    """RUN-JOB-RERUN"""
    numbers = count(1)

    @client.job(name="book", retry=Retry(first=timedelta(minutes=10)))
    @transactional(sessions)
    def book(session):
        session.add(Row(id=(number := next(numbers))))
        if number == 1:
            raise ConnectionError

    handle = book.delay()
    settle(client, book)
    handle.cancel()
    settle(client, book)
    assert handle.rerun()
    settle(client, book)
    assert (handle.rerun(), ids_in(sessions)) == (False, {2})
