"""Starts the schedules that the listed jobs declare, as the worker command does."""

import sys
from importlib import import_module
from typing import Protocol, cast

from durable_core import keys
from durable_flow.testing._simulation.trial import OwnStore, Trial
from durable_flow.testing._skipping import Functions, each_of


class _Settings(Protocol):
    cron: object


class _Job(Protocol):
    """A `JobWorkflow` of `durable_flow`, on which this package does not depend."""

    workflow_name: str
    queue: str
    settings: _Settings


class Schedules:
    """The schedules of one trial. A job that the scenario has scheduled itself keeps that plan."""

    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self._deployed: list[_Job] = []
        self._declared: set[str] = set()

    async def deploy(self, functions: Functions) -> None:
        """Creates, updates and deletes the schedules, if the jobs have changed since last time."""
        jobs = _jobs_among(functions)
        if jobs == self._deployed:
            return
        self._deployed = jobs
        listed = await self._trial.store.workflows(prefix=keys.SCHEDULE, limit=sys.maxsize)
        existing = {one.workflow.partition("/")[0] for one in listed}  # also with a key
        for job in jobs:
            schedule = keys.SCHEDULE + job.workflow_name
            if job.settings.cron is not None and schedule not in existing:
                self._declared.add(schedule)
            if schedule in self._declared:
                store = OwnStore(self._trial, self._trial.memory, job.queue)
                await import_module("durable_flow.jobs._cron").apply_crons(store, [job], job.queue)


def _jobs_among(functions: Functions) -> list[_Job]:
    kind = getattr(sys.modules.get("durable_flow.jobs._workflow"), "JobWorkflow", ())
    workflows = (getattr(one, "workflow", one) for one in each_of(functions))
    return [cast("_Job", one) for one in workflows if isinstance(one, kind)]
