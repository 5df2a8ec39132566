"""Each call of the table meets a rival or loses its connection, at each of its waits."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import product

from durable_conformance._models.programs.calls import Row
from durable_conformance._models.programs.table import WRITES
from durable_conformance._suite._interrupting import (
    Connection,
    Path,
    connection_of,
    hold_at,
    in_time,
    intruding,
    path_of,
    paths_of,
)
from durable_conformance._suite._plays import Stage
from durable_conformance._suite._rivals import (
    Rival,
    a_message,
    a_new_run,
    a_restart_that_has_read_all,
    a_takeover,
    a_whole_pass,
    nobody,
    rivals_of,
    the_next_turn,
    the_same_call,
)
from durable_conformance._suite._serial_orders import Judge, Seen, judging, make_moves
from durable_conformance._suite._subjects import HUGE, Subject, subjects_of
from durable_conformance._suite._writes import MESSAGES, RENEWALS, TAKES
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_core.contract import Excerpts

_MOST_WITHOUT_A_WIRE = 2  # rivals of a repeat
_OF_A_RENEWAL = ("answer", "the rival's answers", "rest")  # the parts that need no receipt
_OF_A_VALUE = (the_same_call, a_takeover, a_new_run, a_message)
_BEFORE_A_REPEAT = (the_same_call, a_takeover, the_next_turn, a_new_run, a_whole_pass)


def _named(rival: Rival) -> str:
    return rival.__name__.replace("_", " ")


def _rivals_on(bench: Bench, path: Path) -> list[Rival]:
    """A value that seems to take the way of a smaller one meets fewer rivals."""
    if path.subject.scene == "long" and len(path.waits) == 1:  # it has no pages
        return []
    rivals = rivals_of(bench, path.subject)
    if path.subject.size == HUGE and not path.is_simulated and not bench.long:  # it costs most
        return [one for one in rivals if one is the_same_call]
    if path.is_known and not bench.long:
        return [one for one in rivals if one in _OF_A_VALUE]
    return rivals


async def _meet_rivals(bench: Bench, is_wanted: Callable[[Row], bool]) -> None:
    stage = Stage(bench, bench.durable, await bench.open())
    async with judging(stage) as judge:
        for subject in in_time(bench, subjects_of(bench, is_wanted)):
            for path in await paths_of(stage, subject):
                rivals = _rivals_on(bench, path)
                for rival, wait in path.some(bench, list(product(rivals, path.waits))):
                    how = f"with {_named(rival)} after wait {wait}"
                    run = partial(_meet, path.subject, rival, wait)
                    await judge.check(path.subject, rival, how, run)


async def _meet(subject: Subject, rival: Rival, wait: int, stage: Stage) -> Seen:
    async with stage.play(subject) as play:
        async with intruding(partial(make_moves, play, rival)) as intruder:
            await hold_at(wait, play.call(), intruder)
        is_one_step = subject.is_of_a_half and intruder.was_alone
        is_atomic = stage.bench.description.co_commits or is_one_step
        has_passed_over = subject.method in TAKES and not play.answer  # a locked workflow
        outcome = await play.outcome()
        return Seen(outcome, is_atomic, may_be_absent=has_passed_over, brought=play.brought)


@shows("ANY-RACE")
async def each_write_meets_rivals_at_each_wait(bench: Bench) -> None:
    """Whatever others do between two requests of a write, it ends as if it were one step."""
    await _meet_rivals(bench, lambda row: row.method in WRITES)


@shows("ANY-RACE")
async def each_read_meets_rivals_at_each_wait(bench: Bench) -> None:
    """A read shows a workflow as it was at one instant, and the next read shows it as it is."""
    await _meet_rivals(bench, lambda row: row.method not in WRITES and row.clause != "CKP-EXCERPT")


@shows("CKP-EXCERPT", of=Excerpts)
async def it_is_of_one_instant(bench: Bench) -> None:
    """Whatever is written during an excerpt, it has no later record without an earlier one."""
    await _meet_rivals(bench, lambda row: row.clause == "CKP-EXCERPT")


@shows("ANY-REPEAT")
async def each_call_loses_its_connection_at_each_wait(bench: Bench) -> None:
    """The store or its caller repeats the call, also after others have written in between."""
    # A caller who gets no answer from these knows neither the workflow nor the current receipt.
    subjects = subjects_of(bench, lambda row: row.method not in (*TAKES, *RENEWALS))
    subjects = [one for one in subjects if one.scene != "long"]
    async with connection_of(bench) as connection, judging(connection.stage) as judge:
        for subject in in_time(bench, subjects):
            for path in await paths_of(connection.stage, subject):
                await _drop_on(path, connection, judge)


async def _drop_on(path: Path, connection: Connection, judge: Judge) -> None:
    bench = connection.stage.bench

    async def drop_before(rival: Rival) -> None:
        for wait in connection.waits(path):
            how = f"dropped at wait {wait}, with {_named(rival)} before the repeat"
            run = partial(_drop, connection, path.subject, rival, wait)
            await judge.check(path.subject, rival, how, run)

    rivals = _rivals_of_a_repeat(bench, path)
    rivals = bench.random.sample(rivals, len(rivals))
    if connection.wire is None and not bench.long:  # only the caller repeats
        rivals = [nobody, *[one for one in rivals if one is not nobody][:_MOST_WITHOUT_A_WIRE]]
    for rival in path.some(bench, rivals):
        await drop_before(rival)
        if connection.is_one_request(path) and not bench.long:
            break  # each drop costs a new connection
    # Never left to a sample: the id of a message must outlive the message itself.
    if path.subject.method in MESSAGES and (not path.is_known or bench.long):
        await drop_before(a_restart_that_has_read_all)


def _rivals_of_a_repeat(bench: Bench, path: Path) -> list[Rival]:
    subject = path.subject
    if not subject.is_write or (path.is_known and not bench.long):
        return [nobody]
    if not subject.is_repeatable:
        return [nobody, a_message]
    return [nobody, *(one for one in _rivals_on(bench, path) if one in _BEFORE_A_REPEAT)]


async def _drop(
    connection: Connection, subject: Subject, rival: Rival, wait: int, stage: Stage
) -> Seen:
    async with stage.play(subject) as play:
        async with intruding(partial(make_moves, play, rival)) as intruder:
            has_returned = await connection.drop(wait, play.call(), intruder)
        if not has_returned and subject.is_repeatable:
            await stage.settle()
            await play.call()
        is_complete = has_returned or subject.is_repeatable
        return Seen(
            await play.outcome(),
            is_atomic=stage.bench.description.co_commits or (rival is nobody and is_complete),
            may_repeat=subject.is_repeatable,
            may_be_absent=not is_complete,
        )


@shows("ANY-WHOLE")
async def a_repeat_completes_a_call_that_ended_at_any_wait(bench: Bench) -> None:
    """The same store object gets the call again, and must not take it for done."""
    stage = Stage(bench, bench.durable, await bench.open())
    subjects = [one for one in subjects_of(bench) if one.is_repeatable and one.scene != "long"]
    if "wire" not in bench.harness.offers:  # then the case of ANY-REPEAT ends the others so
        subjects = [one for one in subjects if one.method in RENEWALS]
    async with judging(stage) as judge:
        for subject in in_time(bench, subjects):
            for wait in (await path_of(stage, subject)).waits:
                how = f"ended at wait {wait} and repeated"
                await judge.check(subject, nobody, how, partial(_end_and_repeat, subject, wait))


async def _end_and_repeat(subject: Subject, wait: int, stage: Stage) -> Seen:
    seen = await _drop(Connection(stage, None), subject, nobody, wait, stage)
    if subject.method in RENEWALS:
        return replace(seen, outcome={part: seen.outcome[part] for part in _OF_A_RENEWAL})
    return seen
