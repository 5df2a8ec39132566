"""Jobs wait for the locks and the connections that other jobs of their command hold."""

import sqlite3
from contextlib import closing
from datetime import timedelta
from functools import partial

import psycopg
import pytest
import sqlalchemy as sa
from django_project import PATIENCE, Project

from durable_conformance import servers
from durable_conformance.servers._server import wait_until
from durable_core import Failed, Finished
from durable_flow.blocking import BlockingClient

pytestmark = pytest.mark.slow

TASKS = """
import asyncio, time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

from asgiref.sync import sync_to_async
from django.db import connection, transaction

from durable_flow._bridge import contention
from durable_flow.django import atomic, job
from shop.models import Note

contention._WARN_AFTER = 0.0
contention._CHECK_EVERY = 0.1
if Path("impatient").exists():
    contention._GIVE_UP_AFTER = 0.0

def write():
    Note.objects.create()

def write_in_block():
    with transaction.atomic():
        Note.objects.count()
        write()
        nothing.delay()

@job(name="nothing")
def nothing(): ...

@job(name="work")
def work(kind: str, caller: str = "plain"):
    Path(f"ready {kind} {caller}").touch()
    while not Path("holds").exists():
        time.sleep(0.01)
    Path(f"began {kind}").touch()
    match kind:
        case "alone": write()
        case "block": write_in_block()
        case "enqueue": nothing.delay()
        case "asyncio.run": asyncio.run(Note.objects.acreate())

@job(name="awaits")
async def awaits():
    await sync_to_async(work)("block", "async")

@job(name="exactly_once")
@atomic
def exactly_once():
    write()

@job(name="holds")
def holds(after: int = 0):
    while len(list(Path().glob("ready *"))) < after:  # on SQLite no step begins under the lock
        time.sleep(0.01)
    with transaction.atomic():
        write()
        Path("holds").touch()
        while not Path("go on").exists():
            time.sleep(0.1)

@job(name="hurried", timeout=timedelta(seconds=0.1))
def hurried():
    write()

@job(name="blocks_itself")
def blocks_itself():
    with transaction.atomic():
        asyncio.run(Note.objects.acreate())

def session():
    with connection.cursor() as cursor:
        return cursor.execute("SELECT pg_backend_pid()").fetchone()[0]

@job(name="session")
def session_of(kind: str) -> int:
    if kind == "kept":
        return session()
    if kind == "in the step":
        session()  # its first thread has the only place
        return asyncio.run(sync_to_async(session)())
    with ThreadPoolExecutor() as pool:
        return pool.submit(asyncio.run, sync_to_async(session)()).result()

@job(name="places")
def places() -> int:
    from durable_flow.django._threads import _limit
    return _limit.get().size
"""
MODELS = "from django.db import models\nclass Note(models.Model): ...\n"
KINDS = ("alone", "block", "enqueue", "asyncio.run")
SOON = timedelta(seconds=PATIENCE)


def create_project(folder, url, **options):
    project = Project(folder, url)
    project.configure(options=options)
    project.write({"shop/tasks.py": TASKS, "shop/models.py": MODELS})
    notes = sa.Table("shop_note", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True))
    notes.create(sa.create_engine(url, poolclass=sa.NullPool))
    with BlockingClient(url) as client:
        client.connect()  # creates the store's tables
    return project


def assert_finished(client, jobs):
    for workflow in jobs:
        assert client.result(workflow, wait=SOON) == Finished(None)


@pytest.fixture
def on_sqlite(url_for, tmp_path):
    project = create_project(tmp_path, url_for("pysqlite"), timeout=0.05)
    with (tmp_path / "settings.py").open("a") as settings:
        settings.write("from datetime import timedelta\n")
        settings.write("DURABLE = {'OPTIONS': {'busy_timeout': timedelta(seconds=0.05)}}\n")
    with BlockingClient(project.url) as client:
        yield project, client


def test_jobs_wait_for_the_write_lock_that_another_job_holds(on_sqlite, tmp_path):
    project, client = on_sqlite
    jobs = {f"work/{kind}": {"kind": kind} for kind in KINDS}
    jobs |= {"holds/1": {"after": len(KINDS) + 1}, "awaits/1": None, "exactly_once/1": None}
    client.start_many(jobs)
    with project.worker("--option=busy_timeout=5"):
        wait_until(lambda: len(list(tmp_path.glob("began *"))) == len(KINDS), "all began", PATIENCE)
        wait_until(lambda: "for SQLite's write lock" in project.log, "a timeout", PATIENCE)
        (tmp_path / "go on").touch()
        assert_finished(client, jobs)
    with closing(sqlite3.connect(tmp_path / "app.db")) as connection:
        assert connection.execute("SELECT count(*) FROM shop_note").fetchone() == (6,)
    assert len(client.workflows(prefix="nothing/")) == 3


def test_a_job_does_not_wait_for_its_own_write_lock(on_sqlite):
    project, client = on_sqlite
    client.start("blocks_itself/1")
    with project.worker("--option=busy_timeout=5"):
        assert "database is locked" in client.result("blocks_itself/1", wait=SOON).reason


@pytest.fixture
def on_small_server(tmp_path):
    with servers.postgres(settings={"max_connections": "30", "fsync": "off"}) as server:
        project = create_project(tmp_path, server.url)
        with BlockingClient(project.url, connections=1) as client:
            yield project, client


def test_jobs_of_several_processes_wait_while_the_server_is_full(on_small_server, tmp_path):
    project, client = on_small_server
    client.start("places/1")
    with project.worker("--processes", "3"):
        wait_until(lambda: project.log.count(" runs ") == 3, "all processes run", PATIENCE)
        assert client.result("places/1", wait=SOON) == Finished(13)
        jobs = {f"holds/{number}": None for number in range(120)}
        client.start_many(jobs)
        wait_until(lambda: "has too many clients: raise" in project.log, "it is full", PATIENCE)
        others = {f"work/{kind}": {"kind": kind} for kind in KINDS} | {"awaits/1": None}
        client.start_many(others)
        (tmp_path / "go on").touch()
        assert_finished(client, jobs | others)


@pytest.mark.parametrize("job", ["hurried", "impatient"])
def test_the_wait_ends_at_the_timeout_of_the_job_or_at_its_limit(url_for, tmp_path, job):
    """The lock is that of a second database, so the worker can record the failure."""
    project = create_project(tmp_path, url_for("pysqlite"), timeout=0.05)
    (tmp_path / job).touch()
    (tmp_path / "holds").touch()
    store = f"sqlite:///{tmp_path}/store.db"
    workflow, value = ("hurried/1", None) if job == "hurried" else ("work/1", {"kind": "alone"})
    with closing(sqlite3.connect(tmp_path / "app.db")) as holder, BlockingClient(store) as client:
        holder.execute("BEGIN IMMEDIATE")
        client.start(workflow, value)
        with project.worker("--store", store):
            ended = client.result(workflow, wait=SOON)
    assert isinstance(ended, Failed)
    assert ("TimeoutError" if job == "hurried" else "database is locked") in ended.reason


def test_sync_to_async_in_a_plain_job_keeps_no_dead_connection(postgres_database, tmp_path):
    project = create_project(tmp_path, postgres_database)
    with (
        BlockingClient(project.url) as client,
        psycopg.connect(project.url, autocommit=True) as admin,
        project.worker("--concurrency", "1"),
    ):
        for kind in ("in the step", "in a thread of its own"):
            for number in range(2):
                client.start(f"session/{kind} {number}", {"kind": kind})
                ended = client.result(f"session/{kind} {number}", wait=SOON)
                assert isinstance(ended, Finished)
                admin.execute("SELECT pg_terminate_backend(%s, 60000)", [ended.value])


def test_a_worker_without_work_leaves_its_connections_to_others(postgres_database, tmp_path):
    project = create_project(tmp_path, postgres_database)
    project.configure(CONN_MAX_AGE=None)
    hurry = "from durable_flow.django import _connection_limit\n_connection_limit._UNUSED_FOR = 0.2"
    project.write({"shop/tasks.py": TASKS + hurry})
    with (
        BlockingClient(project.url) as client,
        psycopg.connect(project.url, autocommit=True) as admin,
        project.worker("--concurrency", "1"),
    ):
        for number in range(2):
            client.start(f"session/{number}", {"kind": "kept"})
            session = client.result(f"session/{number}", wait=SOON).value
            find = partial(
                admin.execute, "SELECT 1 FROM pg_stat_activity WHERE pid = %s", [session]
            )
            wait_until(lambda find=find: not find().fetchall(), "it is closed", PATIENCE)


STARTS_THREADS = """
import asyncio, threading
from asgiref.sync import sync_to_async
from durable_flow import workflow
from durable_flow.django import job

starters = []
start = threading.Thread.start

def note_starter(thread):
    starters.append((thread.name, threading.current_thread() is threading.main_thread()))
    start(thread)

threading.Thread.start = note_starter

@job
async def awaits() -> None:
    await sync_to_async(int)()
    await asyncio.to_thread(int)

def list_starters() -> dict[str, bool]:
    return {name: is_loop for name, is_loop in starters if name.startswith("durable ")}

@workflow
def plain(run) -> dict[str, bool]:
    run.step("awaits", awaits)
    return run.step("list", list_starters)
"""


def test_the_event_loop_starts_no_thread_for_a_workflow_or_its_queries(url_for, tmp_path):
    project = Project(tmp_path, url_for("pysqlite"))
    project.write({"shop/tasks.py": STARTS_THREADS})
    with BlockingClient(project.url) as client:
        client.start("plain/1")
        with project.worker():
            by_the_loop = client.result("plain/1", wait=SOON).value
    names = ("durable workflow plain/1", "durable async step_0", "durable step_0")
    assert [by_the_loop[name] for name in names] == [False, False, False]
