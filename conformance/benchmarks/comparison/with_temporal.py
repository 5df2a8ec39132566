"""Temporal's development server on an SQLite file, which says nothing about a production cluster.

Steps are ordinary activities, or local ones in `with_temporal_local`. The workflow sandbox and the
server's throttle on task polling are off, which favours it. The server listens on a free loopback
port, has no UI, and does not look for a newer version.
"""

import asyncio
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta
from shutil import which

from temporalio import activity, workflow
from temporalio.client import Client
from temporalio.testing import WorkflowEnvironment
from temporalio.worker import UnsandboxedWorkflowRunner, Worker

from conformance.benchmarks.comparison.workloads import (
    RECEIPT,
    VALUE,
    Receipt,
    Shape,
    System,
    new_id,
)

_SERVER_OPTIONS = [
    *("--sqlite-pragma", "journal_mode=WAL", "--sqlite-pragma", "synchronous=FULL"),
    *("--dynamic-config-value", "history.transferProcessorMaxPollRPS=10000"),
    *("--dynamic-config-value", "frontend.enableServerVersionCheck=false"),
]
_TIMEOUT = timedelta(minutes=1)
_began = list[float]()


@activity.defn
async def step() -> dict[str, int]:
    _began.append(time.perf_counter())
    return VALUE


@activity.defn
async def typed_step() -> Receipt:
    return RECEIPT


@workflow.defn
class Steps:
    @workflow.run
    async def run(self, count: int, shape: str, is_local: bool) -> None:
        function = typed_step if shape == "typed" else step
        execute = workflow.execute_local_activity if is_local else workflow.execute_activity
        calls = (execute(function, start_to_close_timeout=_TIMEOUT) for _ in range(count))
        if shape == "gathered":
            await asyncio.gather(*calls)
        else:
            for call in calls:
                await call


class Temporal:
    def __init__(self, client: Client, *, is_local: bool) -> None:
        self._client = client
        self._is_local = is_local

    async def run(self, steps: int, shape: Shape) -> None:
        await self._client.execute_workflow(
            Steps.run, args=[steps, shape, self._is_local], id=new_id(), task_queue="steps"
        )

    async def first_step(self) -> float:
        _began.clear()
        began = time.perf_counter()
        await self.run(1, "flat")
        return _began[0] - began

    async def backlog(self, count: int) -> None:
        """It is not measured: the development server takes too long to queue it."""


@asynccontextmanager
async def opened(url: str, *, is_local: bool = False) -> AsyncGenerator[System]:
    environment = await WorkflowEnvironment.start_local(
        ip="127.0.0.1",
        ui=False,
        dev_server_existing_path=which("temporal"),
        dev_server_database_filename=url.removeprefix("sqlite:///"),
        dev_server_log_level="error",
        dev_server_extra_args=_SERVER_OPTIONS,
    )
    async with environment:
        async with Worker(
            environment.client,
            task_queue="steps",
            workflows=[Steps],
            activities=[step, typed_step],
            workflow_runner=UnsandboxedWorkflowRunner(),
        ):
            yield Temporal(environment.client, is_local=is_local)
