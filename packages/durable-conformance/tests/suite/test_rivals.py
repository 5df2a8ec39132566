"""A race that the suite has seen is confirmed in the same interleaving, whichever rival made it."""

import asyncio
import inspect
import itertools
from copy import deepcopy
from dataclasses import replace
from datetime import timedelta
from functools import partial

import pytest

from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Session
from durable_conformance._suite import _plays, _rival_turns, _rivals
from durable_conformance._suite._contests import all_rivals_of, other_states_of
from durable_conformance._suite._meetings import meet
from durable_conformance._suite._plays import Play, Stage
from durable_conformance._suite._rival_turns import RivalTurn, name_of
from durable_conformance._suite._serial_orders import judging
from durable_conformance._suite._subjects import subjects_of
from durable_conformance._support import suspensions
from durable_conformance._support.expect import Broken
from durable_conformance._support.suspensions import Intruder, note_step, rest
from mutants.harness import LabHarness, SplitHarness


async def rests():
    await rest(3 * suspensions._HOLD)


async def makes_many_calls():
    for _ in range(4 * suspensions._MOST_HOLDS):
        note_step()
        await asyncio.sleep(suspensions._HOLD / 2)


async def polls_for_a_lock():
    for _ in itertools.count():
        await asyncio.sleep(suspensions._HOLD / 2)


@pytest.mark.parametrize(
    ("work", "is_alone"),
    [
        (rests, True),
        (makes_many_calls, True),
        (polls_for_a_lock, False),
        (lambda: asyncio.Event().wait(), False),
    ],
)
async def test_a_call_is_held_unless_its_rival_may_need_its_lock(work, is_alone):
    intruder = Intruder(work)
    await intruder.let_in()
    await intruder.stop()
    assert intruder.was_alone == is_alone


@pytest.fixture
def _lost_updates(monkeypatch):
    """Makes each call put back, after its first wait, what the lab's store had before it."""
    call = Play.call

    async def undo_and_call(play):
        bench = play.stage.bench
        if isinstance(bench.harness, LabHarness):
            store, queue = bench.harness.store(bench.at), bench.at.queue
            states = [store.see(one, queue) for one in (play.on.workflow, *play.neighbours)]
            limits = {name: deepcopy(vars(store)[name]) for name in ("_slots", "_wait_lists")}
            await asyncio.sleep(0)
            for state in states:
                store.put(state, queue)
            vars(store).update(limits)
        await call(play)

    monkeypatch.setattr(Play, "call", undo_and_call)
    monkeypatch.setattr(_plays, "settling_time", timedelta)


def run(harness, body):
    case = next(one for one in cases() if "each_write_meets_rivals" in one.name)
    with Session(harness()) as session:
        return session.run(replace(case, body=body))


def parts_of(rival):
    return (rival.beginning, rival.ending) if isinstance(rival, RivalTurn) else (rival,)


@pytest.mark.slow
@pytest.mark.usefixtures("_lost_updates")
def test_each_rival_can_convict():
    convictions = {}
    rivals = set()

    async def play(plays, subject, rival, stage):
        plays.append(await meet(subject, rival, 1, stage))
        return plays[-1]

    async def meet_each_rival(bench):
        stage = Stage(bench, bench.durable, await bench.open())
        examples = subjects_of(bench)
        others = [one for subject in examples for one in other_states_of(bench, subject)]
        async with judging(stage) as judge:
            for subject in (*examples, *others):
                rivals.update(found := all_rivals_of(bench, subject))
                for rival in (one for one in found if one not in convictions):
                    plays = []
                    try:
                        await judge.check(subject, rival, "", partial(play, plays, subject, rival))
                    except Broken:
                        convictions[rival] = [one.was_alone for one in plays]

    result = run(LabHarness, meet_each_rival)
    assert result.verdict == "held", str(result)
    assert {name_of(one): convictions.get(one) for one in rivals} == {
        name_of(one): [True, True, True] for one in rivals
    }
    written = {
        one
        for module in (_rivals, _rival_turns)
        for name, one in vars(module).items()
        if inspect.isasyncgenfunction(one) and not name.startswith("_")
    }
    assert written - {part for one in rivals for part in parts_of(one)} == {_rivals.nobody}


@pytest.mark.usefixtures("_lost_updates")
@pytest.mark.parametrize(("is_ever_alone", "verdict"), [(False, "broken"), (True, "held")])
def test_only_a_repeat_of_the_interleaving_acquits(is_ever_alone, verdict):
    async def meet_once(bench):
        stage = Stage(bench, bench.durable, await bench.open())
        subject, *_ = subjects_of(bench, lambda row: row.method == "checkpointer.supply")
        plays = []

        async def play(stage):
            """Is wrong at first. Then the call ends before it is held, and so is right."""
            plays.append(stage)
            seen = await meet(subject, _rivals.a_message, 1 if len(plays) == 1 else 99, stage)
            return replace(seen, was_alone=True) if is_ever_alone and len(plays) > 3 else seen

        async with judging(stage) as judge:
            await judge.check(subject, _rivals.a_message, "with a message", play)

    assert run(SplitHarness, meet_once).verdict == verdict
