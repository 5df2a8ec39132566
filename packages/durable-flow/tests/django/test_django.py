"""Runs the tests of the Django project in `project`, and its commands."""

import json
import os
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import django
import pytest

from conformance.compatibility.releases import RELEASES
from durable_conformance import servers
from durable_core import Finished
from durable_core.backend.urls import normalize
from durable_flow.blocking import BlockingClient
from orm_worker import django_database

pytestmark = pytest.mark.slow

PROJECT = Path(__file__).parent / "project"
SOON = timedelta(seconds=60)


def command(*arguments, database):
    environment = {
        **os.environ,
        "PROJECT_DATABASE": json.dumps(database),
        "DJANGO_SETTINGS_MODULE": "settings",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    return {"args": [sys.executable, "-m", *arguments], "cwd": PROJECT, "env": environment}


def run(*arguments, database):
    options = command(*arguments, database=database)
    ended = subprocess.run(**options, capture_output=True, text=True, timeout=350)
    output = ended.stdout + ended.stderr
    assert ended.returncode == 0, output
    return output


@pytest.fixture(params=["sqlite", "postgres"])
def database(request, url_for, tmp_path):
    if request.param == "postgres":
        return django_database(url_for("psycopg"))
    return django_database(url_for("pysqlite")) | {
        "OPTIONS": {"transaction_mode": "IMMEDIATE"},
        "TEST": {"NAME": str(tmp_path / "test.db")},
    }


def test_the_store_in_the_test_database(database):
    checks = ["check_store.py", "check_in_memory.py", "check_async_steps.py", "check_start_next.py"]
    output = run("pytest", *checks, database=database)
    assert "teardown test databases" not in output


def test_entities(database):
    run("pytest", "check_entities.py", database=database)


def test_simulate(database):
    assert "teardown test databases" not in run("pytest", "check_simulate.py", database=database)


@pytest.mark.parametrize("database", ["sqlite"], indirect=True)
def test_the_console_can_require_permissions(database):
    run("pytest", "check_permissions.py", database=database)


@pytest.mark.parametrize("database", ["sqlite"], indirect=True)
def test_the_three_forms_of_start_next_agree(database):
    run("pytest", "check_start_next_cases.py", database=database)


def test_open_transactions(database):
    only_postgres = ["check_deadlocks.py"] if "postgres" in database["ENGINE"] else []
    run("pytest", "check_transactions.py", *only_postgres, database=database)


FIRST_REQUEST = """
from django.db import transaction
from durable_flow.django import client
from ledger.models import Entry
with transaction.atomic():
    Entry.objects.create(text="a")
    client.start("w")
"""


def test_the_first_start_of_a_process_needs_no_second_connection(own_postgres):
    with servers.pgbouncer(own_postgres, settings={"default_pool_size": "1"}) as pooler:
        database = django_database(pooler.url) | {"DISABLE_SERVER_SIDE_CURSORS": True}
        run("django", "migrate", "--run-syncdb", database=database)
        run("django", "shell", "-c", FIRST_REQUEST, database=database)
    with BlockingClient(own_postgres.url) as client:
        assert client.status("w").state == "due"


def test_the_helper_needs_no_file():
    files = "check_in_memory.py", "check_schedules.py"
    run("pytest", *files, database=django_database("sqlite:///unused.db"))


@pytest.mark.skipif(django.VERSION < (6,), reason="django.tasks needs Django 6")
def test_tasks(database):
    run("pytest", "check_tasks.py", database=database)


def test_jobs(database):
    run("pytest", "check_jobs.py", "check_withdraw.py", database=database)


ENQUEUE = """
from ledger.jobs import dies, dies_around_its_commit
dies.options(key=1).delay({marker!r})
dies_around_its_commit.options(key=1).delay({marker!r})
"""


@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_a_killed_job_runs_again_and_an_atomic_one_writes_once(database, url_for, tmp_path):
    """The command finds the jobs by itself. Each kills its worker at each of its points once."""
    run("django", "migrate", "--run-syncdb", database=database)
    run("django", "shell", "-c", ENQUEUE.format(marker=str(tmp_path / "kill")), database=database)
    options = command("django", "durable_worker", "-c1", "--option=lease=2", database=database)
    for _ in range(3):
        assert subprocess.run(**options, timeout=350).returncode == -signal.SIGKILL
    with subprocess.Popen(**options) as worker, BlockingClient(url_for("psycopg")) as client:
        try:
            plain = client.result("ledger.jobs.dies/1", wait=SOON)
            atomic = client.result("ledger.jobs.dies_around_its_commit/1", wait=SOON)
            schedules = [(one.name, one.zone) for one in client.schedules()]
        finally:
            worker.terminate()
    assert plain.value >= 2
    assert atomic == Finished(1)
    assert schedules == [("ledger.jobs.yearly", "America/Chicago")]
    count = "from ledger.models import Entry; Entry.objects.get(text__startswith='atomic')"
    run("django", "shell", "-c", count, database=database)


def test_the_checks_ask_for_immediate_transactions(url_for):
    assert "durable.W001" in run("django", "check", database=django_database(url_for("pysqlite")))


def test_the_worker_says_to_migrate_first(database):
    options = command("django", "durable_worker", database=database)
    ended = subprocess.run(**options, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1
    assert "manage.py migrate" in ended.stderr


def test_migrate_upgrades_the_tables_of_an_earlier_release(url_for):
    url = url_for("pysqlite")
    database = django_database(url)
    with closing(sqlite3.connect(database["NAME"])) as connection:
        connection.executescript((RELEASES["a24a3ba"].fixtures / "sqlite.sql").read_text())
    run("django", "migrate", database=database)
    with BlockingClient(url, create=False) as client:
        client.start("tagged", tags={"needs": "a table of a later migration"})
        assert len(client.workflows()) > 1


def test_steps_reconnect_after_a_postgres_restart(own_postgres):
    """The first attempt finds the kept connection broken, and the second has a new one."""
    database = django_database(own_postgres.url) | {"CONN_MAX_AGE": None}
    run("django", "migrate", "--run-syncdb", database=database)
    with subprocess.Popen(**command("django", "durable_worker", database=database)) as worker:
        try:
            for number in (1, 2):
                with BlockingClient(normalize(own_postgres.url)) as client:
                    client.start(f"tally/{number}")
                    assert client.result(f"tally/{number}", wait=SOON) == Finished(0)
                if number == 1:
                    own_postgres.restart()
        finally:
            worker.terminate()
    assert worker.returncode == 0
