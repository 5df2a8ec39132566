"""The test helper, under plain `django_db`."""

import asyncio
from datetime import timedelta

import pytest
from django.core import checks
from django.db import transaction
from django.utils import translation
from ledger.models import Entry
from ledger.workflows import book, write

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.context import carrying
from durable_flow.django import client, job
from durable_flow.django.testing import InMemoryWorker, crash_everywhere
from durable_flow.jobs import eager
from durable_flow.runtime import Worker
from durable_flow.store import current_store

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


def test_the_client_shows_runs():
    with InMemoryWorker(book) as worker:
        client.start(book, 1, "a", tags={"customer": 42})
        with transaction.atomic():
            client.start(book, 2, "gone", tags={"customer": 42})
            transaction.set_rollback(True)
        (run,) = client.runs(book, tags={"customer": 42})
        worker.settle()
        assert client.describe(book, run.key).input == "a"
        assert client.calls(book, 1)[-1].name == "approved"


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


WITH_CONTEXT = {"CARRY": "ledger.context.capture", "STEP_CONTEXT": "ledger.context.around"}


@job
def language() -> str:
    return translation.get_language()


def test_the_settings_carry_a_context_into_jobs_and_workflows(settings):
    @workflow
    def greet(run) -> str:
        return run.step("language", language)

    settings.DURABLE = WITH_CONTEXT
    with InMemoryWorker(language, greet) as worker:
        with translation.override("de"), transaction.atomic():
            handle = language.delay()
            client.start(greet, 1)
            client.joined(transaction.get_connection()).start(greet, 2)
        worker.settle()
        results = [handle.result(), client.result(greet, 1), client.result(greet, 2)]
    assert results == [Finished("de")] * 3


def test_a_worker_outside_worker_context_refuses_workflows(settings):
    settings.DURABLE = WITH_CONTEXT
    with pytest.raises(Misconfigured, match="worker_context"):
        asyncio.run(Worker(MemoryDurable()).settle([book]))


def test_a_step_that_switches_the_language_enqueues_in_the_new_one(settings):
    def enqueue() -> None:
        with translation.override("fr"):
            language.options(key=1).delay()

    @workflow
    def greet(run) -> None:
        run.step("enqueue", enqueue)

    settings.DURABLE = WITH_CONTEXT
    with InMemoryWorker(language, greet) as worker:
        with translation.override("de"):
            client.start(greet, 1)
        worker.settle()
        assert language.handle(1).result() == Finished("fr")


def test_eager_mode_has_both_settings(settings):
    settings.DURABLE = WITH_CONTEXT | {"EAGER": True}
    with transaction.atomic(), translation.override("de"):  # it runs after the language is reset
        handle = language.delay()
    assert handle.result() == Finished("de")


@pytest.mark.parametrize("key", WITH_CONTEXT)
def test_a_path_that_leads_nowhere_fails_the_checks(settings, key):
    settings.DURABLE = {key: "ledger.context.missing"}
    (error,) = [one for one in checks.run_checks() if one.id == "durable.E001"]
    assert f"DURABLE[{key!r}] is 'ledger.context.missing'" in error.msg


@pytest.mark.parametrize("has_setting", [False, True])
def test_of_eager_mode_and_the_worker_the_innermost_wins(settings, has_setting):
    def runs_at_once():
        before = Entry.objects.count()
        with transaction.atomic():
            note.delay(str(before))
        return Entry.objects.count() > before

    note = job(name="note")(write)
    settings.DURABLE = {"EAGER": has_setting}
    with eager():
        with InMemoryWorker():
            assert not runs_at_once()
            with eager():
                with InMemoryWorker():
                    assert not runs_at_once()
                assert runs_at_once()
            assert not runs_at_once()
            assert len(client.workflows()) == 2
        assert runs_at_once()


def test_the_store_of_a_workflows_step_calls_carry(settings):
    def start_in_german() -> None:
        with translation.override("de"):
            current_store().start(language, 1, {})

    @workflow
    def nightly(run) -> None:
        run.step("start", start_in_german)

    settings.DURABLE = WITH_CONTEXT
    with InMemoryWorker(language, nightly) as worker:
        with carrying(dict):
            client.start(nightly, 1)
        worker.settle()
        assert language.handle(1).result() == Finished("de")


def test_an_async_job_in_eager_mode_has_the_store_in_memory():
    @job(name="order")
    async def order():
        await book.start(current_store(), 1, "a")

    with InMemoryWorker(), eager():
        order.delay()
        assert client.status(book, 1).state == "due"
