"""`start`, `start_many` and `start_next` for a job in eager mode, which has no store."""

from collections.abc import Iterable, Mapping
from typing import Self, Unpack, cast

from durable_core.backend.settings import check_switch
from durable_core.contract import Recorded
from durable_flow.jobs._eager_mode import eager_run
from durable_flow.jobs._eager_runs import EagerRun, EagerRuns, Submission, current_runs
from durable_flow.jobs._enqueuing import KeyKind, Request
from durable_flow.jobs._handle import EagerHandle
from durable_flow.jobs._running.workflow import JobWorkflow
from durable_flow.runtime._interface.clients import describe_start, pairs_in
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.workflows import Key, Started
from durable_flow.workflows._numbered import REPLACED, check_fixed_key, key_of_run
from durable_flow.workflows._numbered_ids import with_number


class EagerStarts:
    """Starts one job in eager mode, with the same methods as `Workflow`."""

    def __init__(self, job: JobWorkflow[object], runs: EagerRuns) -> None:
        self._job = job
        self._runs = runs

    @classmethod
    def of(cls, workflow: object) -> Self | None:
        """Returns `None` unless the workflow is that of a job in eager mode."""
        if not isinstance(workflow, JobWorkflow):
            return None
        # The job's result type does not matter here.
        job = cast("JobWorkflow[object]", workflow)
        runs = job.host.eager_runs()
        return None if runs is None else cls(job, runs)

    @classmethod
    def of_selective_block(cls, target: object) -> Self | None:
        """Returns `None` unless the target is a job or its workflow, inside `eager(run=...)`."""
        if current_runs() is None:
            return None
        starts = cls.of(getattr(target, "workflow", target))
        return None if starts is None or starts._runs.selected is None else starts

    def start(
        self,
        key: Key,
        arguments: Mapping[str, object] | None = None,
        /,
        **options: Unpack[StartOptions],
    ) -> Recorded:
        """Stands in for `Workflow.start`, and enqueues the job as `delay` does."""
        return self.start_many([(key, arguments)], **options)[0]

    def start_many(
        self,
        inputs: Mapping[Key, Mapping[str, object] | None]
        | Iterable[tuple[Key, Mapping[str, object] | None]],
        /,
        **options: Unpack[StartOptions],
    ) -> list[Recorded]:
        """Stands in for `Workflow.start_many`, and checks all inputs before it starts a job."""
        job = self._job
        checked = [
            (key, eager_run(job, self._request(job.id(key), arguments, options), None))
            for key, arguments in pairs_in(inputs)
        ]
        recorded: list[Recorded] = []
        for key, run in checked:
            recorded.append(self._runs.input_for(run, job.host.uncommitted(None)))
            self._submit(run, key, options)
        job.refuse_other_calls([(run.workflow, run.input()) for _, run in checked], recorded)
        return recorded

    def _submit(self, run: EagerRun, key: Key, options: StartOptions) -> None:
        job, runs = self._job, self._runs
        handle = EagerHandle(job, run, runs, {**job.start_options(options), "key": key})
        job.host.after_commit(None, Submission(runs, run, handle))

    def current(self, key: Key) -> str:
        """Stands in for `Workflow.current`: returns the key of the last run of `start_next`."""
        return key_of_run(self._job.id(key), self._last_number(key))

    def start_next(
        self,
        key: Key,
        arguments: Mapping[str, object] | None = None,
        /,
        *,
        replace: bool = False,
        **options: Unpack[StartOptions],
    ) -> Started:
        """Stands in for `Workflow.start_next`, and runs the job as `delay` does."""
        check_switch("replace", replace)
        job, runs = self._job, self._runs
        number = self._last_number(key)
        next_key = key_of_run(job.id(key), number + 1)
        run = eager_run(job, self._request(job.id(next_key), arguments, options), None)
        last_key = key_of_run(job.id(key), number)
        last = runs.find(job.id(last_key))
        if last is not None and last.ended is None:
            if not replace:
                return Started(last_key, is_new=False)
            runs.cancel(last, REPLACED)
        self._submit(run, key, options)
        return Started(next_key, is_new=True)

    def _request(
        self, workflow: str, arguments: Mapping[str, object] | None, options: StartOptions
    ) -> Request:
        """Checks a start, and returns the call that a worker would make of it."""
        job = self._job
        describe_start(workflow, arguments, options)
        checked = job.check_input(workflow, arguments)
        stored = cast("Mapping[str, object]", checked or {})  # a dict remains a dict
        positional = [] if job.settings.keywords else list(job.signature.parameters)
        return Request(workflow, stored, positional, False, KeyKind.GIVEN, options)

    def _last_number(self, key: Key) -> int:
        fixed = self._job.id(key)
        check_fixed_key(fixed)
        number = 0
        while self._runs.find(with_number(fixed, number + 1)) is not None:
            number += 1
        return number
