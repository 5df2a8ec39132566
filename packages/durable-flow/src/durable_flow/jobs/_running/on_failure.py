"""Checks a job's `on_failure` function, and runs the function as a separate workflow.

The worker starts that workflow when the job ends badly: see
`durable_flow.runtime.history.bad_ends`.
"""

from collections.abc import Callable
from contextlib import suppress
from inspect import Parameter
from typing import Never

from durable_core import Failed, Retry, keys
from durable_core.engines.failures import attach_details
from durable_core.errors import NotParsed
from durable_flow.jobs._arguments.call import JobCall
from durable_flow.jobs._arguments.signature import Signature
from durable_flow.jobs._current import JobsStep, jobs_step
from durable_flow.jobs._failure import JobFailed, without_step
from durable_flow.jobs._records.forms import HANDLER_STEP, Details, Report
from durable_flow.jobs._records.handlers import HandledError
from durable_flow.jobs._running.long_step import WITHIN
from durable_flow.jobs._running.step import STEP, JobStep, Record, is_async
from durable_flow.runtime import Run
from durable_flow.runtime._interface.passes import trusted_hooks
from durable_flow.runtime._interface.steps import FlowPolicy
from durable_flow.runtime.history import History
lazy from durable_flow.runtime._interface.histories import Inspection

_RETRY = Retry()


def details_in(records: History) -> Details:
    """Returns the input and the last attempt of a job that is ending."""
    details = Details(input=None, attempt=1)
    with suppress(NotParsed):  # an undecodable record may be the reason why the job fails
        details["input"] = records[keys.INPUT]
        details["attempt"] = Inspection(records).call(STEP).attempt_number
    return details


class _HandlerPolicy(FlowPolicy):
    """The policy of the only step of an `on_failure`."""

    is_called_by_user = False


class OnFailure:
    """The function that a job was given as `on_failure`."""

    def __init__(self, name: str, function: Callable[..., object], job: Signature) -> None:
        self.function = function
        self._job = job
        own = Signature(name, function)
        of_decorators = own.optional - job.parameters.keys()
        parameters = [one for one in own.parameters.values() if one.name not in of_decorators]
        self._takes_result = bool(parameters) and _is_for_result(parameters[0], job)
        if self._takes_result:
            del parameters[0]
        self._names = job.names_taken_by(parameters, f"the on_failure function of job {name}")

    def bind(self, workflow: str, failed: Failed, stored: object) -> JobCall:
        """Returns the call for a job with this input. Raises: `NotParsed`."""
        args = [failed] if self._takes_result else []
        return JobCall(args, self._job.read_some(workflow, stored, self._names))

    async def run(self, run: Run[Never], report: Report, attempts: int) -> None:
        """Calls the function in a step, which is retried. `attempts` are those of the job."""
        workflow = report["workflow"]
        error = report.get("error") or HandledError(type="", trace="")
        failed = JobFailed(
            without_step(report["reason"]),
            report["cancelled"],
            error_type=error["type"],
            trace=error["trace"],
        )
        attach_details(failed, report.get("carried"))
        details = report["details"]
        step = JobStep(
            run.workflow,
            self.function,
            lambda: self.bind(workflow, failed, details["input"]),
            _ignore_result,
        )
        # The application's constructors may block, so they run only in the step's thread.
        if not self._job.runs_own_code:
            # If the arguments do not fit, fail before any step context is entered, so that a worker
            # with other code may take the workflow.
            step.bind()
        function = step.step_function(is_async=is_async(self.function))
        ended = workflow, details["attempt"]
        jobs_step.set(JobsStep(run.workflow, HANDLER_STEP, attempts, ended))
        trusted_hooks(run).attempts.set_policy(HANDLER_STEP, _HandlerPolicy())
        await run.step(HANDLER_STEP, function, returns=dict, retry=_RETRY, within=WITHIN)


def _ignore_result(_: object) -> Record:
    return {}


def _is_for_result(first: Parameter, job: Signature) -> bool:
    if first.kind is first.VAR_POSITIONAL:
        return True
    is_positional = first.kind in (first.POSITIONAL_ONLY, first.POSITIONAL_OR_KEYWORD)
    return is_positional and first.name not in job.parameters
