"""The faults.

Each is a function that breaks something and says whether that struck; `Place.put_right` undoes it.
"""

import asyncio
import os
import signal
import sqlite3
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from datetime import timedelta
from functools import partial
from random import Random
from typing import Final, cast

from conformance.faults import supervised
from conformance.faults.clock import environment, library
from conformance.faults.crossings.hesitation import HESITATES
from conformance.faults.fleet import LONGEST
from conformance.faults.forks import fork
from conformance.faults.places import (
    CitusPlace,
    RedisClusterPlace,
    RedisPlace,
    ReplicatedPlace,
    ServerPlace,
    SqlitePlace,
)
from conformance.faults.scene import Door, Scene
from conformance.faults.worker import LEASE
from durable_conformance.servers import CitusCluster, Disk, Server
from durable_core import Catalog
from examples.payments.fleet import line_of

HOUR: Final = 3_600
LARGE: Final = 10_000_000
"""So many characters are more than the room that a store has set aside in its files."""

STRIKES: Final = 10.0
"""Seconds within which a fault that waits for its moment must strike."""

Fault = Callable[[Scene, Random], Awaitable[bool]]

# ------------------------------------------------------------------------------------------ workers


async def kill(scene: Scene, chance: Random) -> bool:
    """Kill a worker that has work in hand."""
    (await scene.fleet.busy(chance)).send(signal.SIGKILL)
    return True


async def takeover(scene: Scene, chance: Random) -> bool:
    """Kill a busy process of a supervisor. It has struck if work moves before a lease expires."""
    supervisor = await scene.fleet.started(supervised.__name__)
    try:
        async with asyncio.timeout(LONGEST):
            pids = [int(await line_of(supervisor)) for _ in range(supervised.PROCESSES)]
            pid = chance.choice(pids)
            await asyncio.sleep(chance.uniform(0.2, 1))
            lost = await _stop_when_busy(scene.door, pid)
        os.kill(pid, signal.SIGKILL)
        async with asyncio.timeout(supervised.LEASE.total_seconds() / 2):
            while await _held_by(scene.door, pid) >= lost:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        return True
    finally:
        supervisor.terminate()
        await supervisor.communicate()


async def _stop_when_busy(door: Door, pid: int) -> set[str]:
    while True:
        os.kill(pid, signal.SIGSTOP)
        await asyncio.sleep(0.1)  # for its requests in flight
        if held := await _held_by(door, pid):
            return held
        os.kill(pid, signal.SIGCONT)
        await asyncio.sleep(0.1)


async def _held_by(door: Door, pid: int) -> set[str]:
    # each of the places has a catalog
    running = await door.call(lambda store: cast("Catalog", store).workflows(state="running"))
    return {one.workflow for one in running if f":{pid}@" in one.worker}


async def freeze(scene: Scene, chance: Random) -> bool:
    """Stop a worker that has work in hand until others have taken it over, and let it go on."""
    member = await scene.fleet.busy(chance)
    member.send(signal.SIGSTOP)
    await asyncio.sleep(chance.uniform(1.2, 2) * LEASE.total_seconds())
    member.send(signal.SIGCONT)
    return True


async def deploy(scene: Scene, chance: Random) -> bool:
    """Replace the workers one by one by those of the next release; both run meanwhile."""
    scene.fleet.release += 1
    for member in list(scene.fleet.members):
        member.end()
        await scene.fleet.until(lambda member=member: member not in scene.fleet.members)  # type: ignore[misc]
    return True


async def clock(scene: Scene, chance: Random) -> bool:
    """Replace a worker by one whose clock is an hour wrong, and wait until it has begun work."""
    old = await scene.fleet.busy(chance)
    before = list(scene.fleet.members)
    scene.fleet.env = environment(library(), FAKETIME=chance.choice(("+3600", "-3600")))
    old.send(signal.SIGKILL)
    try:
        await scene.fleet.until(lambda: any(member not in before for member in scene.fleet.members))
    finally:
        scene.fleet.env = {}
    (new,) = [member for member in scene.fleet.members if member not in before][:1]
    await scene.fleet.until(lambda: new.said["PassBegan"] > 0 or new not in scene.fleet.members)
    return new.said["PassBegan"] > 0


# ----------------------------------------------------------------------------- servers and networks


def _server(scene: Scene) -> ServerPlace:
    assert isinstance(scene.place, ServerPlace)
    return scene.place


async def crash(scene: Scene, chance: Random) -> bool:
    """Kill the server."""
    await asyncio.to_thread(_server(scene).servers[0].kill)
    await asyncio.sleep(chance.uniform(0, 2))
    return True


async def restart(scene: Scene, chance: Random) -> bool:
    """End the server in order."""
    await asyncio.to_thread(_server(scene).servers[0].stop)
    return True


async def hang(scene: Scene, chance: Random) -> bool:
    """Stop the server for a while: it accepts connections and answers nobody."""
    _server(scene).servers[0].pause()
    await asyncio.sleep(chance.uniform(0.5, 2.5) * LEASE.total_seconds())
    return True


async def slow(scene: Scene, chance: Random) -> bool:
    """Have requests and replies take long for some seconds."""
    proxy = _server(scene).proxy
    proxy.delay(
        requests=timedelta(seconds=chance.uniform(0, 0.1)),
        replies=timedelta(seconds=chance.uniform(0, 0.2)),
    )
    before = proxy.round_trips
    await asyncio.sleep(chance.uniform(2, 5))
    return proxy.round_trips > before


async def silence(scene: Scene, chance: Random) -> bool:
    """Have the network carry nothing for a while, and then what it held back."""
    proxy = _server(scene).proxy
    proxy.freeze()
    await asyncio.sleep(chance.uniform(0.5, 2.5) * LEASE.total_seconds())
    return proxy.connections > 0


async def cut(scene: Scene, chance: Random) -> bool:
    """Cut all connections."""
    proxy = _server(scene).proxy
    connections = proxy.connections
    proxy.cut()
    return connections > 0


async def reply(scene: Scene, chance: Random) -> bool:
    """Lose the reply to something that the server has done."""
    fault = _server(scene).proxy.lose_reply(nth=chance.randint(1, 50))
    await asyncio.to_thread(fault.wait, timedelta(seconds=STRIKES))
    return fault.struck


async def promote(scene: Scene, chance: Random) -> bool:
    """Kill the server for good, and have its replica take over."""
    assert isinstance(scene.place, ReplicatedPlace)
    await asyncio.to_thread(scene.place.promote)
    return True


async def vanish(scene: Scene, chance: Random) -> bool:
    """Pause the server for good, and have its replica take over."""
    assert isinstance(scene.place, ReplicatedPlace)
    await asyncio.to_thread(scene.place.promote, silently=True)
    return True


async def promote_lagging(scene: Scene, chance: Random) -> bool:
    """Kill the server for good, and have a replica take over that lacks its latest writes."""
    place = scene.place
    assert isinstance(place, ReplicatedPlace)
    await asyncio.to_thread(place.prepare_replica)
    await _under_way(scene, chance)
    with scene.door.losing():
        await asyncio.to_thread(place.fall_behind)
        struck = await _ledger_grows(place, chance.uniform(0.1, 0.5))
        await _hesitations(scene, 1, within=1)
        await asyncio.to_thread(place.promote_lagging)
    return struck


async def snapshot(scene: Scene, chance: Random) -> bool:
    """Kill the server, and have it start from a snapshot that lacks its latest writes."""
    place = scene.place
    assert isinstance(place, RedisPlace)
    await _under_way(scene, chance)
    with scene.door.losing():
        saved = await asyncio.to_thread(place.take_snapshot)
        struck = await _ledger_grows(place, chance.uniform(0.3, 1.5))
        await _hesitations(scene, 1, within=1)
        await asyncio.to_thread(place.restore, saved)
    return struck


async def _under_way(scene: Scene, chance: Random) -> None:
    """Wait until workers are busy, and their workflows have begun to write to each other."""
    await _hesitations(scene, 30, within=5)
    await scene.fleet.busy(chance)


async def _hesitations(scene: Scene, count: int, *, within: float) -> None:
    """Wait for so many more writes between workflows to begin, but at most for some seconds."""
    said = scene.fleet.said
    wanted = said[HESITATES] + count
    with suppress(TimeoutError):
        async with asyncio.timeout(within):
            await scene.fleet.until(lambda: said[HESITATES] >= wanted)


async def _ledger_grows(place: ReplicatedPlace, seconds: float) -> bool:
    """Wait for so long, and until a transactional step has committed. Say whether one has."""
    before = len(await asyncio.to_thread(place.lines))
    until = time.monotonic() + STRIKES
    await asyncio.sleep(seconds)
    while len(await asyncio.to_thread(place.lines)) == before:
        if time.monotonic() > until:
            return False
        await asyncio.sleep(0.02)
    return True


async def hour(scene: Scene, chance: Random) -> bool:
    """Set the server's clock an hour forward for good, or back for some seconds.

    What sleeps until then has to wait for it.
    """
    clock = _server(scene).clock
    assert clock is not None
    before, right = await scene.door.call(lambda durable: durable.scheduler.now()), clock.wrong
    forward = chance.random() < 0.5
    clock.set(right + (HOUR if forward else -HOUR))
    try:
        await asyncio.sleep(chance.uniform(2, 5))
        after = await scene.door.call(lambda durable: durable.scheduler.now())
    finally:
        if not forward:
            clock.set(right)
    return abs(after - before) > timedelta(seconds=HOUR / 2)


async def memory(scene: Scene, chance: Random) -> bool:
    """Leave the server no memory for anything new."""
    assert isinstance(scene.place, RedisPlace)
    scene.place.server.call("CONFIG", "SET", "maxmemory", "1mb")
    struck = await _refused(scene)
    await asyncio.sleep(chance.uniform(0.5, 3))
    return struck


async def lock(scene: Scene, chance: Random) -> bool:
    """Have another program hold the file's lock, longer than anybody waits for it."""
    assert isinstance(scene.place, SqlitePlace)
    open_file = sqlite3.connect(
        scene.place.path, isolation_level=None, timeout=STRIKES, check_same_thread=False
    )
    with closing(open_file) as connection:
        try:
            await asyncio.to_thread(connection.execute, "BEGIN IMMEDIATE")
        except sqlite3.OperationalError:  # the workers were quicker all the time
            return False
        await asyncio.sleep(chance.uniform(1, 7))
        connection.execute("ROLLBACK")
    return True


# -------------------------------------------------------------------------------- a cluster's nodes


def _cluster(scene: Scene) -> CitusCluster:
    assert isinstance(scene.place, CitusPlace)
    return scene.place.cluster


def _data_nodes(scene: Scene) -> Sequence[Server]:
    if isinstance(scene.place, RedisClusterPlace):
        return scene.place.cluster.nodes
    return _cluster(scene).workers


async def node_crash(scene: Scene, chance: Random) -> bool:
    """Kill one of the nodes that hold the data."""
    await asyncio.to_thread(chance.choice(_data_nodes(scene)).kill)
    await asyncio.sleep(chance.uniform(0, 2.5) * LEASE.total_seconds())
    return True


async def node_hang(scene: Scene, chance: Random) -> bool:
    """Stop such a node for a while: it accepts connections and answers nobody."""
    chance.choice(_data_nodes(scene)).pause()
    await asyncio.sleep(chance.uniform(0.5, 2.5) * LEASE.total_seconds())
    return True


async def move(scene: Scene, chance: Random, *, blocking: bool = True) -> bool:
    """Move a shard of the store and of the ledger to the other node."""
    workflow = str(chance.random())
    await asyncio.to_thread(_cluster(scene).move_shard, "ledger", workflow, blocking=blocking)
    return True


# -------------------------------------------------------------------------------------------- disks


async def disk(scene: Scene, chance: Random) -> bool:
    """Fill the disk."""
    assert scene.place.disk is not None
    await asyncio.to_thread(scene.place.disk.fill)
    struck = await _refused(scene)
    await asyncio.sleep(chance.uniform(0.5, 3))
    return struck


async def power(scene: Scene, chance: Random) -> bool:
    """Cut the power: what the disk has not flushed is lost, and so is every writing process."""
    disk = scene.place.disk
    assert disk is not None
    if isinstance(scene.place, ServerPlace):
        await asyncio.to_thread(_cut_power, disk, scene.place.servers)
    else:
        await scene.fleet.busy(chance)  # where nobody writes, nothing can be lost
        async with scene.door.shut(), scene.fleet.killed(disk.cut_power):
            await asyncio.to_thread(disk.repair)
    return True


def _cut_power(disk: Disk, servers: Sequence[Server]) -> None:
    for server in servers:
        server.pause()
    disk.cut_power()
    for server in servers:
        server.kill()
    disk.repair()


async def _refused(scene: Scene) -> bool:
    """Say whether the store refuses a large write, as it must when there is no room."""
    try:
        async with asyncio.timeout(STRIKES):
            await scene.door.durable.checkpointer.supply("probe", f"{id(object())}", "x" * LARGE)
    except Exception:
        return True
    return False


# -------------------------------------------------------------------------------------- which where

WORKERS: Final[Mapping[str, Fault]] = {"kill": kill, "freeze": freeze, "deploy": deploy}
SERVERS: Final[Mapping[str, Fault]] = {
    "crash": crash,
    "restart": restart,
    "hang": hang,
    "slow": slow,
    "silence": silence,
    "cut": cut,
    "reply": reply,
    "hour": hour,
}
NODES: Final[Mapping[str, Fault]] = {"node-crash": node_crash, "node-hang": node_hang}
SHARDS: Final[Mapping[str, Fault]] = {"move": move, "move-online": partial(move, blocking=False)}
DISKS: Final[Mapping[str, Fault]] = {"disk": disk, "power": power}
LOSSES: Final[Mapping[str, Fault]] = {"promote-lagging": promote_lagging, "snapshot": snapshot}
ON_REQUEST: Final = frozenset({"takeover", "vanish"})


def faults_of(
    store: str, named: Collection[str] = ()
) -> tuple[Mapping[str, Fault], Mapping[str, Fault]]:
    """Give what can break where a store is: the workers, and all the rest.

    One of each breaks at a time. Those `ON_REQUEST` have to be `named`. The command of `takeover`
    does not start beside a store that is unavailable, and the server of `vanish` would keep a
    failing disk in use.

    `fork` is among the rest, so that its children never meet an outage, and have to succeed.
    """
    if store == "sqlite":  # its clock is the machine's, which all its clients share
        return WORKERS, {**DISKS, "lock": lock, "fork": fork}
    if store == "redis-cluster":  # clients learn the nodes' addresses, and would bypass a proxy
        return {**WORKERS, "clock": clock}, {**NODES, "fork": fork}
    own: dict[str, Mapping[str, Fault]] = {
        "postgres": {"promote": promote, "vanish": vanish, "promote-lagging": promote_lagging},
        "pgbouncer": {},
        "citus": {**NODES, **SHARDS},
        "redis": {"promote": promote, "memory": memory, "vanish": vanish, **LOSSES},
    }
    left_out = ON_REQUEST.difference(named)
    workers = {**WORKERS, "clock": clock, "takeover": takeover}
    rest = {**SERVERS, **DISKS, **own[store], "fork": fork}
    return _without(workers, left_out), _without(rest, left_out)


def _without(faults: Mapping[str, Fault], names: Collection[str]) -> Mapping[str, Fault]:
    return {name: fault for name, fault in faults.items() if name not in names}
