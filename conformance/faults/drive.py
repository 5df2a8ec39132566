"""One run: customers make transfers under faults, then all is repaired and counted."""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Generator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from itertools import count
from pathlib import Path
from random import Random
from typing import Final

from conformance.compatibility.releases import Release
from conformance.faults.books import (
    Seen,
    Verdict,
    judge_exports,
    judge_payouts,
    judge_purchases,
    judge_writers,
    judged,
)
from conformance.faults.faults import DISKS, LOSSES, faults_of
from conformance.faults.fleet import Fleet
from conformance.faults.gaps import judge_assemblies, lost_notes
from conformance.faults.operators import Operators
from conformance.faults.places import PLACES, Place
from conformance.faults.scene import Door, Scene
from conformance.faults.worker import Order
from conformance.faults.workload import FULL_CARD, Ended, planned, stored
from conformance.faults.writers import Writer
from durable_conformance.servers import disk
from durable_core import Failed, Finished, keys, result, start
from examples.payments.bank import Bank
from examples.payments.fleet import line_of, program
from examples.payments.ledger import Ledger

WORKERS: Final = 3
OPERATORS: Final = 4
LOOK: Final = timedelta(seconds=2)
LONGEST: Final = 10.0
"""Seconds that a customer waits for a workflow to get under way before it is deleted.

That holds only under faults. Without any, a customer waits as long as a busy machine takes.
"""

RIGHT: Final = 240.0
"""Seconds within which everything must be right again after a fault, or the run is given up.

Customers wait longer.
"""


@dataclass(frozen=True, slots=True)
class Plan:
    """What to run: store, seed, seconds, faults, and how many customers at once.

    `patience` is how many seconds without one more end make the transfers that are left count as
    stuck. `broken` names a defect that the workers shall have, see `broken.py`. `beside` is a
    release that one more worker runs. Each fault comes at least `rounds` times.
    """

    store: str
    seed: int
    seconds: float
    only: Sequence[str]
    customers: int = 24
    patience: float = 60
    broken: str = ""
    beside: Release | None = None
    rounds: int = 1

    @property
    def loses_writes(self) -> bool:
        """Whether a fault takes back what the store has acknowledged."""
        return any(name in LOSSES for name in self.only)


@dataclass(frozen=True, slots=True)
class Losses:
    """What lost writes have done within the guarantee.

    `setbacks` counts each workflow once for each loss that took records of it.
    """

    assemblies: int
    setbacks: int
    notes: int
    parted_parents: int

    def __str__(self) -> str:
        return (
            f"losses set workflows back {self.setbacks} times, took {self.notes} notes of "
            f"{self.assemblies} assemblies, and parted {self.parted_parents} parents from a child"
        )


@dataclass(slots=True)
class Report:
    """The figures of a run: one line. `said` counts the events of the workers.

    `writers` are those of the fault `fork`. `damage` is what `PRAGMA integrity_check` has found.
    """

    plan: Plan
    seconds: float
    transfers: int
    revivals: int
    exports: int
    sagas: Counter[str]
    said: Counter[str]
    struck: Counter[str]
    verdict: Verdict
    unasked: list[str] = field(default_factory=list[str])
    writers: Sequence[Writer] = ()
    damage: list[str] | None = None
    losses: Losses | None = None

    @property
    def faults(self) -> list[str]:
        """All that is wrong."""
        damage = [f"integrity_check: {line}" for line in self.damage or ()]
        return [*damage, *self.verdict.faults, *self.unasked]

    @property
    def unproved(self) -> list[str]:
        """What the run was to show and could not."""
        unproved = [f"{name} never struck" for name in self.plan.only if not self.struck[name]]
        if self.plan.beside and not self.said["OlderPass"]:
            unproved.append(f"the worker of {self.plan.beside.version} never ran a pass")
        return unproved

    def __str__(self) -> str:
        struck = ", ".join(f"{name} {self.struck[name]}" for name in self.plan.only)
        head = (
            f"{self.plan.store}, seed {self.plan.seed}, {self.seconds:.0f} s, {self.transfers} "
            f"transfers, {self.sagas.total()} sagas ({self.sagas['cancelled']} undone), "
            f"{self.exports} jobs ({self.said['JobSnoozed']} snoozes) and {self.revivals} revivals"
        )
        passes = (
            f"{self.said['PassBegan']} passes, of which {self.said['ClaimLost']} were taken over"
        )
        if self.plan.beside:
            passes += f" and {self.said['OlderPass']} ran on {self.plan.beside.version}"
        cached = (
            f"cached workflows stayed {self.said['Stayed']} and moved {self.said['Moved']} times"
        )
        end = ": RED" if self.faults else ": NOT PROVED" if self.unproved else ""
        parts = [f"{head} in {passes}", cached]
        if self.writers:
            starts = sum(len(writer.started) for writer in self.writers)
            parts.append(f"{len(self.writers)} forks and clients made {starts} starts")
        parts.append(struck or "no faults")
        if self.losses is None:
            parts.append(str(self.verdict))
        else:
            parts += [str(self.losses), f"gaps {len(self.verdict.gaps)}, {self.verdict}"]
        if self.damage is not None:
            parts.append(f"integrity_check {'failed' if self.damage else 'ok'}")
        return "; ".join(parts) + end


class Corrupt(Exception):
    """A run has broken off, and its database is damaged."""


class Diary:
    """Which faults struck how often, and in a file when."""

    def __init__(self, path: Path) -> None:
        self.struck = Counter[str]()
        self._path, self._began = path, time.monotonic()

    def note(self, what: str) -> None:
        """Add a line."""
        with self._path.open("a") as file:
            file.write(f"{time.monotonic() - self._began:.1f} s: {what}\n")


class Customers:
    """They make one transfer after the other, and note what they are told."""

    def __init__(self, door: Door, seed: int, longest: float) -> None:
        self.seen = list[Seen]()
        self.closed = False
        self._door, self._seed, self._numbers = door, seed, count(1)
        self._longest = longest

    async def one(self) -> None:
        """Make transfers until the shop closes, and see the last one through."""
        while not self.closed:
            number = next(self._numbers)
            chance = Random(f"{self._seed}/{number}/customer")
            for transfer in planned(self._seed, number):
                seen = Seen(transfer)
                self.seen.append(seen)
                await self._served(seen, chance)

    async def _served(self, seen: Seen, chance: Random) -> None:
        transfer, workflow = seen.transfer, seen.transfer.workflow
        await self._door.call(lambda durable: start(durable, workflow, stored(transfer)))
        for letter in range(transfer.letters):
            await self._door.call(
                lambda durable, letter=letter: durable.deliver(workflow, letter, once=str(letter))  # type: ignore[misc]
            )
        await asyncio.sleep(chance.uniform(0, 1))
        if transfer.answer:
            told = await self._door.call(
                lambda durable: durable.arrive(workflow, "answer", transfer.answer)
            )
            seen.answer = str(told.value)
        if not transfer.last:
            await self._under_way(workflow)
            await self._door.call(lambda durable: durable.delete(workflow))
            return
        while seen.ended is None:
            match await self._door.call(
                lambda durable: result(durable, workflow, Ended, wait=LOOK)
            ):
                case Finished(value):
                    seen.ended = value
                case Failed(reason):
                    seen.ended = reason
                case None:
                    pass

    async def _under_way(self, workflow: str) -> None:
        """Wait until a pass has recorded something, so that a deletion meets a writer."""
        until = time.monotonic() + self._longest
        while time.monotonic() < until:
            if "hold" in await self._door.call(lambda durable: durable.checkpointer.load(workflow)):
                return
            await asyncio.sleep(0.05)

    async def look_again(self) -> list[str]:
        """Say which ends are not there any more, or not the same."""
        changed = list[str]()
        for seen in self.seen:
            if seen.ended is not None and seen.transfer.last:
                workflow = seen.transfer.workflow
                now = await self._door.call(
                    lambda durable, workflow=workflow: result(durable, workflow, Ended)  # type: ignore[misc]
                )
                if now not in (Finished(seen.ended), Failed(str(seen.ended))):
                    changed.append(
                        f"{seen.transfer.name}: ended as {seen.ended}, and later that was {now}"
                    )
        return changed


async def ran(plan: Plan, room: Path) -> Report:
    """Make a run.

    In the folder are afterwards the gateway's ledger, the log of the workers, and when what broke.

    Raises: `Corrupt`.
    """
    older = plan.beside.unpack(room / "release").environment() if plan.beside else None
    began = time.monotonic()
    with ExitStack() as exits:
        drive = exits.enter_context(disk()) if set(plan.only) & set(DISKS) else None
        place = PLACES[plan.store](exits, room, drive)
        if plan.loses_writes:
            place.replicas = 0  # a write that waits for the replica cannot be lost
        exits.enter_context(_blaming_damage(place))
        async with program(
            "examples.payments.gateway", str(room / "gateway.db"), str(plan.seed)
        ) as gateway:
            port = int(await line_of(gateway))
            await Bank(port).top_up(FULL_CARD, 10**12)

            def order(release: int) -> str:
                return Order(
                    place.url, place.replicas, port, release, plan.broken, place.is_distributed
                ).words()

            scene = Scene(
                place, Fleet(WORKERS, order, room / "workers.log", older), Door(place, plan.broken)
            )
            customers = Customers(scene.door, plan.seed, LONGEST if plan.only else math.inf)
            operators = Operators(scene.door, plan.seed)
            diary = Diary(room / "faults.log")
            changed, stored_starts = await _lived(plan, scene, customers, operators, diary)
        with closing(Ledger(room / "gateway.db")) as ledger:
            charges = ledger.statement().charges
        damage = place.damage()
        lines = place.lines()
    verdict = judged(customers.seen, lines, charges, place.losses)
    judge_purchases(verdict, operators.purchases, lines, charges, place.losses)
    judge_payouts(verdict, operators.payouts, charges, place.losses)
    judge_assemblies(verdict, operators.assemblies, lines)
    judge_exports(verdict, operators.exports, charges)
    judge_writers(verdict, scene.writers, stored_starts)
    verdict.lost += changed
    fleet, assemblies = scene.fleet, operators.assemblies
    losses = Losses(
        len(assemblies), place.losses.total(), lost_notes(assemblies), len(operators.freed)
    )
    return Report(
        plan,
        time.monotonic() - began,
        len(customers.seen),
        sum(payout.revivals for payout in operators.payouts),
        len(operators.exports),
        Counter(purchase.end for purchase in operators.purchases),
        fleet.said,
        diary.struck,
        verdict,
        fleet.unasked,
        scene.writers,
        damage,
        losses if plan.loses_writes else None,
    )


@contextmanager
def _blaming_damage(place: Place) -> Generator[None]:
    """Damage can keep a run from ending, or its ledger from being read. That is a verdict too."""
    try:
        yield
    except Exception as error:
        if damage := place.damage():
            raise Corrupt(f"integrity_check: {damage[0]}") from error
        raise


async def _lived(
    plan: Plan, scene: Scene, customers: Customers, operators: Operators, diary: Diary
) -> tuple[list[str], set[str]]:
    """Let everything happen. Say which ends did not last, and which writers' starts are stored."""
    until = time.monotonic() + plan.seconds
    await right(scene.place)
    await scene.door.open()
    async with asyncio.TaskGroup() as group:
        keeping = group.create_task(scene.fleet.keep())
        buying = [group.create_task(customers.one()) for _ in range(plan.customers)]
        reviving = [group.create_task(operators.one()) for _ in range(OPERATORS)]
        buying += [group.create_task(operators.buy()) for _ in range(OPERATORS)]
        if not plan.broken:  # whose workers serve one queue
            buying += [group.create_task(operators.export()) for _ in range(2 * OPERATORS)]
        if plan.loses_writes:
            buying += [group.create_task(operators.assemble()) for _ in range(3 * OPERATORS)]
            group.create_task(operators.watch_parents(while_running=[*buying, *reviving]))
        async with asyncio.TaskGroup() as lanes:
            lanes.create_task(_broken(scene, plan, 0, until, diary))
            lanes.create_task(_broken(scene, plan, 1, until, diary))
        customers.closed = operators.closed = True
        await _seen_through([*buying, *reviving], plan.patience)
        changed = await customers.look_again()
        keeping.cancel()
    stored_starts = await _stored_starts(scene)
    for assembly in operators.assemblies:
        assembly.history = await _history(scene.door, assembly.workflow)
    await scene.door.close()
    return changed, stored_starts


async def _history(door: Door, workflow: str) -> dict[str, object]:
    return await door.call(lambda durable: durable.checkpointer.load(workflow))


async def _stored_starts(scene: Scene) -> set[str]:
    started = [workflow for writer in scene.writers for workflow in writer.started]
    return {one for one in started if keys.INPUT in await _history(scene.door, one)}


async def _broken(scene: Scene, plan: Plan, lane: int, until: float, diary: Diary) -> None:
    """Inject the faults of a lane in turn until the time is over, and the rounds are done."""
    faults = {
        name: fault
        for name, fault in faults_of(plan.store, plan.only)[lane].items()
        if name in plan.only
    }
    chance = Random(f"{plan.seed}/{lane}")
    left = Counter(dict.fromkeys(faults, plan.rounds))
    while left or time.monotonic() < until:
        for name in chance.sample(sorted(faults), len(faults)):
            await asyncio.sleep(chance.uniform(0.1, 1.5))
            if left or time.monotonic() < until:
                diary.note(f"{name} begins")
                try:
                    hit = await faults[name](scene, chance)
                except Exception as error:  # its moment did not come, or the machine was too busy
                    hit = False
                    diary.note(f"{name}: {error!r}")
                if lane:  # what happens to workers needs no undoing
                    await right(scene.place)
                diary.note(f"{name} is over" if hit else f"{name} is over and hit nothing")
                diary.struck[name] += hit
                left -= Counter([name])
        if not faults:
            await asyncio.sleep(until - time.monotonic())


async def right(place: Place) -> None:
    """Put everything right, however long a busy machine takes."""
    until = time.monotonic() + RIGHT
    while True:
        try:
            return await asyncio.to_thread(place.put_right)
        except Exception:
            if time.monotonic() > until:
                raise
        await asyncio.sleep(0.1)


async def _seen_through(people: Sequence[asyncio.Task[None]], patience: float) -> None:
    """Wait until the last transfers and payouts have ended, or no more do."""
    left = set(people)
    while left:
        done, left = await asyncio.wait(left, timeout=patience, return_when=asyncio.FIRST_COMPLETED)
        if not done:
            for task in left:
                task.cancel()
            return
