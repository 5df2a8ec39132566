"""Starts the schedules that the listed jobs declare, as the worker command does."""

import sys
from typing import cast

from durable_core import keys
from durable_flow.jobs._cron import apply_crons
from durable_flow.jobs._running.workflow import JobWorkflow
from durable_flow.testing._simulation.trial import OwnStore, Trial
from durable_flow.testing._skipping import Functions, each_of


class Schedules:
    """The schedules of one trial. A job that the scenario has scheduled itself keeps that plan."""

    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self._deployed: list[JobWorkflow[object]] = []
        self._declared: set[str] = set()

    async def deploy(self, functions: Functions) -> None:
        """Creates, updates and deletes the schedules, if the jobs have changed since last time."""
        jobs = _jobs_among(functions)
        if jobs == self._deployed:
            return
        self._deployed = jobs
        listed = await self._trial.store.workflows(prefix=keys.SCHEDULE, limit=sys.maxsize)
        # Cut off the key, so that a schedule with a key counts for its job too.
        existing = {one.workflow.partition("/")[0] for one in listed}
        for job in jobs:
            schedule = keys.SCHEDULE + job.workflow_name
            if job.settings.cron is not None and schedule not in existing:
                self._declared.add(schedule)
            if schedule in self._declared:
                store = OwnStore(self._trial, self._trial.memory, job.queue)
                await apply_crons(store, [job], job.queue)


def _jobs_among(functions: Functions) -> list[JobWorkflow[object]]:
    workflows = (getattr(one, "workflow", one) for one in each_of(functions))
    # The jobs' result types do not matter here.
    return [cast("JobWorkflow[object]", one) for one in workflows if isinstance(one, JobWorkflow)]
