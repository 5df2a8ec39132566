"""The test helper, under plain `django_db`."""

from datetime import timedelta

import pytest
from django.db import transaction
from ledger.models import Entry
from ledger.workflows import book, write

from durable_core import Finished
from durable_flow import workflow
from durable_flow.django import client
from durable_flow.django.testing import InMemoryWorker, crash_everywhere

pytestmark = pytest.mark.django_db


def test_steps_see_the_tests_rows():
    Entry.objects.create(text="of the test")
    with InMemoryWorker(book) as worker:
        client.start(book, 1, "a")
        worker.settle()
        client.answer(book, 1, "approved", True)
        worker.settle()
        assert client.status(book, 1).state == "sleeping"
        worker.advance(timedelta(days=30))
        assert client.result(book, 1) == Finished(2)


def test_a_rollback_takes_calls_back():
    with InMemoryWorker(book) as worker:
        client.start(book, 1, "kept")
        worker.settle()
        with transaction.atomic():
            client.start(book, 2, "gone")
            client.answer(book, 1, "approved", True)
            transaction.set_rollback(True)
        worker.settle()
        assert [(one.workflow, one.state) for one in client.workflows()] == [("book/1", "waiting")]
    assert [entry.text for entry in Entry.objects.all()] == ["kept"]


def test_crash_everywhere_writes_once():
    assert crash_everywhere(book, {"approved": True}, value="a").value == 1


def test_a_direct_call_in_a_workflow_is_refused():
    @workflow
    def careless(run) -> None:
        write("a")

    with InMemoryWorker(careless) as worker:
        client.start(careless, 1)
        worker.settle()
        assert "write run.step('name', write" in client.result(careless, 1).reason
    assert not Entry.objects.exists()
