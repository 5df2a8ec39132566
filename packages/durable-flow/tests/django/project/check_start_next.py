"""`start_next` beside the application's transaction, and inside that of a test."""

from contextlib import nullcontext

import pytest
from django.db import connection, transaction
from ledger.models import Entry
from ledger.workflows import book

from durable_core.errors import Misconfigured
from durable_flow.django import client, job
from durable_flow.django.testing import InMemoryWorker
from durable_flow.jobs import eager
from durable_flow.workflows import Started


@pytest.fixture(autouse=True, params=["in the database", "in memory"])
def store(request):
    with InMemoryWorker(book) if request.param == "in memory" else nullcontext():
        yield


@pytest.mark.django_db
@pytest.mark.parametrize("text", ["one test", "the next test"])
def test_it_works_in_a_tests_transaction_and_ends_with_it(text):
    Entry.objects.create(text=text)
    assert client.current(book, 1) == "1"
    assert client.start_next(book, 1, text) == Started("1#1", is_new=True)
    assert client.start_next(book, 1, text) == Started("1#1", is_new=False)
    assert client.start_next(book, 1, text, replace=True) == Started("1#2", is_new=True)
    with transaction.atomic():
        assert client.current(book, 1) == "1#2"


@pytest.mark.django_db
@pytest.mark.parametrize("savepoint", [True, False])
def test_the_applications_block_inside_a_test_refuses_it(savepoint):
    with transaction.atomic(savepoint=savepoint):
        with pytest.raises(Misconfigured, match="on_commit"):
            client.start_next(book, 1, "a")
        with pytest.raises(Misconfigured, match="after the commit"):
            client.joined(connection).start_next(book, 1, "a")
    assert client.current(book, 1) == "1"


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize("text", ["one test", "the next test"])
def test_it_is_refused_in_a_transaction_and_works_on_commit(text):
    with transaction.atomic():
        Entry.objects.create(text=text)
        with pytest.raises(Misconfigured, match="on_commit"):
            client.start_next(book, 1, text)
        transaction.on_commit(lambda: client.start_next(book, 1, text))
    assert client.current(book, 1) == "1#1"
    assert [one.workflow for one in client.workflows()] == ["book/1#1"]


@job
def enter(text: str) -> None:
    Entry.objects.create(text=text)


@pytest.mark.django_db
def test_eager_mode_runs_a_job_but_not_in_the_applications_block():
    with eager():
        assert [client.start_next(enter, 1, {"text": text}).key for text in "ab"] == ["1#1", "1#2"]
        with transaction.atomic(), pytest.raises(Misconfigured, match="on_commit"):
            client.start_next(enter, 1, {"text": "c"})
    assert Entry.objects.count() == 2
