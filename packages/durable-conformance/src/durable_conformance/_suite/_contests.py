"""Chooses the states in which each call is interrupted, and the "rivals" that run meanwhile.

A rival is a series of calls by another client or worker.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from durable_conformance._models.programs.model import has_method
from durable_conformance._suite import _rivals as rivals
from durable_conformance._suite._rival_turns import (
    ENDINGS,
    FOR_RECORDS,
    FOR_WAKEUPS,
    Rival,
    RivalTurn,
    a_new_run,
    a_pass,
    fails,
    finishes,
    reads_all_and_restarts,
    restarts,
    the_next_pass,
    the_pass_after_a_message,
    the_pass_of_a_new_run,
    the_same_pass,
    waits,
)
from durable_conformance._suite._subjects import Subject
from durable_conformance._suite._writes import MESSAGES
from durable_conformance._support.context import Bench

THE_NEXT_TURN = RivalTurn(the_next_pass)
A_WHOLE_PASS = RivalTurn(a_pass, waits)
_A_RESTART = RivalTurn(the_same_pass, restarts)
_A_FAILURE = RivalTurn(the_same_pass, fails)
_A_FINISH = RivalTurn(the_same_pass, finishes)

_OF_A_FAMILY: Mapping[str, tuple[Rival, ...]] = {
    "FIL-": (rivals.a_taken_id,),
    "TAG-": (rivals.another_tag,),
    "STR-": (rivals.a_publisher,),
    "PLC-": (rivals.a_step_that_enters,),
    "LIM-": (rivals.a_step_that_acquires, rivals.a_step_that_vacates),
}
_OF_A_PASS = (
    *(rivals.a_takeover, THE_NEXT_TURN, RivalTurn(the_next_pass, waits)),
    *(rivals.a_parallel_branch, _A_RESTART, _A_FAILURE),
)


def other_states_of(bench: Bench, subject: Subject) -> Iterator[Subject]:
    """Yields a write as a repeat, after a rival's write, and in the states of `Row.contest`."""
    if subject.scene != subject.example.scenes[0] or subject.scene == "long":
        return
    if subject.is_write and subject.is_repeatable:
        yield replace(subject, earlier="itself")
        if subject.has_a_value:
            yield replace(subject, earlier="a winner")
    if subject.example in subject.row.examples and is_one_step(bench, subject):
        scenes = [one for one in subject.row.contested if one not in subject.example.scenes]
        yield from (replace(subject, scene=scene) for scene in scenes)


def is_one_step(bench: Bench, subject: Subject) -> bool:
    """Returns whether the contract requires a call to be atomic on this store."""
    return subject.is_of_a_half or bench.description.co_commits


def rivals_of(bench: Bench, subject: Subject) -> list[Rival]:
    """Returns the rivals that are most likely to change what a call does."""
    if subject.scene == "long":
        return [rivals.a_message if subject.is_write else _A_RESTART]
    found: list[Rival] = [*_OF_A_FAMILY.get(subject.row.clause[:4], ()), a_new_run]
    if subject.has_a_pass:
        found.append(_A_FINISH)
    elif not subject.has_finished:
        found.append(RivalTurn(the_next_pass, finishes))
    if subject.is_write:
        found += [rivals.the_same_call, rivals.a_message, rivals.a_signal]
        found += _OF_A_PASS if subject.has_a_pass else [A_WHOLE_PASS]
    else:
        found += [_A_RESTART, rivals.much_news if subject.is_of_a_half else _A_FAILURE]
    may_start = subject.has_finished or subject.scene == "deleted" or subject.method == "finish"
    if may_start and has_method(bench, "deliver_or_start"):
        found.append(rivals.a_message_that_starts)
    if subject.scene == "deleted" and has_method(bench, "start_many"):
        found.append(rivals.a_start_with_other_options)
    # A record by the same pass may or may not revive the expired claim for an instant.
    if subject.scene == "expired":
        found.remove(rivals.a_parallel_branch)
    if subject.is_write and not is_one_step(bench, subject):
        # A real pass never ends its turn twice, and a split store could not isolate the two.
        found = [one for one in found if one not in (_A_RESTART, _A_FINISH)]
    return found


def all_rivals_of(bench: Bench, subject: Subject) -> list[Rival]:
    """Returns the likely rivals and, for a write, all else that a client or worker can do."""
    found = rivals_of(bench, subject)
    if subject.is_write and subject.scene != "long":
        found += removals_of(bench, subject)
        # otherwise the wakeup may be half written, and is not judged
        if is_one_step(bench, subject):
            found += [rivals.a_revival, rivals.a_cancellation, *_turns_beside(subject)]
    return list(dict.fromkeys(found))


def removals_of(bench: Bench, subject: Subject) -> Iterator[Rival]:
    """Yields each way to remove what a write has found: a record, a claim, a wakeup or a slot."""
    yield from (rivals.a_deletion, a_new_run, RivalTurn(the_pass_of_a_new_run))
    if subject.method.startswith("scheduler."):
        yield rivals.a_removal_of_the_wakeup
        return
    if subject.method.startswith("checkpointer."):
        yield rivals.a_discard
    if subject.has_a_pass:
        yield rivals.a_release
    if not subject.has_finished:
        yield RivalTurn(the_next_pass, reads_all_and_restarts)
    if subject.method in MESSAGES:
        yield RivalTurn(the_pass_after_a_message, reads_all_and_restarts)
    if subject.scene == "at a full limit":
        yield rivals.a_step_that_leaves
    if has_method(bench, "deliver_or_start"):
        yield rivals.an_end_and_a_message_that_starts
    # A purge would also remove the other workflows that the call writes.
    if has_method(bench, "sweep") and not subject.has_neighbours:
        yield rivals.an_end_and_a_purge


def _turns_beside(subject: Subject) -> Iterator[Rival]:
    """Yields rival turns, with each ending that the called part of the store can distinguish."""
    half, _, _ = subject.method.rpartition(".")
    endings = {"checkpointer": FOR_RECORDS, "scheduler": FOR_WAKEUPS}.get(half, ENDINGS)
    if subject.has_a_pass:
        yield rivals.a_heartbeat
        yield from (RivalTurn(the_same_pass, ending) for ending in endings)
    if not subject.has_finished:
        yield from (RivalTurn(the_next_pass, ending) for ending in (None, *endings))
