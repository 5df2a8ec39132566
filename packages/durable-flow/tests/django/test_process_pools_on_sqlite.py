"""Django jobs whose process pools write to the SQLite file that the store is in."""

import pytest

from forked_children import FORKS, needs_hold, rows, run_program

pytestmark = [*FORKS, needs_hold, pytest.mark.slow]

# The first pool inherits the connection of `mail`. The second is forked once that is closed.
TWO_POOLS = """
import asyncio, multiprocessing, sys, threading
from concurrent.futures import ProcessPoolExecutor
from datetime import timedelta

import django
from django.conf import settings

options = {"transaction_mode": "IMMEDIATE", "timeout": 60}
database = {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[1], "OPTIONS": options}
settings.configure(INSTALLED_APPS=["durable_flow.django"], DATABASES={"default": database})
django.setup()

from django.core.management import call_command
from django.db import connection, connections

from durable_flow import Finished, serve
from durable_flow.django import job

processes = multiprocessing.get_context("fork")
has_queried = threading.Event()
first_is_halfway, second_has_ended = processes.Event(), processes.Event()

def convert(name):
    if name == "first 10":
        first_is_halfway.set()
        assert second_has_ended.wait(60)
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO uploads VALUES (%s)", [name])

@job(name="thumbnails")
def thumbnails(album: str) -> None:
    connections.close_all()
    with ProcessPoolExecutor(1, mp_context=processes) as pool:
        list(pool.map(convert, [f"{album} {number}" for number in range(20)]))

@job(name="mail")
def mail() -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM uploads")
    has_queried.set()
    assert first_is_halfway.wait(60)
    connections.close_all()

async def finish(store, job, key):
    ended = await job.workflow.result(store, key, wait=timedelta(seconds=60))
    assert isinstance(ended, Finished), ended

async def work():
    async with serve(f"sqlite:///{sys.argv[1]}", thumbnails, mail) as store:
        await mail.workflow.start(store, 1, {})
        assert await asyncio.to_thread(has_queried.wait, 60)
        await thumbnails.workflow.start(store, 1, {"album": "first"})
        await finish(store, mail, 1)
        await thumbnails.workflow.start(store, 2, {"album": "second"})
        await finish(store, thumbnails, 2)
        second_has_ended.set()
        await finish(store, thumbnails, 1)

call_command("migrate", verbosity=0)
with connection.cursor() as cursor:
    cursor.execute("CREATE TABLE uploads (name)")
connections.close_all()
asyncio.run(work())
"""


def test_two_jobs_with_process_pools_store_all_their_rows(tmp_path):
    run_program(TWO_POOLS, tmp_path / "db.sqlite3")
    expected = [f"{album} {number}" for album in ("first", "second") for number in range(20)]
    assert sorted(rows(tmp_path / "db.sqlite3")) == sorted(expected)
