"""A backend for `django.tasks`, which needs Django 6.

Each task is the workflow `django-task/<id>`, with one step for each attempt.
"""

# pyright: reportMissingModuleSource=false

import itertools
import json
import os
import socket
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from traceback import format_exception
from typing import cast

from django.conf import settings
from django.tasks import DEFAULT_TASK_QUEUE_NAME, task_backends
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

import durable_flow.runtime
from durable_core import Failed, GiveUp, Store, keys
from durable_core.contract import Listed
from durable_core.errors import Cancelled, DurableError, Misconfigured
from durable_core.parsing import parsed
from durable_flow.django._client import client
from durable_flow.jobs._records.ids import new_key
from durable_flow.jobs._running.long_step import WITHIN, parse_within, path_of, raise_if_interrupted
from durable_flow.runtime import Run, status
from durable_flow.runtime._interface.steps import calling_step
from durable_flow.workflows import workflow
lazy from durable_flow.runtime.execution import check_storable
lazy from durable_flow.runtime.worker.supervision import is_interrupted_by_stop

__all__ = ["DurableBackend", "run_task"]


_PER_PRIORITY = timedelta(minutes=1)  # how much earlier a task is queued for each point
_MAX_TRACEBACK = 32_000  # characters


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
    """The result of a step: the task's return value or error."""

    worker: str
    started_at: datetime
    finished_at: datetime | None = None
    value: object = None
    error_class: str = ""
    traceback: str = ""


class DurableBackend(BaseTaskBackend):
    """Runs tasks as workflows, so that a task outlives a crash of the worker.

    A task that is enqueued inside `transaction.atomic` is part of that transaction.

    It supports `run_after`, `get_result`, `takes_context`, async tasks and signals. Arguments and
    results come back as from JSON, so `{7: 2}` becomes `{"7": 2}`.

    For a `queue_name`, list it in the backend's `"QUEUES"`, and run `durable_worker --queue NAME`.
    A task is queued as if it had come `priority + 100` minutes earlier.

    A task is `FAILED` if it raises, exits, or returns a value that cannot be stored. To run it
    again, retry its workflow `django-task/<id>`. If that workflow is cancelled or fails first, the
    task is `FAILED` too, with the reason in `errors`, but `task_finished` is not sent.

    Attributes:
        supports_defer: `True`.
        supports_async_task: `True`.
        supports_get_result: `True`.
        supports_priority: `True`.
        within: How long a task may take before counting as stuck, and possibly running again: the
            option `WITHIN`, as a `timedelta` or in seconds. By default a day.

    Example:
        ```python
        TASKS = {"default": {"BACKEND": "durable_flow.django.tasks.DurableBackend"}}
        ```
    """

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, object]) -> None:
        super().__init__(alias, params)
        # Django documents `OPTIONS` as a dict.
        options = cast("Mapping[str, object]", params.get("OPTIONS", {}))
        if unknown := sorted(options.keys() - {"WITHIN"}):
            raise Misconfigured(
                f"TASKS[{alias!r}]['OPTIONS'] has the key {unknown[0]!r}: it takes only 'WITHIN'. "
                "The store's options belong into DURABLE['OPTIONS']"
            )
        self.within: timedelta = parse_within(
            options.get("WITHIN", WITHIN), f"TASKS[{alias!r}]['OPTIONS']['WITHIN']"
        )

    def enqueue[**P, R](
        self,
        task: "Task[P, R]",  # noqa: UP037 - generic only in Django's stubs
        args: Sequence[object],
        kwargs: Mapping[str, object],
    ) -> "TaskResult[P, R]":  # noqa: UP037
        """Starts the task's workflow."""
        self.validate_task(task)
        now = _now()
        request = _Request(
            path=task.module_path,
            args=[_as_json(value) for value in args],
            kwargs={name: _as_json(value) for name, value in kwargs.items()},
            backend=self.alias,
            queue=task.queue_name,
            priority=task.priority,
            enqueued_at=now,
            run_after=None if task.run_after is None else task.run_after.astimezone(UTC),
        )
        result = _result(new_key(), request, [], TaskResultStatus.READY)
        client.start(
            run_task,
            result.id,
            request,
            queue=None if task.queue_name == DEFAULT_TASK_QUEUE_NAME else task.queue_name,
            delay=max((request.run_after or now) - now, timedelta(0)),
            ahead=(task.priority - TASK_MIN_PRIORITY) * _PER_PRIORITY,
        )
        task_enqueued.send(type(self), task_result=result)
        return cast("TaskResult[P, R]", result)  # `result` was built from this very task

    def get_result(self, result_id: str) -> "TaskResult[..., object]":  # noqa: UP037
        """Returns the task's committed state."""
        try:
            workflow_id = run_task.id(uuid.UUID(str(result_id)))
        except ValueError:
            raise TaskResultDoesNotExist(result_id) from None
        read = partial(_read, workflow_id=workflow_id)
        listed, outcome, records = client._read(read)  # pyright: ignore[reportPrivateUsage] # `call` has no timeout
        if listed is None or keys.INPUT not in records:
            raise TaskResultDoesNotExist(result_id)
        request = parsed(workflow_id, keys.INPUT, _Request, records[keys.INPUT])
        names = itertools.takewhile(records.__contains__, map(_step_name, itertools.count(1)))
        attempts = [parsed(workflow_id, name, _Attempt, records[name]) for name in names]
        found = _result(result_id, request, attempts, _status_of(listed, attempts))
        if found.status is TaskResultStatus.FAILED and not attempts and isinstance(outcome, Failed):
            # The workflow ended with no attempt recorded: it was cancelled, or the task killed its
            # workers.
            kind = Cancelled if outcome.cancelled else DurableError
            found.errors.append(
                TaskError(exception_class_path=path_of(kind), traceback=outcome.reason)
            )
        return found


async def _read(store: Store, workflow_id: str) -> tuple[Listed | None, object, dict[str, object]]:
    listed = await status(store, workflow_id)
    has_ended = listed is not None and listed.state in ("failed", "finished")
    outcome = await durable_flow.runtime.result(store, workflow_id) if has_ended else None
    return listed, outcome, await store.checkpointer.load(workflow_id)


def _status_of(listed: Listed, attempts: Sequence[_Attempt]) -> TaskResultStatus:
    if attempts and not attempts[-1].error_class:
        return TaskResultStatus.SUCCESSFUL
    # A cancelled workflow is "finished" too, without a successful attempt.
    if listed.state in ("failed", "finished"):
        return TaskResultStatus.FAILED
    return TaskResultStatus.RUNNING if listed.state == "running" else TaskResultStatus.READY


@workflow(name="django-task")
async def run_task(run: Run, request: _Request) -> object:
    """Runs a task. An exception fails the workflow, and retrying the workflow reruns the task."""
    within = _within_of(request.backend)
    attempts: list[_Attempt] = []
    while True:
        step = _TaskStep(run, request, tuple(attempts))
        attempt = await run.step(step.name, step.execute, within=within, retry=None)
        if not attempt.error_class:
            return attempt.value
        # Without an error in this pass, this is a replayed failure: the workflow was retried.
        if step.error is not None:
            raise GiveUp(f"the task {request.path} raised {attempt.error_class}") from step.error
        attempts.append(attempt)


def _step_name(number: int) -> str:
    return f"attempt {number}"


def _within_of(alias: str) -> timedelta:
    backend = task_backends[alias]
    return backend.within if isinstance(backend, DurableBackend) else WITHIN


@dataclass
class _TaskStep:
    """One attempt of a task. `error` is the task's exception in this pass."""

    run: Run
    request: _Request
    earlier: Sequence[_Attempt]
    error: BaseException | None = None

    @property
    def name(self) -> str:
        return _step_name(len(self.earlier) + 1)

    def execute(self) -> _Attempt:
        """Calls the task, and sends Django's signals."""
        attempt = _Attempt(_worker_id(), _now())
        running = self._result(attempt, TaskResultStatus.RUNNING)
        sender = type(running.task.get_backend())
        try:
            task_started.send(sender, task_result=running)
            succeeded = self._call(running, attempt)
        except BaseException as error:
            raise_if_interrupted(self.run.workflow, error)
            if is_interrupted_by_stop(error):
                raise
            self.error = error
            if (step := calling_step("execute")) is not None:
                step.keep_bound(error)  # the workflow function raises this error later
            attempt = replace(
                attempt,
                finished_at=_now(),
                error_class=path_of(type(error)),
                traceback=_traceback_of(error),
            )
            failed = self._result(attempt, TaskResultStatus.FAILED)
            # Send it inside `except`, because Django's receiver logs the exception that is being
            # handled.
            task_finished.send_robust(sender, task_result=failed)
            return attempt
        result = self._result(succeeded, TaskResultStatus.SUCCESSFUL)
        task_finished.send_robust(sender, task_result=result)
        return succeeded

    def _call(self, running: TaskResult[..., object], attempt: _Attempt) -> _Attempt:
        """Returns the attempt with the task's value. Raises if that cannot be recorded."""
        task = running.task
        context = [TaskContext(task_result=running)] if task.takes_context else []
        value = task.call(*context, *running.args, **running.kwargs)
        attempt = replace(attempt, finished_at=_now(), value=_as_json(value))
        check_storable(self.run, self.name, attempt)
        return attempt

    def _result(self, attempt: _Attempt, state: TaskResultStatus) -> TaskResult[..., object]:
        result_id = self.run.workflow.partition("/")[2]
        return _result(result_id, self.request, [*self.earlier, attempt], state)


def _as_json(value: object) -> object:
    """Returns a value as read back from JSON: with text keys, and without subclasses."""
    return json.loads(json.dumps(normalize_json(value)), object_pairs_hook=_with_distinct_keys)


def _with_distinct_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    members = dict(pairs)
    if len(members) < len(pairs):
        raise ValueError("a dict has keys that are equal in JSON, such as 7 and '7'")
    return members


def _traceback_of(error: BaseException) -> str:
    """Returns text that every store can hold. A very long traceback loses the middle."""
    text = keys.storable("".join(format_exception(error)))
    half = _MAX_TRACEBACK // 2
    return text if len(text) <= _MAX_TRACEBACK else f"{text[:half]}\n...\n{text[-half:]}"


def _task_of(request: _Request) -> Task[..., object]:
    """Returns the task. The path comes from the database, so nothing else may be called."""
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
        # `TaskResult` is frozen, and Django's own backends set the value in this way too.
        object.__setattr__(result, "_return_value", attempts[-1].value)
    return result


def _worker_id() -> str:
    return f"{socket.gethostname()}:{os.getpid()}"


def _now() -> datetime:
    return timezone.now().astimezone(UTC)


def _for_django(moment: datetime | None) -> datetime | None:
    return moment if moment is None or settings.USE_TZ else timezone.make_naive(moment)
