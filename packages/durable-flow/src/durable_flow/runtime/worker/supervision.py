"""A worker's API for process supervisors. The worker command is built on this."""

from collections.abc import Collection

from durable_core.errors import Misconfigured
from durable_flow.runtime._steps.calling import calling_step
from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._shutdown.os_signals import StopRequests
from durable_flow.runtime.worker._shutdown.running import RunningStep

__all__ = ["Control", "RunningStep", "StopRequests", "is_interrupted_by_stop"]


class Control[E]:
    """Inspects a running worker, and ends the worker for another process to take over.

    Use this class in the worker's event loop.

    Raises:
        Misconfigured: The worker is not running.
    """

    def __init__(self, worker: Worker[E]) -> None:
        loop = worker._loop  # pyright: ignore[reportPrivateUsage]
        if loop is None:
            raise Misconfigured("the worker is not running: make its Control after `run` has begun")
        self._loop = loop

    @property
    def workflows(self) -> list[str]:
        """The workflow of each slot that is taken."""
        return self._loop.workflows

    @property
    def steps(self) -> list[RunningStep]:
        """The steps whose functions are running."""
        return self._loop.running_steps

    @property
    def is_stalled(self) -> bool:
        """Whether steps past the timeout or budget hold all slots."""
        return self._loop.stalls.is_stalled

    @property
    def allowance(self) -> float:
        """How many more passes of application workflows the worker takes; at first infinite."""
        return self._loop.allowance

    def allow(self, passes: float) -> None:
        """Sets `allowance`."""
        self._loop.allow(passes)

    def inherit_uptime(self, seconds: float) -> None:
        """Tells the worker for how long the replaced processes have run without a crash.

        A workflow that has crashed its process runs again only in a worker that has been up for a
        while, which an often replaced worker would never be.
        """
        self._loop.crash_loops.inherit_uptime(seconds)

    def retire(self) -> None:
        """Takes no more work. `run` returns when the running steps have ended, however late.

        [RUN-WORK-RETIRE] A workflow is requeued when the running steps have ended. A workflow that
            has yet to run a step is requeued only after running one. A later shutdown has the whole
            grace period.
        """
        self._loop.retire()

    async def abandon(self, overdue: Collection[RunningStep]) -> None:
        """Gives up all running steps. End the process next: the steps' threads are still running.

        [RUN-WORK-ABANDON] The `overdue` steps end as if the step functions had obeyed the timeout
            or cancellation. The other workflows are requeued, without losing an attempt. `abandon`
            takes a few seconds at most: any work that the store has not accepted by then is left to
            the leases.
        """
        await self._loop.abandon(overdue)


def is_interrupted_by_stop(error: BaseException) -> bool:
    """Returns whether the calling step runs again after raising this, as the worker is stopping.

    This check is for a library whose step function would otherwise return the failure as its
    result. If a signal has ended the step's subprocess, a plain step waits up to a second here for
    the worker's own signal.
    """
    step = calling_step("is_interrupted_by_stop")
    return step is not None and step.would_be_excused(error)
