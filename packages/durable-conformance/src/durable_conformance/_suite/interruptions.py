"""Each example call is raced by another client, or loses its connection, at each `await`."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from durable_conformance._models.programs.calls import Row
from durable_conformance._models.programs.table import WRITES
from durable_conformance._suite._contests import (
    A_WHOLE_PASS,
    THE_NEXT_TURN,
    other_states_of,
)
from durable_conformance._suite._interrupting import (
    Connection,
    Path,
    at_its_speed,
    connection_of,
    in_time,
    intruding,
    path_of,
    paths_of,
)
from durable_conformance._suite._meetings import Meetings, likely_rivals_on
from durable_conformance._suite._plays import OTHER_DATA, Stage
from durable_conformance._suite._rival_turns import (
    Rival,
    RivalTurn,
    a_new_run,
    a_pass,
    name_of,
    reads_all_and_restarts,
    the_same_pass,
)
from durable_conformance._suite._rivals import (
    a_message,
    a_takeover,
    nobody,
    the_same_call,
)
from durable_conformance._suite._serial_orders import Judge, Seen, judging, make_moves
from durable_conformance._suite._subjects import Subject, subjects_of
from durable_conformance._suite._writes import MESSAGES, RENEWALS, TAKES
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_core.contract import Excerpts

_MOST_WITHOUT_A_WIRE = 2  # rivals tried before a retry, if connections cannot be dropped
# The parts of an outcome that can be checked without the renewed delivery's receipt.
_OF_A_RENEWAL = ("answer", "the rival's answers", OTHER_DATA)
_BEFORE_A_REPEAT = (the_same_call, a_takeover, THE_NEXT_TURN, a_new_run, A_WHOLE_PASS)


async def _meet_rivals(bench: Bench, is_wanted: Callable[[Row], bool]) -> None:
    stage = await at_its_speed(Stage(bench, bench.durable, await bench.open()))
    examples = subjects_of(bench, is_wanted)
    others = [one for subject in examples for one in other_states_of(bench, subject)]
    async with judging(stage) as judge:
        for subject in in_time(bench, [*examples, *others]):
            for path in await paths_of(stage, subject):
                await Meetings(bench, path, judge).hold()


@shows("ANY-RACE")
async def each_write_meets_rivals_at_each_wait(bench: Bench) -> None:
    """Whatever others do between two requests of a write, it ends as if it were atomic."""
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
    # Takes and renewals are skipped: without a reply, the workflow and the receipt are unknown.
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
            how = f"dropped at wait {wait}, with {name_of(rival)} before the repeat"
            run = partial(_drop, connection, path.subject, rival, wait)
            await judge.check(path.subject, rival, how, run)

    rivals = _rivals_of_a_repeat(bench, path)
    rivals = bench.random.sample(rivals, len(rivals))
    # Without a dropped connection, only the caller retries, so a few rivals are enough.
    if connection.wire is None and not bench.long:
        rivals = [nobody, *[one for one in rivals if one is not nobody][:_MOST_WITHOUT_A_WIRE]]
    for rival in path.some(bench, rivals):
        await drop_before(rival)
        if connection.is_one_request(path) and not bench.long:
            break  # each drop costs a new connection
    # Always tried, never sampled: a message's id must be known after the message is removed.
    if path.subject.method in MESSAGES and (not path.is_known or bench.long):
        beginning = the_same_pass if path.subject.has_a_pass else a_pass
        await drop_before(RivalTurn(beginning, reads_all_and_restarts))


def _rivals_of_a_repeat(bench: Bench, path: Path) -> list[Rival]:
    subject = path.subject
    if not subject.is_write or (path.is_known and not bench.long):
        return [nobody]
    if not subject.is_repeatable:
        return [nobody, a_message]
    return [nobody, *(one for one in likely_rivals_on(bench, path) if one in _BEFORE_A_REPEAT)]


async def _drop(
    connection: Connection, subject: Subject, rival: Rival, wait: int, stage: Stage
) -> Seen:
    async with stage.play(subject) as play:
        moves = partial(make_moves, play, rival)
        async with intruding(moves, slowness=stage.slowness) as intruder:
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
            was_alone=intruder.has_interrupted,
        )


@shows("ANY-WHOLE")
async def a_repeat_completes_a_call_that_ended_at_any_wait(bench: Bench) -> None:
    """A store object that gets an aborted call again must not assume that it was done."""
    stage = Stage(bench, bench.durable, await bench.open())
    subjects = [one for one in subjects_of(bench) if one.is_repeatable and one.scene != "long"]
    # Without `wire`, the case of ANY-REPEAT already aborts the other calls in this way.
    if "wire" not in bench.harness.offers:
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
