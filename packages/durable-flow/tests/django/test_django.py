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
import psycopg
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


@pytest.fixture
def sqlite(url_for, tmp_path):
    return django_database(url_for("pysqlite")) | {
        "OPTIONS": {"transaction_mode": "IMMEDIATE"},
        "TEST": {"NAME": str(tmp_path / "test.db")},
    }


@pytest.fixture
def postgres(url_for):
    return django_database(url_for("psycopg"))


ON_SQLITE = [
    "check_entities.py",
    "check_jobs.py",
    "check_permissions.py",
    "check_simulate.py",
    "check_start_next.py",
    "check_start_next_cases.py",
    "check_store.py",
    "check_transactions.py",
    "check_withdraw.py",
]
# A flush takes long on Postgres, so it gets what differs there: an error breaks the transaction,
# and rows have locks. A check that SQLite skips has to be listed here.
ON_POSTGRES = {
    "store": [
        "check_store.py::test_the_client_joins_the_transaction",
        "check_store.py::test_a_step_may_nest_savepoints_other_steps_and_starts",
        "check_store.py::test_wrong_use_commits_nothing",
        "check_store.py::test_any_write_to_another_postgres_alias_is_refused",
        "check_store.py::test_reads_of_another_postgres_alias_work",
        "check_store.py::test_migrate_keeps_the_workflows_and_flush_asks",
    ],
    "transactions": [
        "check_async_steps.py",
        "check_deadlocks.py",
        "check_entities.py::test_a_message_commits_and_rolls_back_with_the_transaction",
        "check_jobs.py::test_other_arguments_leave_the_transaction_usable[worker]",
        "check_jobs.py::EagerSetting",
        "check_simulate.py::test_a_broken_transaction_of_the_test_is_explained",
        "check_transactions.py::test_a_caught_error_keeps_the_rows",
        "check_transactions.py::test_a_checkpoint_is_rolled_back_with_the_rows",
        "check_transactions.py::test_a_step_may_check_its_constraints",
        "check_transactions.py::test_a_commit_after_that_check_is_still_refused",
        "check_transactions.py::test_a_request_manages_workflows",
        "check_transactions.py::test_a_step_manages_workflows_in_its_transaction",
        "check_transactions.py::test_a_step_deletes_a_workflow_with_a_parent_and_a_child",
        "check_transactions.py::test_a_parent_and_its_child_are_revived_in_one_transaction",
    ],
}


def test_the_project_on_sqlite(sqlite):
    assert "teardown test databases" not in run("pytest", *ON_SQLITE, database=sqlite)


@pytest.mark.parametrize("part", ON_POSTGRES)
def test_the_project_on_postgres(postgres, part):
    assert "teardown test databases" not in run("pytest", *ON_POSTGRES[part], database=postgres)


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
def test_tasks(sqlite):
    run("pytest", "check_tasks.py", database=sqlite)


ENQUEUE = """
from django.core.management import call_command
from ledger.jobs import dies, dies_around_its_commit
call_command("migrate", run_syncdb=True)
dies.options(key=1).delay({marker!r})
dies_around_its_commit.options(key=1).delay({marker!r})
"""


def test_a_killed_job_runs_again_and_an_atomic_one_writes_once(
    postgres, postgres_database, tmp_path
):
    """The command finds the jobs by itself. Each kills its worker at each of its points once."""
    run("django", "shell", "-c", ENQUEUE.format(marker=str(tmp_path / "kill")), database=postgres)
    options = command("django", "durable_worker", "-c1", "--option=lease=2", database=postgres)
    for _ in range(3):
        assert subprocess.run(**options, timeout=350).returncode == -signal.SIGKILL
    with subprocess.Popen(**options) as worker, BlockingClient(postgres_database) as client:
        try:
            plain = client.result("ledger.jobs.dies/1", wait=SOON)
            atomic = client.result("ledger.jobs.dies_around_its_commit/1", wait=SOON)
            schedules = [(one.name, one.zone) for one in client.schedules()]
        finally:
            worker.terminate()
    assert plain.value >= 2
    assert atomic == Finished(1)
    assert schedules == [("ledger.jobs.yearly", "America/Chicago")]
    with psycopg.connect(postgres_database) as connection:
        rows = connection.execute("SELECT FROM ledger_entry WHERE text LIKE 'atomic%'")
        assert rows.rowcount == 1


def test_the_checks_ask_for_immediate_transactions(url_for):
    assert "durable.W001" in run("django", "check", database=django_database(url_for("pysqlite")))


def test_the_worker_says_to_migrate_first(postgres):
    options = command("django", "durable_worker", database=postgres)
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
