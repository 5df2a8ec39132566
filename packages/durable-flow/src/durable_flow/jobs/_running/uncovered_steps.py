"""Refuses a worker whose workflows would run without the context that its jobs get.

[RUN-CONTEXT-COVERED] A worker with workflows or entities and without a step context refuses to
    start if the application has both `carry` and a step context for its jobs. Any worker sees that
    in its jobs and in Django's settings, and the worker command also in each client of its process.
"""

from collections.abc import Collection
from typing import cast

from durable_core.errors import Misconfigured
from durable_flow.context._client_hooks import has_applications_context
from durable_flow.jobs._job import Job
from durable_flow.jobs._running.workflow import JobWorkflow
from durable_flow.runtime._interface.steps import start_checks, step_factories

ONLY_FOR_JOBS = "a client's step_context= applies only to its jobs"


def refuse_uncovered_steps(functions: Collection[object], cause: str, remedy: str) -> None:
    """Raises `Misconfigured` if some functions are not jobs, and there is no step context here."""
    uncovered = [one for one in functions if _as_job(one) is None]
    if uncovered and not has_applications_context(step_factories.get()):
        name = getattr(uncovered[0], "__name__", "a workflow")
        raise Misconfigured(
            f"the steps of {name} would run without their context, such as the tenant, because "
            f"{cause}: {remedy}"
        )


def _check_beside_jobs(functions: Collection[object]) -> None:
    if any(job.host.restores_context for job in map(_as_job, functions) if job is not None):
        remedy = (
            "start the worker inside `with durable_flow.runtime.execution.step_context(...)`, "
            "and give that the same function, or contextlib.nullcontext if the steps need none"
        )
        refuse_uncovered_steps(functions, ONLY_FOR_JOBS, remedy)


def _as_job(function: object) -> JobWorkflow[object] | None:
    if isinstance(function, Job):
        function = cast("Job[..., object, object]", function).workflow
    return cast("JobWorkflow[object]", function) if isinstance(function, JobWorkflow) else None


start_checks.append(_check_beside_jobs)
