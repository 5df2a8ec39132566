"""A request enqueues the `@atomic` job that has locked its row, as in "Avoid a deadlock"."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from django.db import OperationalError, connection, transaction
from ledger.models import Entry, Remark

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow.django import atomic, job
from durable_flow.runtime.history._calls import WAITING_PREFIX

pytestmark = pytest.mark.django_db(transaction=True)

PATIENCE = 60


def is_blocking_somebody():
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT 1 FROM pg_locks WHERE NOT granted"
            " AND pg_backend_pid() = ANY(pg_blocking_pids(pid))"
        )
        return cursor.fetchone() is not None


def remark_twice(settle, *, no_key, enqueue):
    """Posts the second remark while the job of the first runs, and returns the job's result."""
    entry = Entry.objects.create(text="a")
    has_lock, is_posted = threading.Event(), threading.Event()

    @job(name="recount")
    @atomic
    def recount() -> int:
        locked = Entry.objects.select_for_update(no_key=no_key).get()
        has_lock.set()
        wait_until(lambda: is_posted.is_set() or is_blocking_somebody(), "it is posted", PATIENCE)
        locked.save()
        return Remark.objects.count()

    def post():
        with transaction.atomic():
            Remark.objects.create(entry=entry)
            enqueue(recount.options(waiting_key=1).delay)

    post()
    with ThreadPoolExecutor() as pool:
        working = pool.submit(settle, recount)
        try:
            assert has_lock.wait(PATIENCE)
            post()
        finally:
            is_posted.set()
        working.result()
    settle(recount)
    return recount.handle(WAITING_PREFIX + "1").result()


def last_call(delay):
    delay()


@pytest.mark.parametrize(("no_key", "enqueue"), [(True, last_call), (False, transaction.on_commit)])
def test_the_safe_forms(settle, caplog, no_key, enqueue):
    assert remark_twice(settle, no_key=no_key, enqueue=enqueue) == Finished(2)
    assert caplog.text == ""


def test_a_plain_lock_deadlocks(settle, caplog):
    """Postgres may choose either as the victim."""
    refusal = ""
    try:
        remark_twice(settle, no_key=False, enqueue=last_call)
    except OperationalError as error:
        refusal = str(error)
    assert "deadlock detected" in refusal + caplog.text
