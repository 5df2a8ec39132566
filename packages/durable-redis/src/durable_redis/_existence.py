"""Batches the checks of idle stream subscribers for whether their workflows exist."""

from __future__ import annotations

import asyncio

from durable_redis._coding import parts
from durable_redis._connection import Keys
from durable_redis._server import Server

_MOST = 500  # ids in one script


class Existence:
    """Checks in one script all workflows of a partition that are queried concurrently."""

    def __init__(self, server: Server, keys: Keys) -> None:
        self._server, self._keys = server, keys
        self._gathering: tuple[list[str], asyncio.Task[list[bool]]] | None = None

    async def exists(self, workflow: str) -> bool:
        """Returns whether the catalog lists a workflow."""
        self._server.check_home()
        if self._gathering is None or len(self._gathering[0]) == _MOST:
            workflows = list[str]()
            task = asyncio.create_task(self._ask(workflows), name="durable-redis existence")
            # so that asyncio logs no error when all callers have gone
            task.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
            self._gathering = workflows, task
        workflows, asking = self._gathering
        place = len(workflows)
        workflows.append(workflow)
        return (await asyncio.shield(asking))[place]

    async def _ask(self, workflows: list[str]) -> list[bool]:
        self._gathering = None
        return [one == 1 for one in parts(await self._server.run("exist", self._keys, *workflows))]
