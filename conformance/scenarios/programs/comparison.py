"""Runs a program in several ways, reports what went wrong, and shrinks the program."""

import asyncio
from collections.abc import Iterator, Sequence
from datetime import timedelta
from functools import partial

from conformance.harnesses.memory import MemoryEffects
from conformance.scenarios.place import Place
from conformance.scenarios.programs.fleet import Way
from conformance.scenarios.programs.program import Program
from conformance.scenarios.programs.trial import Outcome, Trial
from conformance.scenarios.programs.virtual_time import Endless, VirtualClock, virtual_time
from durable_conformance.memory import Memory, MemoryDurable

REFERENCE = Way("replayed and forked", has_cache=False, is_forked=True, is_replayed=True)
TWO_WORKERS = Way("two workers", workers=2)
WAYS = (
    REFERENCE,
    Way("cached", is_lean=True, forces=True),
    TWO_WORKERS,
    Way("crashes", workers=2, crashes=8),
    Way("def", is_plain=True, forces=True),
)
_LEASE = timedelta(seconds=5)  # beside a branch that polls, a hold may take two of them
_MOST_SHRINKS = 200  # so that the report comes before the test's timeout


def in_memory(program: Program, way: Way) -> Outcome:
    """Runs a trial in virtual time."""

    async def trial() -> Outcome:
        clock = VirtualClock()
        memory = Memory(clock)
        transactions = MemoryEffects(memory)
        connect = partial(MemoryDurable, memory=memory, lease=_LEASE)
        return await Trial(program, way, connect, transactions, clock).run()

    with virtual_time(program.seed) as runner:
        return runner.run(trial())


def check(program: Program, ways: Sequence[Way] = WAYS) -> None:
    """Raises `AssertionError` with the smallest program that has the first fault."""
    for way, fault in faults_of(program, ways):
        small, fault = _shrink(program, way, fault)
        raise AssertionError(_report(small, way, fault))


def check_in_real_time(program: Program, place: Place, loop_factory=None) -> None:
    """Runs a brief program on a store. A fault may not repeat, so the program is not shrunk."""

    async def trial() -> Outcome:
        async with place.open() as store:
            return await Trial(program, TWO_WORKERS, lambda: store, place.effects).run()

    with asyncio.Runner(loop_factory=loop_factory) as runner:
        outcome = runner.run(trial())
    reference = outcome if program.is_racy else in_memory(program, REFERENCE)
    for fault in _faults(outcome, reference):
        raise AssertionError(_report(program, TWO_WORKERS, fault))


def faults_of(program: Program, ways: Sequence[Way] = WAYS) -> Iterator[tuple[Way, str]]:
    """Yields the faults of each way. The first way is the one that the others have to match."""
    reference = None
    for way in ways:
        try:
            outcome = in_memory(program, way)
        except Endless as endless:
            yield way, str(endless)
            continue
        reference = reference or outcome
        for fault in _faults(outcome, reference):
            yield way, fault


def _faults(outcome: Outcome, reference: Outcome) -> Iterator[str]:
    yield from outcome.world.faults
    if outcome.world.program.is_racy:
        return
    for aspect in outcome.seen.keys() & reference.seen.keys():
        seen, expected = outcome.seen[aspect], reference.seen[aspect]
        if isinstance(seen, set):
            seen, expected = sorted(seen - expected), sorted(expected - seen)
        if seen != expected:
            yield f"the ways differ in their {aspect}: {seen} instead of {expected}"


def _shrink(program: Program, way: Way, fault: str) -> tuple[Program, str]:
    """Returns the smallest program that breaks the same rule, and how it does."""
    rule = fault.partition(":")[0]
    ways = [way] if program.is_racy or way == REFERENCE else [REFERENCE, way]
    candidates = list(program.smaller())
    position = misses = 0
    for _ in range(_MOST_SHRINKS):
        if misses >= len(candidates):
            break
        other = candidates[position % len(candidates)]
        found = next((one for _, one in faults_of(other, ways) if one.startswith(rule)), None)
        if found is None:
            position += 1
            misses += 1
        else:  # the earlier candidates have just failed, so it goes on from this position
            program, fault = other, found
            candidates = list(program.smaller())
            misses = 0
    return program, fault


def _report(program: Program, way: Way, fault: str) -> str:
    return f"seed {program.seed}, {way.name}: {fault}\n{program!r}"
