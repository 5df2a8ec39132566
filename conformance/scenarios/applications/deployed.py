"""Gives a workflow function the `run` of the deployed version, which may have an added step."""

import inspect
from collections.abc import Callable
from functools import partial

from conformance.scenarios.applications.world import current, service
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run

ADDED = "audit"
_CALLS = ("step", "each", "sleep", "awaiting", "receive", "child", "children")


class _DeployedRun:
    """Acts as if the line before one call were `await run.step("audit", service.audit)`."""

    def __init__(self, run: Run | BlockingRun) -> None:
        self._run = run
        self._world = current.get()

    def __getattr__(self, name: str):
        found = getattr(self._run, name)
        return partial(self._call, found) if name in _CALLS else found

    def _call(self, method: Callable, key: str, *args: object, **options: object):
        self._world.calls[key] = None
        call = partial(method, key, *args, **options)
        if key != self._world.added_before or self._run.workflow in self._world.patched_out:
            return call()
        if isinstance(self._run, BlockingRun):
            self._run.step(ADDED, service.audit)
            return call()
        return self._after_added_step(call)

    async def _after_added_step(self, call: Callable):
        await self._run.step(ADDED, service.audit)
        return await call()


def deployable(function: Callable):
    """Returns what a worker runs for a workflow function."""
    if inspect.iscoroutinefunction(function):

        async def call(run: Run):
            return await function(_DeployedRun(run))

        return call

    @workflow(name=function.__name__)
    def call_in_thread(run: BlockingRun) -> str:
        return function(_DeployedRun(run))

    return call_in_thread
