"""Random programs, with lost claims, signals and a cancellation. A pass must retrace the last."""

import asyncio
import random
from contextlib import suppress
from datetime import timedelta

import pytest
from services import ID, Services

from durable_core import Cancelled, Finished, NotAsked, Retry, StepFailed
from durable_core.errors import Fenced
from durable_core.run.current import hooks_of

STEPS = ("step", "declined", "flaky")
LEAVES = (*STEPS, "step", "step", "sleep", "signal", "timer")
NODES = ("sequence", "gather", "collect", "group", "race", "timeout", "finally", "except", "shield")
SEEDS = [*range(30), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(30, 300))]


class Declined(Exception):
    pass


class Program:
    """A tree of calls that follows from a seed. Each node is named after its path."""

    def __init__(self, seed, *, has_policy):
        self.seed = seed
        self.dice = random.Random(seed)
        self.nodes = NODES if has_policy else (*NODES, "background", "background")
        self.retry = Retry(attempts=2) if has_policy else None
        self.failure = StepFailed if has_policy else Declined
        self.traces = []  # of each replay
        self.begun = set()

    async def work(self, name: str, kind: str) -> None:
        await self.dawdle(6)
        is_first = name not in self.begun
        self.begun.add(name)
        if kind == "declined" or (kind == "flaky" and is_first):
            raise Declined

    async def dawdle(self, most):
        for _ in range(self.dice.randrange(most)):
            await asyncio.sleep(0)

    async def main(self, run):
        trace = []
        self.traces.append(trace)
        try:
            await self.node(run, trace, "n")
        except* self.failure:
            if self.retry is None and self.seed % 2:
                raise
        await run.sleep("last", timedelta(hours=12))
        return run.unasked

    async def node(self, run, trace, name):
        shape = random.Random(f"{self.seed} {name}")
        kind = shape.choice(self.nodes if len(name) < shape.randrange(2, 6) else LEAVES)
        seconds = shape.randrange(1, 4) * 1000
        try:
            if kind in LEAVES:
                await self.leaf(run, kind, name, seconds)
            else:
                await self.combine(kind, seconds, lambda end: self.node(run, trace, name + end))
            trace.append((name, kind, ""))
        except BaseException as error:
            if not hooks_of(run).turns.is_closing:
                trace.append((name, kind, type(error).__name__))
            raise

    async def leaf(self, run, kind, name, seconds):
        if kind in STEPS:
            await run.step(name, self.work, name, kind, retry=self.retry)
        elif kind == "sleep":
            await run.sleep(name, timedelta(seconds=seconds))
        elif kind == "signal":
            await run.awaiting(name, bool, timeout=timedelta(seconds=seconds), default=False)
        else:
            await asyncio.sleep(seconds)

    async def combine(self, kind, seconds, node):
        match kind:
            case "sequence":
                await node("a")
                await node("b")
            case "gather" | "collect":
                await asyncio.gather(node("a"), node("b"), return_exceptions=kind == "collect")
            case "group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(node("a"))
                    group.create_task(node("b"))
            case "race":
                tasks = [asyncio.create_task(node(end)) for end in "ab"]
                done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                for task in pending:
                    task.cancel()
                done.pop().result()
            case "timeout":
                with suppress(TimeoutError):
                    async with asyncio.timeout(seconds):
                        await node("a")
            case "finally":
                try:
                    await node("a")
                finally:
                    await node("b")
            case "except":
                try:
                    await node("a")
                except* (self.failure, Cancelled):
                    await node("b")
            case "background":
                task = asyncio.create_task(node("a"))
                await node("b")
                await task
            case _:
                await asyncio.shield(node("a"))


async def live(program, *, loses_claims):
    """Runs a program to its end, on a store that is slow, and returns that end."""
    w = Services()
    dice = program.dice
    record = w.store.checkpointer.record

    async def unreliable(holder, *arguments, **options):
        luck = dice.random() if loses_claims else 1
        await program.dawdle(3)
        recorded = luck > 0.02 and await record(holder, *arguments, **options)
        await program.dawdle(3)
        if luck < 0.04:
            raise Fenced(ID, holder.token)
        return recorded

    w.store.checkpointer.record = unreliable
    ended = await w.start(program.main)
    cancel_at = dice.randrange(6)
    for turn in range(80):
        if ended is not None:
            return ended
        with suppress(NotAsked):
            await w.signal("n" + "".join(dice.choices("ab", k=dice.randrange(1, 5))))
            if turn == cancel_at:
                await w.cancel()
        w.clock.advance(timedelta(minutes=20 if turn < 20 else 200))
        ended = await w.work()
    pytest.fail("the workflow does not end")


@pytest.mark.parametrize("seed", SEEDS)
async def test_each_pass_retraces_the_last(seed):
    program = Program(seed, has_policy=True)
    ended = await live(program, loses_claims=False)
    assert "Nondeterministic" not in repr(ended)
    *earlier, last = program.traces
    has_failed = any(name == "n" and error == "StepFailed" for name, _, error in last)
    assert has_failed or all(trace == last[: len(trace)] for trace in earlier)


@pytest.mark.parametrize("seed", SEEDS)
async def test_no_call_in_a_finally_is_cancelled(seed):
    program = Program(seed, has_policy=True)
    ended = await live(program, loses_claims=True)
    assert "Error" not in repr(ended)
    assert "Nondeterministic" not in repr(ended)
    last = program.traces[-1]
    cleanups = tuple(f"{name}b" for name, kind, _ in last if kind == "finally")
    cancelled = [name for name, kind, error in last if kind in LEAVES and error == "Cancelled"]
    assert not [name for name in cancelled if name.startswith(cleanups)]


@pytest.mark.parametrize("seed", SEEDS)
async def test_withdrawals_lose_no_step(seed):
    program = Program(seed, has_policy=False)
    ended = await live(program, loses_claims=True)
    assert "Nondeterministic" not in repr(ended)
    assert "wait for each other" not in repr(ended)
    if isinstance(ended, Finished):  # only early answers may be left
        assert program.begun.isdisjoint(ended.value)
