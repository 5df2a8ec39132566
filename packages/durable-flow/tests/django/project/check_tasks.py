"""The backend for `django.tasks`."""

import asyncio
import logging
from dataclasses import replace
from datetime import timedelta

import pytest
from django.db import transaction
from django.tasks import TaskResultStatus, signals
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils import timezone, translation
from ledger import tasks
from ledger.models import Entry

import durable_core
import durable_flow.runtime
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core import SizeLimits
from durable_core.errors import Cancelled, Misconfigured
from durable_flow.context import current_step
from durable_flow.django import client, store_options, store_url
from durable_flow.django.tasks import DurableBackend, _Request, run_task
from durable_flow.django.testing import InMemoryWorker

pytestmark = pytest.mark.django_db(transaction=True)


def texts():
    return [entry.text for entry in Entry.objects.order_by("id")]


def test_results_and_signals(settle):
    seen = []

    def note(task_result, **_):
        seen.append(task_result.status)

    for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
        signal.connect(note)
    result = tasks.write.enqueue("a", suffix="!")
    assert tasks.write.get_result(result.id).status == TaskResultStatus.READY
    settle(run_task)
    result.refresh()
    assert result.return_value == ["a", "!"]
    assert result.enqueued_at <= result.started_at <= result.finished_at
    assert result.attempts == 1
    assert seen == ["READY", "RUNNING", "SUCCESSFUL"]


def test_an_async_task(settle):
    result = tasks.double.enqueue(21)
    settle(run_task)
    result.refresh()
    assert result.return_value == 42


def test_a_failure_is_kept_and_can_be_retried(settle):
    result = tasks.fails_once.enqueue()
    settle(run_task)
    result.refresh()
    assert result.status == TaskResultStatus.FAILED
    assert result.errors[0].exception_class is LookupError
    assert "not yet" in result.errors[0].traceback
    assert client.revive(run_task.id(result.id))
    settle(run_task)
    result.refresh()
    assert (result.return_value, result.attempts) == (result.id, 2)


def test_a_rollback_leaves_no_task():
    with transaction.atomic():
        result = tasks.write.enqueue("a")
        transaction.set_rollback(True)
    for unknown in (result.id, "no/id"):
        with pytest.raises(TaskResultDoesNotExist):
            tasks.write.get_result(unknown)


def test_priorities_and_queues(settle):
    for priority in (-5, 0, 5):
        tasks.write.using(priority=priority).enqueue(str(priority))
    tasks.write.using(queue_name="mail").enqueue("mail")
    settle(run_task, limit=1)
    assert texts() == ["5", "0", "-5"]
    settle(run_task, queue="mail")
    assert texts()[3:] == ["mail"]


def test_run_after():
    with InMemoryWorker(run_task) as worker:
        tasks.write.using(run_after=timezone.now() + timedelta(hours=2), priority=100).enqueue("a")
        worker.advance(timedelta(hours=1))
        assert texts() == []
        worker.advance(timedelta(hours=1))
        assert texts() == ["a"]


def test_only_tasks_are_called(settle):
    request = _Request("", ["a"], {}, "default", "default", 0, timezone.now(), None)
    client.start(run_task, 1, replace(request, path="ledger.workflows.write"))
    settle(run_task)
    assert "is not a task" in client.result(run_task, 1).reason
    assert texts() == []


@pytest.fixture
def finished():
    """The results that `task_finished` has sent."""
    results = []

    def note(task_result, **_):
        results.append(task_result)

    signals.task_finished.connect(note)
    yield results
    signals.task_finished.disconnect(note)


@pytest.mark.parametrize("task", [tasks.ends, tasks.ends_async], ids=["def", "async"])
def test_a_task_runs_once_and_signal_status_and_errors_agree(settle, finished, task):
    results = {ending: task.enqueue(ending) for ending in tasks.ENDINGS}
    settle(run_task, limits=SizeLimits(value=100_000), limit=1)
    assert sorted(texts()) == sorted(tasks.ENDINGS)
    signalled = {one.id: one for one in finished}
    assert len(finished) == len(results)
    for ending, result in results.items():
        result.refresh()
        said = signalled[result.id]
        assert (result.status, result.errors) == (said.status, said.errors), ending
        assert len(result.errors) == (result.status == "FAILED"), ending
        if result.status == "SUCCESSFUL":
            assert repr(result.return_value) == repr(said.return_value), ending
    assert results["int keys"].return_value == {"7": {"null": 2}}
    assert results["subclasses"].return_value == ["<b>", 200]
    assert results["exit"].errors[0].exception_class is SystemExit
    for ending in "exit 0", "cancelled", "generator", "group", "equal keys", "set", "large":
        assert results[ending].status == "FAILED", ending


def test_arguments_take_the_form_of_json(settle):
    result = tasks.echo.enqueue({7: 2}, state=TaskResultStatus.READY)
    settle(run_task)
    result.refresh()
    assert result.return_value == [[{"7": 2}], {"state": "READY"}]


def test_a_receiver_of_task_started_that_raises_fails_the_task(settle, finished):
    def refuse(**_):
        raise PermissionError

    signals.task_started.connect(refuse)
    result = tasks.write.enqueue("a")
    settle(run_task)
    signals.task_started.disconnect(refuse)
    result.refresh()
    assert [result.status] == [one.status for one in finished] == ["FAILED"]
    assert result.errors[0].exception_class is PermissionError


def test_a_task_that_never_ended_has_an_error(settle):
    result = tasks.write.enqueue("a")
    client.cancel(run_task.id(result.id), "not needed")
    settle(run_task)
    result.refresh()
    assert result.status == "FAILED"
    assert result.errors[0].exception_class is Cancelled
    assert "not needed" in result.errors[0].traceback


def test_a_task_that_a_shutdown_stops_runs_again(settle, finished):
    async def interrupt():
        async with durable_core.open(store_url(), **store_options()) as store:
            async with durable_flow.runtime.Worker(store, grace=timedelta(0)).running(run_task):
                await asyncio.to_thread(tasks.began.wait, 60)

    result = tasks.until_stopped.enqueue()
    asyncio.run(interrupt())
    assert finished == []
    settle(run_task)
    result.refresh()
    assert (result.return_value, result.errors) == ("resumed", [])


@pytest.mark.parametrize(
    ("options", "hours"), [({}, 24), ({"WITHIN": timedelta(days=3)}, 72), ({"WITHIN": 7200}, 2)]
)
def test_a_task_holds_its_workflow_for_hours(settings, monkeypatch, options, hours):
    settings.TASKS = {"default": {**settings.TASKS["default"], "OPTIONS": options}}
    budgets, extend = [], MemoryCheckpointer.extend

    def note(checkpointer, holder, budget, alive):
        budgets.append(budget)
        return extend(checkpointer, holder, budget, alive)

    monkeypatch.setattr(MemoryCheckpointer, "extend", note)
    # so that it asks before it begins, and not with its first heartbeat
    monkeypatch.setattr("durable_flow.runtime._claim._SPARE_LEASES", 1_000)
    with InMemoryWorker(run_task) as worker:
        tasks.double.enqueue(1)
        worker.settle()
    assert [budget // timedelta(hours=1) for budget in budgets] == [hours]


@pytest.mark.parametrize("within", ["2h", 0, None, True, float("inf"), -timedelta(hours=1)])
def test_a_wrong_setting_is_refused(within):
    with pytest.raises(Misconfigured, match=r"TASKS\['mail'\]\['OPTIONS'\]\['WITHIN'\]"):
        DurableBackend("mail", {"OPTIONS": {"WITHIN": within}})


def test_an_unknown_option_is_refused():
    with pytest.raises(Misconfigured, match="has the key 'within': it takes only 'WITHIN'"):
        DurableBackend("mail", {"OPTIONS": {"within": 7200}})


def test_a_task_has_its_context_and_so_has_the_log_of_its_failure(settle, settings, caplog):
    settings.DURABLE = {"CARRY": "ledger.context.capture", "STEP_CONTEXT": "ledger.context.around"}
    contexts = []

    def note(record):
        if record.name == "durable_core" and record.levelno == logging.ERROR:
            contexts.append(current_step().context)
        return True

    caplog.handler.addFilter(note)
    with translation.override("de"):
        tasks.fails_once.enqueue()
    settle(run_task)
    caplog.handler.removeFilter(note)
    assert contexts == [{"language": "de"}]
