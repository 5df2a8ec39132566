"""A store may keep large values differently, but conflicts, fencing and atomicity still apply."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from durable_conformance._models.programs.examples import Own
from durable_conformance._models.programs.table import WRITES
from durable_conformance._suite._interrupting import break_at, in_time, largest, paths_of
from durable_conformance._suite._plays import Outcome, Stage
from durable_conformance._suite._rivals import nobody
from durable_conformance._suite._serial_orders import Seen, judging
from durable_conformance._suite._subjects import (
    OWN_VALUE,
    RIVAL_VALUE,
    Subject,
    subjects_of,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import answers, same
from durable_core.keys import INPUT


def _writes_of_a_value(bench: Bench) -> list[Subject]:
    """Returns each example that writes a value, in its first scene."""
    writes = subjects_of(bench, lambda row: row.method in WRITES)
    return [one for one in writes if one.scene == one.example.scenes[0] and any(one.larger())]


def _sampled(bench: Bench, subjects: list[Subject]) -> Iterator[Subject]:
    """Yields the first example of each method and a start by `arrive`, or all in a long run."""
    firsts = {(one.method, INPUT in one.example.args): one for one in reversed(subjects)}
    return in_time(bench, subjects if bench.long else list(firsts.values()))


async def _in_turn(stage: Stage, subject: Subject, large: str) -> Outcome:
    """Makes the call, and then the rival's. `large` says which of the two have a large value."""
    async with stage.play(subject) as play:
        first = replace(play.on, value=OWN_VALUE) if large == "the second" else play.on
        second = replace(play.rival, value=RIVAL_VALUE) if large == "the first" else play.rival
        play.answer = await play.make(first)
        play.rival_answers.append(await play.make(second))
        return await play.outcome()


@shows("ANY-RANGE")
async def a_large_value_wins_and_loses_as_a_small_one(bench: Bench) -> None:
    """Each write is made twice, with one or two large values, for starts as for records."""
    stage = Stage(bench, bench.durable, await bench.open())

    async def check(subject: Subject) -> None:
        promised = await _in_turn(stage, subject, "each")
        large = await largest(stage, subject)
        for which in ("the first", "the second", "each"):
            seen = await _in_turn(stage, large, which)
            same(seen, promised, f"{large}, made twice with such a value in {which} call")

    for subject in _sampled(bench, [one for one in _writes_of_a_value(bench) if one.is_repeatable]):
        await answers(check(subject), f"{subject}, made twice", times=30)


async def _alone(stage: Stage, subject: Subject) -> Outcome:
    async with stage.play(subject) as play:
        await play.call()
        return await play.outcome()


@shows("ANY-RANGE")
async def a_large_value_is_refused_as_a_small_one(bench: Bench) -> None:
    """A large write by a superseded pass, or to a finished workflow, ends as a small one does."""
    stage = Stage(bench, bench.durable, await bench.open())

    async def check(subject: Subject) -> None:
        is_of_a_pass = subject.example.args[0] in (Own.TURN, Own.HOLDER)
        large = await largest(stage, subject)
        large = replace(large, scene="taken over" if is_of_a_pass else "finished")
        promised = await _alone(stage, replace(large, size=0))
        same(await _alone(stage, large), promised, f"{large}, as with a small value")

    for subject in _sampled(bench, _writes_of_a_value(bench)):
        await answers(check(subject), f"{subject}, too late", times=30)


async def _end_at(wait: int, subject: Subject, stage: Stage) -> Seen:
    async with stage.play(subject) as play:
        has_returned = await break_at(wait, play.call())
        is_atomic = stage.bench.description.co_commits or subject.is_of_a_half
        return Seen(await play.outcome(), is_atomic, may_be_absent=not has_returned)


@shows("ANY-WHOLE")
async def a_large_write_ends_at_each_wait(bench: Bench) -> None:
    """An aborted large write is complete or absent, even if it takes several requests."""
    stage = Stage(bench, bench.durable, await bench.open())
    subjects = [one for one in _writes_of_a_value(bench) if Own.BATCH not in one.example.args]
    async with judging(stage) as judge:
        for subject in in_time(bench, subjects):
            for path in await paths_of(stage, subject):
                if path.subject.size and (not path.is_known or bench.long):
                    for wait in path.waits:
                        run = partial(_end_at, wait, path.subject)
                        await judge.check(path.subject, nobody, f"ended at wait {wait}", run)
