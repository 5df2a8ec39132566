"""A store must not act on a stale read: for another caller, or to delete what has expired."""

from functools import partial

from durable_conformance._models.programs.model import has_method
from durable_conformance._models.programs.table import BEGIN, EVERYTHING, WRITES
from durable_conformance._suite._contests import rivals_of
from durable_conformance._suite._interrupting import in_time, intruding
from durable_conformance._suite._plays import Play, Stage
from durable_conformance._suite._rival_turns import Rival, a_new_run
from durable_conformance._suite._rivals import a_message_that_starts
from durable_conformance._suite._serial_orders import make_moves
from durable_conformance._suite._subjects import Subject, subjects_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import answers, same
from durable_conformance._support.suspensions import MOST_WAITS, Intruder, Waits
from durable_core.keys import OUTCOME

_FIRST_WAITS = 8  # how many of a call's suspensions a default run tries


def _waits(bench: Bench) -> range:
    return range(1, 1 + (MOST_WAITS if bench.long else _FIRST_WAITS))


async def _hold(play: Play, wait: int, intruder: Intruder) -> bool:
    """Holds the call, or a task that it has started. Returns whether it has a later wait."""
    waits = Waits()
    is_over = False

    async def after_each() -> None:
        if waits.count == wait and not is_over:
            await intruder.let_in()

    try:
        await waits.follow_with_tasks(play.call(), after_each)
    finally:
        is_over = True
    return waits.count > wait


@shows("ANY-RACE")
async def a_read_sees_a_write_at_any_wait_of_an_earlier_read(bench: Bench) -> None:
    """A read that begins after a write must not get the reply to one that was sent before it."""
    stage = Stage(bench, bench.durable, await bench.open())
    subjects = subjects_of(bench, lambda row: not (row.method in WRITES or row in EVERYTHING.lists))
    for subject in in_time(bench, [one for one in subjects if one.scene != "long"]):
        for rival in rivals_of(bench, subject) if bench.long else [a_new_run]:
            for wait in _waits(bench):
                what = f"{subject}, after a write at wait {wait} of the same read"
                if not await answers(
                    _read_twice(stage, subject, rival, wait, what), what, times=12
                ):
                    break


async def _read_twice(stage: Stage, subject: Subject, rival: Rival, wait: int, what: str) -> bool:
    async with stage.play(subject) as play:
        second: list[object] = []

        async def write_and_read() -> None:
            await make_moves(play, rival)
            second.append(await play.make(play.on))

        async with intruding(write_and_read) as intruder:
            has_more = await _hold(play, wait, intruder)
        same(second[0], await play.make(play.rival), what)
        return has_more


@shows("DUR-RETENTION", "retention")
async def a_new_run_at_any_wait_of_begin_stays(bench: Bench) -> None:
    """A new run of an expired id survives, even if it starts while `begin` deletes the old one."""
    rivals: list[Rival] = [a_new_run]
    if has_method(bench, "deliver_or_start"):
        rivals.append(a_message_that_starts)
    async with bench.opened(retention=bench.window, lease=LONG) as store:
        stage = Stage(bench, store, bench.durable)
        for rival in rivals:
            for wait in _waits(bench):
                what = f"a workflow that expired, and was started again at wait {wait} of begin"
                if not await answers(_start_again(stage, rival, wait, what), what, times=12):
                    break


async def _start_again(stage: Stage, rival: Rival, wait: int, what: str) -> bool:
    async with stage.play(Subject(BEGIN, BEGIN.examples[0], "finished")) as play:
        load = partial(play.rival.records.load, play.on.workflow)
        started: dict[str, object] = {}

        async def start_and_read() -> None:
            await make_moves(play, rival)
            started.update(await load())

        await stage.bench.elapse(stage.bench.window * 1.1)
        async with intruding(start_and_read) as intruder:
            has_more = await _hold(play, wait, intruder)
        if OUTCOME not in started:
            same(dict(await load()), started, f"the records of {what}")
        return has_more
