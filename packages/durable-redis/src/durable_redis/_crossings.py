"""Guards a *crossing*, a write that a pass makes to another workflow. [RUN-CROSSING]

The guard checks in the same script that the pass is not fenced, and that the server has lost none
of its records. See `lua/include/guard.lua`.
"""

from redis.asyncio import RedisCluster
from redis.exceptions import RedisError

from durable_core.backend.crossings import Sender
from durable_core.backend.footing import Footings, Marks
from durable_core.errors import Fenced
from durable_redis._connection import Argument, Reply
from durable_redis._footing import encoded
from durable_redis._schema import Layout
from durable_redis._scripts import GUARDED
from durable_redis._server import Server

SCRIPTS = frozenset({"arrive", "deliver", "deliver_or_start", "delete", "revive", "start"})
_FENCED, _LOST = -101, -109  # the guard's refusals, which no script returns by itself
# The guard needs the first three keys of the pass's workflow: its index, its records and its claim.
_OF_GUARD = 3


class Crossings:
    """Runs the client's `SCRIPTS` with the guard, when a pass is the caller."""

    def __init__(self, server: Server, footings: Footings) -> None:
        self._server = server
        self._footings = footings
        # Whether keys are divided into hash slots, of which a script can reach only one.
        self._has_slots = isinstance(server.client, RedisCluster)

    def sender(self) -> Sender | None:
        """Returns the pass for which the caller writes, if any."""
        return self._footings.senders.current()

    async def run(
        self, sender: Sender, layout: Layout, name: str, workflow: str, *arguments: Argument
    ) -> Reply:
        """Runs a script, with the guard if it can read both workflows. Raises: `Fenced`."""
        is_same_slot = layout.partition_of(sender.holder.workflow) == layout.partition_of(workflow)
        if is_same_slot or not self._has_slots:
            try:
                return await self._run_guarded(sender, layout, name, workflow, *arguments)
            except RedisError as error:
                if is_same_slot or "same slot" not in str(error):
                    raise
                # The server is a cluster of one node, reached through a plain client.
                self._has_slots = True
        return await self._server.run(name, layout.of(workflow), workflow, *arguments)

    async def _run_guarded(
        self, sender: Sender, layout: Layout, name: str, workflow: str, *arguments: Argument
    ) -> Reply:
        holder = sender.holder
        footing = self._footings.of(holder)
        keys = *layout.of(workflow), *layout.of(holder.workflow, _OF_GUARD)
        sent: tuple[str, Marks] = "", ()

        def guard() -> tuple[Argument, ...]:
            nonlocal sent
            stamp, named = sent = footing.begin_crossing()
            return stamp, int(sender.has_ended), holder.token, encoded(named)

        async def write(_: Marks) -> Reply:
            return await self._server.run(GUARDED + name, keys, workflow, *arguments, last=guard)

        _, reply = await footing.send(write)
        if reply == _FENCED:
            raise Fenced(holder.workflow, holder.token)
        if reply == _LOST:
            raise footing.lost()
        footing.crossed(*sent)
        return reply
