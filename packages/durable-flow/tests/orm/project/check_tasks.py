"""The backend for `django.tasks`."""

from dataclasses import replace
from datetime import timedelta

import pytest
from django.db import transaction
from django.tasks import TaskResultStatus, signals
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils import timezone
from ledger import tasks
from ledger.models import Entry

from durable_flow.django import client
from durable_flow.django.tasks import _Request, run_task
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
