"""One run: customers make transfers under faults, then all is repaired and counted."""

import asyncio
import math
import time
from collections import Counter
from collections.abc import Generator, Sequence
from contextlib import ExitStack, closing, contextmanager
from datetime import timedelta
from itertools import count
from pathlib import Path
from random import Random
from typing import Final

from conformance.faults.books import (
    Seen,
    judge_exports,
    judge_payouts,
    judge_purchases,
    judge_writers,
    judged,
)
from conformance.faults.broken import UNGUARDED
from conformance.faults.crossings.audit import Survey, judge_crossings
from conformance.faults.crossings.patrons import Patrons
from conformance.faults.faults import DISKS, faults_of
from conformance.faults.fleet import Fleet
from conformance.faults.gaps import judge_assemblies, lost_notes
from conformance.faults.operators import Operators
from conformance.faults.places import PLACES, Place
from conformance.faults.plan import Plan
from conformance.faults.report import Losses, Report
from conformance.faults.scene import Door, Scene
from conformance.faults.worker import Order
from conformance.faults.workload import FULL_CARD, Ended, planned, stored
from durable_conformance.servers import disk
from durable_core import Failed, Finished, keys
from durable_flow.runtime import result, start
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
        if plan.loses_writes and not {"promote", "vanish"} & set(plan.only):
            place.replicas = 0  # only those two need clients that wait for a replica
        exits.enter_context(_blaming_damage(place))
        async with program(
            "examples.payments.gateway", str(room / "gateway.db"), str(plan.seed)
        ) as gateway:
            port = int(await line_of(gateway))
            await Bank(port).top_up(FULL_CARD, 10**12)

            def order(release: int) -> str:
                return Order(
                    place.url,
                    place.replicas,
                    port,
                    release,
                    plan.broken,
                    place.is_distributed,
                    hesitates=plan.loses_writes,
                ).words()

            scene = Scene(
                place, Fleet(WORKERS, order, room / "workers.log", older), Door(place, plan.broken)
            )
            customers = Customers(scene.door, plan.seed, LONGEST if plan.only else math.inf)
            operators = Operators(scene.door, plan.seed)
            diary = Diary(room / "faults.log")
            changed, stored_starts, survey = await _lived(plan, scene, customers, operators, diary)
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
    judge_crossings(verdict, survey)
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
        len(survey.ends),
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
) -> tuple[list[str], set[str], Survey]:
    """Let everything happen.

    Say which ends did not last, which writers' starts are stored, and what the patrons have left.
    """
    patrons = Patrons(scene.door, scene.place.url)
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
            group.create_task(operators.watch_parents(scene.place.losses, [*buying, *reviving]))
        if plan.broken in ("", UNGUARDED):
            buying += map(group.create_task, patrons.visits())
        async with asyncio.TaskGroup() as lanes:
            lanes.create_task(_broken(scene, plan, 0, until, diary))
            lanes.create_task(_broken(scene, plan, 1, until, diary))
        customers.closed = operators.closed = patrons.closed = True
        await _seen_through([*buying, *reviving], plan.patience)
        changed = await customers.look_again()
        survey = await patrons.survey(plan.patience)
        keeping.cancel()
    stored_starts = await _stored_starts(scene)
    for assembly in operators.assemblies:
        assembly.history = await _history(scene.door, assembly.workflow)
    await scene.door.close()
    return changed, stored_starts, survey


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
