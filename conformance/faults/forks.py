"""The fault `fork`: clients and a worker fork amid their writes, and their children write too."""

import asyncio
import signal
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import chain
from random import Random
from typing import Final

from conformance.faults.fleet import LONGEST, Fleet, Member
from conformance.faults.forking import ForkOrder
from conformance.faults.places import SqlitePlace
from conformance.faults.scene import Scene
from conformance.faults.writers import Writers

_CLIENTS: Final = "async", "blocking"
_WORKERS: Final = 5  # that are tried


async def fork(scene: Scene, chance: Random) -> bool:
    """Forks a worker and two clients twice each, and then ends them before most of the children."""
    prefix = f"fork/{chance.getrandbits(48):x}"
    writers = Writers(scene.writers)
    async with AsyncExitStack() as exits:
        await exits.enter_async_context(writers.listening())
        worker, of_the_worker = await _fork_a_worker(scene.fleet, prefix, writers, chance)

        clients: dict[str, Member] = {}
        for kind in _CLIENTS:
            name = f"{prefix}/{kind}"
            clients[name] = await exits.enter_async_context(_client(scene, kind, name, writers))
        for name in clients:
            await writers.until_connected(name)
        await writers.until_all_have_written()

        children: dict[str, list[str]] = {}  # by their parents
        for name, client in clients.items():
            children[name] = await _fork_twice(client, name, writers, chance)
        await writers.until_all_have_written()

        ends_first = chance.choice([*chain(*children.values()), *of_the_worker])
        await writers.stop(ends_first)
        await _end_parents(list(clients), worker, writers, chance)
        await writers.until_all_have_written()
        if isinstance(scene.place, SqlitePlace):
            # These have no store to inherit, so they have their locks, and would keep the log.
            await writers.stop(*children[f"{prefix}/blocking"])
            await _leave_the_children_alone(scene, writers)
        await writers.stop_all()
    return any(writer.started for writer in scene.writers if writer.name in of_the_worker)


@asynccontextmanager
async def _client(scene: Scene, kind: str, name: str, writers: Writers) -> AsyncGenerator[Member]:
    process = await scene.fleet.started("conformance.faults.client", kind, name, str(writers.port))
    client = Member(process, scene.fleet.release)
    try:
        yield client
    finally:
        writers.kill(name)
        client.send(signal.SIGKILL)  # if it has not connected
        async with asyncio.timeout(LONGEST):
            await process.communicate()


async def _fork_a_worker(
    fleet: Fleet, prefix: str, writers: Writers, chance: Random
) -> tuple[Member, list[str]]:
    """Returns the worker and its children. Takes another if a second fault has ended it first."""
    for number in range(1, _WORKERS + 1):
        worker = await _busy_worker(fleet, chance)
        if children := await _fork_twice(worker, f"{prefix}/worker-{number}", writers, chance):
            return worker, children
    raise TimeoutError(f"{_WORKERS} workers have ended before they forked")


async def _busy_worker(fleet: Fleet, chance: Random) -> Member:
    if not any(member.can_fork for member in fleet.members):  # all have a wrong clock
        for member in fleet.members:
            member.end()
    return await fleet.busy(chance, lambda member: member.can_fork and not member.asked_to_end)


async def _fork_twice(parent: Member, name: str, writers: Writers, chance: Random) -> list[str]:
    """Forks in the event loop and in another thread, and returns the names of the children."""
    children: list[str] = []
    for in_loop in chance.sample([True, False], 2):
        await asyncio.sleep(chance.uniform(0, 0.2))
        child = f"{name}/{'loop' if in_loop else 'thread'}-child"
        parent.order(ForkOrder(child, writers.port, in_loop).line())
        if await writers.until_forked(child, parent.process):
            children.append(child)
    return children


async def _end_parents(
    clients: list[str], worker: Member, writers: Writers, chance: Random
) -> None:
    """One client closes its store and the other is killed. The worker meets either end."""
    closing, killed = chance.sample(clients, 2)
    if chance.random() < 0.5:
        worker.end()
    else:
        worker.send(signal.SIGKILL)
    writers.kill(killed)
    await writers.stop(closing, killed)
    async with asyncio.timeout(LONGEST):
        await worker.process.wait()


async def _leave_the_children_alone(scene: Scene, writers: Writers) -> None:
    """The last connection that SQLite knows of deletes the log, which a child may still write."""
    async with scene.fleet.drained(), scene.door.shut():
        await writers.until_all_have_written()
    await writers.until_all_have_written()
