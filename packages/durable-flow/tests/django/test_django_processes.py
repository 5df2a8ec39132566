"""`manage.py durable_worker --processes`."""

import os
import signal
import sys
from datetime import timedelta
from pathlib import Path

import psycopg
import pytest
from supervised import PATIENCE, supervised

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow.blocking import BlockingClient
from orm_worker import django_database

pytestmark = pytest.mark.slow

MANAGE = """
import os, sys
from django.core.management import execute_from_command_line

os.chdir(os.path.dirname(__file__))
os.write(1, b"manage.py has run\\n")
execute_from_command_line(sys.argv)
"""
CALL = """
import sys, django
from django.core.management import call_command

sys.path.append(sys.argv[1])
django.setup()
call_command("durable_worker", processes=2)
"""
APPS = str(Path(__file__).parent / "units")


def configure(folder, url, cron="0 3 1 1 *", **database):
    settings = {
        "SECRET_KEY": "for tests",
        "INSTALLED_APPS": ["durable_flow.django", "work"],
        "DATABASES": {"default": django_database(url) | database},
        "DURABLE": {"SCHEDULES": {"tick": {"cron": cron, "missed": "last"}}},
    }
    lines = [f"{name} = {value!r}\n" for name, value in settings.items()]
    (folder / "elsewhere.py").write_text("".join(lines))


def test_each_process_is_the_projects_own_command(tmp_path, url_for):
    """With `--settings` and `--pythonpath`. Only the first applies the schedules."""
    url = url_for("pysqlite")
    site = tmp_path / "site"
    site.mkdir()
    (site / "manage.py").write_text(MANAGE)
    configure(site, url)
    options = ["--settings", "elsewhere", "--pythonpath", APPS, "--processes", "2"]
    command = [sys.executable, "site/manage.py", "durable_worker", *options]
    with BlockingClient(url) as client:
        client.connect()
        with supervised(tmp_path, command) as running:
            workers = running.workers(2)
            assert running.log.count("manage.py has run") == 3
            configure(site, url, cron="30 4 1 1 *")
            os.kill(workers[1], signal.SIGKILL)
            running.workers(3)
            assert [one.cron for one in client.schedules()] == ["0 3 1 1 *"]
            assert running.stop() == 0


def test_call_command_starts_processes_and_keeps_no_connection(
    tmp_path, url_for, postgres_database
):
    url = url_for("psycopg")
    name = "os.environ.get('DURABLE_PROCESS', 'supervisor')"
    configure(tmp_path, url, OPTIONS={"pool": True})
    with (tmp_path / "elsewhere.py").open("a") as settings:
        settings.write(f"import os\nos.environ['PGAPPNAME'] = {name}\n")
    command = [sys.executable, "-c", CALL, APPS]
    query = (
        "SELECT count(*) FROM pg_stat_activity "
        "WHERE datname = current_database() AND application_name = 'supervisor'"
    )
    with (
        BlockingClient(url) as client,
        psycopg.connect(postgres_database, autocommit=True) as admin,
    ):
        client.start("query/1", "plain")
        with supervised(tmp_path, command, DJANGO_SETTINGS_MODULE="elsewhere") as running:
            running.workers(2)
            assert isinstance(client.result("query/1", wait=timedelta(seconds=PATIENCE)), Finished)
            wait_until(lambda: admin.execute(query).fetchone() == (0,), "none is left", PATIENCE)
            assert running.stop() == 0
