"""A backend for `django.tasks`, which needs Django 6.

Each task is the workflow `django-task/<id>`, with one step for each attempt.
"""

# pyright: reportMissingModuleSource=false

from __future__ import annotations

import itertools
import os
import socket
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from traceback import format_exception
from typing import ParamSpec, TypeVar, cast

from django.conf import settings
from django.tasks import DEFAULT_TASK_QUEUE_NAME
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import (
    TASK_MIN_PRIORITY,
    Task,
    TaskContext,
    TaskError,
    TaskResult,
    TaskResultStatus,
)
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from durable_core import GiveUp, Run, Store, keys, status
from durable_core.contract import Listed
from durable_core.errors import Misconfigured
from durable_core.parsing import parsed
from durable_flow.django._client import client
from durable_flow.workflows import workflow

__all__ = ["DurableBackend", "run_task"]

P = ParamSpec("P")
R = TypeVar("R")

_PER_PRIORITY = timedelta(minutes=1)  # how much earlier a task is queued for each point


@dataclass(frozen=True)
class _Request:
    """The input of the workflow."""

    path: str
    args: list[object]
    kwargs: dict[str, object]
    backend: str
    queue: str
    priority: int
    enqueued_at: datetime
    run_after: datetime | None


@dataclass(frozen=True)
class _Attempt:
    """The result of a step: the task's return value, or its error."""

    worker: str
    started_at: datetime
    finished_at: datetime | None = None
    value: object = None
    error_class: str = ""
    traceback: str = ""


class DurableBackend(BaseTaskBackend):
    """Runs tasks as workflows, so that a task outlives a crash of its worker.

    A task that is enqueued inside `transaction.atomic` is part of that transaction.

    Example:
        ```python
        TASKS = {"default": {"BACKEND": "durable_flow.django.tasks.DurableBackend"}}
        ```
    """

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def enqueue(
        self, task: Task[P, R], args: Sequence[object], kwargs: Mapping[str, object]
    ) -> TaskResult[P, R]:
        """Starts the task's workflow."""
        self.validate_task(task)
        now = _now()
        request = _Request(
            path=task.module_path,
            args=[normalize_json(value) for value in args],
            kwargs={name: normalize_json(value) for name, value in kwargs.items()},
            backend=self.alias,
            queue=task.queue_name,
            priority=task.priority,
            enqueued_at=now,
            run_after=None if task.run_after is None else task.run_after.astimezone(UTC),
        )
        result = _result(str(uuid.uuid4()), request, [], TaskResultStatus.READY)
        client.start(
            run_task,
            result.id,
            request,
            queue=None if task.queue_name == DEFAULT_TASK_QUEUE_NAME else task.queue_name,
            delay=max((request.run_after or now) - now, timedelta(0)),
            ahead=(task.priority - TASK_MIN_PRIORITY) * _PER_PRIORITY,
        )
        task_enqueued.send(type(self), task_result=result)
        return cast("TaskResult[P, R]", result)  # of this task

    def get_result(self, result_id: str) -> TaskResult[..., object]:
        """Returns the task's state, as far as it is committed."""
        try:
            workflow_id = run_task.id(uuid.UUID(str(result_id)))
        except ValueError:
            raise TaskResultDoesNotExist(result_id) from None
        listed, records = client.call(_read, workflow_id)
        if listed is None or keys.INPUT not in records:
            raise TaskResultDoesNotExist(result_id)
        request = parsed(workflow_id, keys.INPUT, _Request, records[keys.INPUT])
        names = itertools.takewhile(records.__contains__, map(_step_name, itertools.count(1)))
        attempts = [parsed(workflow_id, name, _Attempt, records[name]) for name in names]
        return _result(result_id, request, attempts, _status_of(listed, attempts))


async def _read(store: Store, workflow_id: str) -> tuple[Listed | None, dict[str, object]]:
    return await status(store, workflow_id), await store.checkpointer.load(workflow_id)


def _status_of(listed: Listed, attempts: Sequence[_Attempt]) -> TaskResultStatus:
    if attempts and not attempts[-1].error_class:
        return TaskResultStatus.SUCCESSFUL
    if listed.state in ("failed", "finished"):  # it finishes without a result if it is cancelled
        return TaskResultStatus.FAILED
    return TaskResultStatus.RUNNING if listed.state == "running" else TaskResultStatus.READY


@workflow(name="django-task")
async def run_task(run: Run, request: _Request) -> object:
    """Runs a task. If it raises, the workflow fails, and retrying that runs the task again."""
    result_id = run.workflow.partition("/")[2]
    attempts: list[_Attempt] = []
    while True:
        step = _TaskStep(result_id, request, tuple(attempts))
        attempt = await run.step(_step_name(len(attempts) + 1), step.execute)
        if not attempt.error_class:
            return attempt.value
        if step.has_run:  # otherwise the failure is an old one, and the workflow was retried
            raise GiveUp(f"the task {request.path} raised {attempt.error_class}")
        attempts.append(attempt)


def _step_name(number: int) -> str:
    return f"attempt {number}"


@dataclass
class _TaskStep:
    result_id: str
    request: _Request
    earlier: Sequence[_Attempt]
    has_run: bool = False

    def execute(self) -> _Attempt:
        """Calls the task, and sends Django's signals."""
        self.has_run = True
        attempt = _Attempt(_worker_id(), _now())
        result_with = partial(_result, self.result_id, self.request)
        running = result_with([*self.earlier, attempt], TaskResultStatus.RUNNING)
        task = running.task
        sender = type(task.get_backend())
        task_started.send(sender, task_result=running)
        context = [TaskContext(task_result=running)] if task.takes_context else []
        try:
            value = normalize_json(task.call(*context, *running.args, **running.kwargs))
        except Exception as error:
            attempt = replace(
                attempt,
                finished_at=_now(),
                error_class=f"{type(error).__module__}.{type(error).__qualname__}",
                traceback="".join(format_exception(error)),
            )
            failed = result_with([*self.earlier, attempt], TaskResultStatus.FAILED)
            # here, because Django's receiver logs the exception that is being handled
            task_finished.send_robust(sender, task_result=failed)
            return attempt
        attempt = replace(attempt, finished_at=_now(), value=value)
        succeeded = result_with([*self.earlier, attempt], TaskResultStatus.SUCCESSFUL)
        task_finished.send_robust(sender, task_result=succeeded)
        return attempt


def _task_of(request: _Request) -> Task[..., object]:
    """Returns the task. Its path comes from the database, so nothing else may be called."""
    found: object = import_string(request.path)
    if not isinstance(found, Task):
        raise Misconfigured(f"{request.path} is not a task: decorate it with @task, outermost")
    return cast("Task[..., object]", found).using(
        priority=request.priority,
        queue_name=request.queue,
        run_after=_for_django(request.run_after),
        backend=request.backend,
    )


def _result(
    result_id: str, request: _Request, attempts: Sequence[_Attempt], state: TaskResultStatus
) -> TaskResult[..., object]:
    has_ended = state in (TaskResultStatus.SUCCESSFUL, TaskResultStatus.FAILED)
    result = TaskResult(
        task=_task_of(request),
        id=result_id,
        status=state,
        enqueued_at=_for_django(request.enqueued_at),
        started_at=_for_django(attempts[0].started_at) if attempts else None,
        last_attempted_at=_for_django(attempts[-1].started_at) if attempts else None,
        finished_at=_for_django(attempts[-1].finished_at) if attempts and has_ended else None,
        args=request.args,
        kwargs=request.kwargs,
        backend=request.backend,
        errors=[
            TaskError(exception_class_path=attempt.error_class, traceback=attempt.traceback)
            for attempt in attempts
            if attempt.error_class
        ],
        worker_ids=[attempt.worker for attempt in attempts],
    )
    if state is TaskResultStatus.SUCCESSFUL:
        object.__setattr__(result, "_return_value", attempts[-1].value)  # as Django's backends do
    return result


def _worker_id() -> str:
    return f"{socket.gethostname()}:{os.getpid()}"


def _now() -> datetime:
    return timezone.now().astimezone(UTC)


def _for_django(moment: datetime | None) -> datetime | None:
    return moment if moment is None or settings.USE_TZ else timezone.make_naive(moment)
