"""Runs a `@task` that is called inside a step as a part of that step.

    async def research(state):  # a node
        return {"pages": await asyncio.gather(*map(fetch, state["urls"]))}  # `fetch` is a `@task`

LangGraph would run such a task beside its graph, on the workflow's event loop, where it can do no
I/O and where a replay would lack it. So each call gets an `@entrypoint` of its own on the step's
loop, which applies the task's policies. Tests: `test_tasks_in_steps.py`.
"""

# What LangGraph exports is typed in part.
# pyright: reportMissingTypeStubs=false, reportUnknownMemberType=false, reportUnknownVariableType=false

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import Future
from contextlib import asynccontextmanager, nullcontext
from typing import Any  # noqa: TID251 # a task takes and returns anything

from langchain_core.runnables import RunnableConfig
from langchain_core.runnables.config import patch_config
from langgraph._internal._constants import CONFIG_KEY_CALL
from langgraph.cache.base import BaseCache
from langgraph.config import get_config
from langgraph.func import entrypoint


@asynccontextmanager
async def with_inner_tasks(
    config: RunnableConfig, cache: BaseCache[Any] | None
) -> AsyncGenerator[RunnableConfig]:
    """Yields the configuration for the code of a step. No task outlives the block."""
    tasks = _InnerTasks(config, cache)
    try:
        yield patch_config(config, configurable={CONFIG_KEY_CALL: tasks.call})
        await tasks.wait()
    finally:
        for task in tasks.running:
            task.cancel()
        await tasks.wait()


class _InnerTasks:
    """The tasks of one run of a step's code."""

    def __init__(self, config: RunnableConfig, cache: BaseCache[Any] | None) -> None:
        self.running: set[asyncio.Task[object]] = set()
        self._config = config
        self._cache = cache
        self._loop = asyncio.get_running_loop()
        most = config.get("max_concurrency")
        self._slots = asyncio.Semaphore(most) if most else nullcontext()

    def call(
        self, function: Callable[..., object], *args: object, **options: object
    ) -> asyncio.Future[object] | Future[object]:
        """Starts a task. As in LangGraph, a thread gets a future on which it can block."""
        if _is_in(self._loop):
            return self._start(function, args, options)

        async def start() -> object:
            return await self._start(function, args, options)

        return asyncio.run_coroutine_threadsafe(start(), self._loop)

    def _start(
        self, function: Callable[..., object], args: tuple[object, ...], options: dict[str, object]
    ) -> asyncio.Task[object]:
        task = self._loop.create_task(self._run(function, args, options))
        self.running.add(task)
        task.add_done_callback(self.running.discard)
        return task

    async def _run(
        self, function: Callable[..., object], args: tuple[object, ...], options: dict[str, object]
    ) -> object:
        results: list[object] = []  # LangGraph would interpret a `Command` that is returned

        async def call_task(_: object) -> None:
            call = get_config().get("configurable", {})[CONFIG_KEY_CALL]
            results.append(await call(function, *args, **options))

        graph = entrypoint(cache=self._cache)(call_task)
        graph.checkpointer = False
        async with self._slots:
            await graph.ainvoke((), self._config)
        return results[0]

    async def wait(self) -> None:
        """Returns when no task is left."""
        while self.running:
            await asyncio.wait(self.running)


def _is_in(loop: asyncio.AbstractEventLoop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False
