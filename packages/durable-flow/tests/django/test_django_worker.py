"""`manage.py durable_worker`: the connections of steps, and the schedules."""

import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from pathlib import Path

import psycopg
import pytest

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow.blocking import BlockingClient
from orm_worker import django_database

pytestmark = pytest.mark.slow

SOON = timedelta(seconds=90)
STEPS = Path(__file__).parent / "units"


class Project:
    """A settings module in a folder, with the app `work` from `units`."""

    def __init__(self, folder, url, client):
        self.folder, self.url, self.client = folder, url, client
        self.configure()

    def configure(self, durable=None, **database):
        settings = {
            "SECRET_KEY": "for tests",
            "TIME_ZONE": "Europe/Berlin",
            "INSTALLED_APPS": ["durable_flow.django", "work"],
            "DATABASES": {"default": django_database(self.url) | database},
            "DURABLE": durable or {},
        }
        lines = [f"{name} = {value!r}\n" for name, value in settings.items()]
        (self.folder / "settings.py").write_text("".join(lines))

    def spawn(self, *arguments, **environment):
        environment = {
            **os.environ,
            **environment,
            "DJANGO_SETTINGS_MODULE": "settings",
            "PYTHONDONTWRITEBYTECODE": "1",  # the settings may change within a second
            "PYTHONPATH": str(STEPS),
        }
        with (self.folder / "log").open("w") as log:
            command = [sys.executable, "-m", "django", *arguments]
            return subprocess.Popen(
                command, cwd=self.folder, env=environment, stdout=log, stderr=log
            )

    @property
    def log(self):
        return (self.folder / "log").read_text()

    @contextmanager
    def worker(self, *arguments, **environment):
        self.client.connect()
        with self.spawn("durable_worker", *arguments, **environment) as process:
            try:
                wait_until(lambda: " runs " in self.log or process.poll(), "it has begun", 90)
                yield
                process.send_signal(signal.SIGTERM)
                assert process.wait(60) == 0
            finally:
                process.kill()
                print(self.log)

    def run(self, workflow, value=None):
        self.client.start(workflow, value)
        return self.client.result(workflow, wait=SOON)


@pytest.fixture
def project(request, url_for, tmp_path):
    url = url_for(getattr(request, "param", "psycopg"))
    with BlockingClient(url) as client:
        yield Project(tmp_path, url, client)


@pytest.fixture
def admin(postgres_database):
    with psycopg.connect(postgres_database, autocommit=True) as connection:
        yield connection


def count_sessions(admin, wait_event="%"):
    """Counts those of steps."""
    query = (
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() "
        "AND query LIKE '%%/* step */' AND coalesce(wait_event, '') LIKE %s"
    )
    return admin.execute(query, [wait_event]).fetchone()[0]


@contextmanager
def blocked(project, admin, kind, count):
    """Starts workflows whose steps are stuck in a query until the block ends."""
    admin.execute("SELECT pg_advisory_lock(7)")
    workflows = [f"query/{kind} {number}" for number in range(count)]
    for workflow in workflows:
        project.client.start(workflow, kind)
    try:
        wait_until(lambda: project.client.counts()["running"] == count, "all have begun", 90)
        yield
    finally:
        admin.execute("SELECT pg_advisory_unlock(7)")
    for workflow in workflows:
        assert isinstance(project.client.result(workflow, wait=SOON), Finished)


def test_every_kind_of_step_reconnects(project, admin):
    project.configure(CONN_MAX_AGE=None, CONN_HEALTH_CHECKS=True)
    with project.worker():
        for kind in ("plain", "async", "insensitive", "to_thread", "in_thread"):
            before = project.run(f"query/{kind} before", kind)
            admin.execute("SELECT pg_terminate_backend(%s, 60000)", [before.value])
            after = project.run(f"query/{kind} after", kind)
            assert isinstance(after, Finished)
            assert after != before


def test_a_plain_step_keeps_its_connection_for_conn_max_age(project):
    project.configure(CONN_MAX_AGE=None)
    with project.worker("-c", "2"):
        sessions = {project.run(f"query/{number}", "plain").value for number in range(12)}
    assert len(sessions) < 12


@pytest.mark.parametrize(
    ("database", "arguments", "most"),
    [
        ({"CONN_MAX_AGE": None}, [], 20),
        ({}, ["-c", "50"], 30),
        ({"OPTIONS": {"pool": {"min_size": 1, "max_size": 3}}}, [], 3),
    ],
    ids=["default", "explicit", "pool"],
)
def test_steps_wait_for_a_connection(project, admin, database, arguments, most):
    """Meanwhile a step that needs none runs, and with a pool no step waits in the pool."""
    project.configure(**database)
    with project.worker(*arguments):
        for kind in ("plain", "async"):
            with blocked(project, admin, kind, 30):
                wait_until(lambda: count_sessions(admin, "advisory") >= most, "they query", 90)
                assert project.run(f"waiting_in_pool/{kind}") == Finished(0)
                assert count_sessions(admin, "advisory") == most
                if "OPTIONS" not in database:  # those that a thread has kept count too
                    wait_until(lambda: count_sessions(admin) == most, "no other is open", 90)


def test_no_place_is_lost(project):
    """Not by an error, a timeout or a step with two threads.

    `close()` gives it back early, and so does `close_all()` in an async step.
    """
    waits, go_on = project.folder / "waits", project.folder / "go on"
    with project.worker(MAX_CONNECTIONS="1"):
        assert project.run("mishaps/1") == Finished("survived")
        for name in "closes_early", "closes_all_early":
            project.client.start(f"{name}/1", None)
            wait_until(waits.exists, "it has closed its connection", 90)
            assert isinstance(project.run(f"query/beside {name}", "plain"), Finished)
            go_on.touch()
            assert isinstance(project.client.result(f"{name}/1", wait=SOON), Finished)
            waits.unlink()
            go_on.unlink()


def test_a_step_that_does_not_use_its_kept_connection_loses_it(project):
    project.configure(CONN_MAX_AGE=None)
    with project.worker(MAX_CONNECTIONS="1"), ExitStack() as stack:
        project.client.start("idles/1", None)
        stack.callback((project.folder / "go on").touch)
        wait_until((project.folder / "waits").exists, "its second step runs", 90)
        assert isinstance(project.run("query/1", "plain"), Finished)
        stack.close()
        assert isinstance(project.client.result("idles/1", wait=SOON), Finished)


def test_a_wait_for_a_connection_is_logged_and_has_a_limit(project, admin):
    with project.worker(MAX_CONNECTIONS="1", IMPATIENT="1"):
        with blocked(project, admin, "plain", 1):
            wait_until(lambda: count_sessions(admin, "advisory") == 1, "it queries", 90)
            assert "raise the size of Django's pool" in project.run("query/late", "plain").reason
    assert "and others wait for one" in project.log


@pytest.mark.parametrize("kind", ["plain", "async"])
def test_steps_keep_their_rate_after_a_wait_for_a_connection(project, admin, kind):
    """Eight steps need three more seconds after the first two. A busy machine only adds to that."""
    mails = [f"mail/{number}" for number in range(8)]
    with project.worker(MAX_CONNECTIONS="1", LONG_WAIT="1"):
        with blocked(project, admin, "plain", 1):
            wait_until(lambda: count_sessions(admin, "advisory") == 1, "it queries", 90)
            project.client.start_many(dict.fromkeys(mails, kind))
            wait_until(lambda: len(list(project.folder.glob("began *"))) == 8, "all wait", 90)
            wait_until(lambda: "only 1 of this worker's steps" in project.log, "it warns", 90)
            freed = time.time()
        sent = [project.client.result(mail, wait=SOON).value for mail in mails]
    assert max(sent) - freed > 2
    assert project.log.count("for a database connection") == 1


@pytest.mark.parametrize("project", ["pysqlite"], indirect=True)
def test_the_worker_applies_the_schedules(project):
    """`migrate` does not, and neither does the worker of another queue."""
    schedules = {
        "tick": {"cron": "* * * * * *", "missed": "last"},
        "query": {"cron": "0 3 1 1 *", "zone": "UTC", "missed": "none"},
        "query/2": {"cron": "@yearly", "input": "plain"},
    }
    project.configure({"SCHEDULES": schedules})
    assert project.spawn("migrate").wait() == 0, project.log
    with project.worker("--queue", "other"):
        wait_until(project.client.workers, "it asks for work, and handles SIGTERM", 90)
        assert project.client.schedules() == []
    with project.worker():
        wait_until(lambda: project.client.workflows(prefix="tick/", state="finished"), "a run", 90)
    assert {(one.name, one.zone, one.input) for one in project.client.schedules()} == {
        ("query", "UTC", None),
        ("query/2", "Europe/Berlin", '"plain"'),
        ("tick", "Europe/Berlin", None),
    }


@pytest.mark.parametrize("project", ["pysqlite"], indirect=True)
def test_the_worker_refuses_an_entry_that_needs_missed(project):
    project.configure({"SCHEDULES": {"tick": "@hourly"}})
    project.client.connect()
    assert project.spawn("durable_worker", "--burst").wait() != 0
    assert "schedule:tick needs missed=" in project.log


@pytest.mark.parametrize("project", ["pysqlite"], indirect=True)
def test_the_checks_refuse_a_list_of_schedules(project):
    project.configure({"SCHEDULES": ["tick"]})
    assert project.spawn("check").wait() == 1
    assert "durable.E002" in project.log
    assert "is a dict" in project.log


def test_a_schedule_in_ready_does_not_stop_the_first_migrate(project):
    assert project.spawn("migrate", SCHEDULE_IN_READY="1").wait() == 0, project.log
    assert "declare it in DURABLE['SCHEDULES']" in project.log
    assert project.spawn("check", SCHEDULE_IN_READY="1").wait() == 0, project.log
    assert [one.name for one in project.client.schedules()] == ["tick"]


PATCHING = """
from unittest import mock
from django.core.management import call_command
from durable_flow import django as integration

with mock.patch.object(integration, "worker_context", wraps=integration.worker_context) as context:
    with mock.patch("durable_flow.runtime.Worker.run"):
        call_command("durable_worker", "--concurrency", "3")
context.assert_called_once_with(max_connections=3)
"""


def test_the_command_enters_a_patched_worker_context(project):
    project.client.connect()
    with project.spawn("shell", "--command", PATCHING) as process:
        assert process.wait(90) == 0, project.log
