"""`manage.py durable_worker --kill-after`, with a job that hangs inside its transaction."""

import sqlite3
import sys
from contextlib import closing
from datetime import timedelta

import psycopg
import pytest
from supervised import PATIENCE, supervised

from durable_core import Failed
from durable_flow.blocking import BlockingClient
from orm_worker import django_database

pytestmark = pytest.mark.slow

MANAGE = """
import sys
from django.core.management import execute_from_command_line

execute_from_command_line(sys.argv)
"""
JOBS = """
import time
from datetime import timedelta
from django.db import connection
from durable_flow.django import atomic, job

@job(name="hangs", timeout=timedelta(seconds=0.2))
@atomic
def hangs():
    connection.cursor().execute("CREATE TABLE half_done (number integer)")
    print("it hangs", flush=True)
    time.sleep(600)
"""


def has_table(url):
    if url.startswith("sqlite"):
        with closing(sqlite3.connect(url.partition(":///")[2])) as database:
            return bool(database.execute("PRAGMA table_info(half_done)").fetchall())
    with psycopg.connect(url.replace("+psycopg", "")) as database:
        return database.execute("SELECT to_regclass('half_done')").fetchone() != (None,)


@pytest.mark.parametrize("driver", ["pysqlite", "psycopg"])
def test_its_attempt_fails_and_its_writes_are_undone(tmp_path, url_for, driver):
    """On SQLite it holds the write lock, so its own process cannot record the failure."""
    url = url_for(driver)
    settings = {
        "SECRET_KEY": "for tests",
        "INSTALLED_APPS": ["durable_flow.django"],
        "DATABASES": {"default": django_database(url)},
    }
    (tmp_path / "config.py").write_text("".join(f"{k} = {v!r}\n" for k, v in settings.items()))
    (tmp_path / "manage.py").write_text(MANAGE)
    (tmp_path / "hanging.py").write_text(JOBS)
    options = ["hanging", "--settings", "config", "--kill-after", "0.1s", "--option", "lease=3"]
    command = [sys.executable, "manage.py", "durable_worker", *options]
    with BlockingClient(url) as client:
        client.start("hangs/1")
        with supervised(tmp_path, command) as running:
            failed = client.result("hangs/1", wait=timedelta(seconds=PATIENCE))
            assert running.stop() == 0
    assert isinstance(failed, Failed)
    assert "TimeoutError" in failed.reason
    assert running.log.count("it hangs") == 1
    assert not has_table(url)
