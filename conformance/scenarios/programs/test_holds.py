"""Only a deploy that changes the steps holds a program, and either remedy mends it. RUN-HISTORY"""

from dataclasses import replace

import pytest

from conformance.scenarios.programs.comparison import (
    REFERENCE,
    check,
    check_in_real_time,
    in_memory,
)
from conformance.scenarios.programs.generator import generate
from conformance.scenarios.programs.play import Play
from conformance.scenarios.programs.program import Event, Node, Program
from conformance.scenarios.programs.world import CHANGED
from conformance.scenarios.rotation import on_store
from durable_core import Finished

# A race leaves branches behind, which may be collected while they wait.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")

STEP_IS_ADDED = Program(
    Node("sequence", "n0", 1, (Node("step", "n1", 4, change="added"), Node("answer", "n2"))),
    (Event("deploy"),),
)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [8, 9])
def test_unchanged_code_is_not_held(seed):
    """Without the cache, each pass replays the whole history."""
    check(generate(seed).unchanged(), [REFERENCE])


@pytest.mark.slow
@on_store("redis")
def test_unchanged_code_is_not_held_in_real_time(shared_place):
    check_in_real_time(generate(2, is_brief=True).unchanged(), shared_place)


@pytest.mark.slow
@pytest.mark.parametrize("forces", [False, True], ids=["rollback", "force"])
def test_only_a_force_runs_a_step_that_is_added_amid_the_history(forces):
    outcome = in_memory(STEP_IS_ADDED, replace(REFERENCE, is_forked=False, forces=forces))
    world = outcome.world
    assert not world.faults
    assert outcome.seen["result"] == Finished([[["n1"], ["answered"]]])
    assert (world.is_forced, bool(world.rolled_back)) == (forces, not forces)
    assert any(call.key == CHANGED + "n1" for call in world.attempts) == forces


@pytest.mark.slow
def test_a_hold_of_unchanged_code_is_found(monkeypatch):
    monkeypatch.setattr(Play, "child_options", lambda *_: {})
    child = Node("child", "n1", 1, (Node("sleep", "n2", 5),))
    program = Program(Node("race_and_wait", "n0", 1, (child, Node("sleep", "n3"))), is_racy=True)
    (fault,) = in_memory(program, replace(REFERENCE, is_replayed=False)).world.faults
    assert fault.startswith("unchanged code is held: ChildAbandoned")
