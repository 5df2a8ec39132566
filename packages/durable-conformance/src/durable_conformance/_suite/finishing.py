"""`Finisher`: a step's result and the outcome share a commit."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Mapping
from datetime import timedelta

from durable_conformance._suite._common import (
    begun,
    free,
    held,
    lapse,
    started,
    taken_over,
    together,
    unchanged,
    unencodable,
)
from durable_conformance._suite._footing import own_turn, require_footing
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import NotApplicable, answers, holds, raises, same
from durable_conformance._support.protocols import has_finisher
from durable_core.contract import Finished, Finisher, Turn
from durable_core.errors import NotEncodable, ReservedKey
from durable_core.keys import INPUT, OUTCOME

_KEY = "run"
_VALUE = {"value": ["é", None, 2.0]}
_TOOK = timedelta(milliseconds=1500)
_TOGETHER = 12

_RIVALS: Mapping[str, Callable[[Bench, str], Awaitable[object]]] = {
    "a supplied result": lambda bench, workflow: bench.checkpointer.supply(workflow, _KEY, "other"),
    "an outcome": lambda bench, workflow: bench.checkpointer.supply(workflow, OUTCOME, "other"),
    "a message": lambda bench, workflow: bench.checkpointer.append(workflow, "unread"),
}


def _finisher(bench: Bench) -> Finisher:
    """Returns the store as a `Finisher`, or ends the case as not applicable."""
    if not has_finisher(store := bench.durable):
        raise NotApplicable("the store does not offer Finisher, or no worker would use it")
    return store


async def _finish(bench: Bench, turn: Turn, outcome: object = "done") -> bool:
    call = _finisher(bench).finish_with(turn, _KEY, _VALUE, outcome, took=_TOOK)
    return await answers(call, "finish_with")


async def _finish_or_leave(bench: Bench, turn: Turn) -> None:
    """Calls `finish_with`, and ends the case as not applicable if the store declines, as it may."""
    if not await _finish(bench, turn):
        raise NotApplicable("the store declines finish_with here")


async def _is_declined(bench: Bench, turn: Turn, what: str) -> None:
    async with unchanged(bench, turn.holder.workflow, f"finish_with {what}"):
        same(await _finish(bench, turn), False, f"finish_with {what}")


@shows("DUR-WITH")
async def both_records_are_there_in_their_order(bench: Bench) -> None:
    """Another client reads the step and the outcome, with their writer and the step's duration."""
    _finisher(bench)
    reader, workflow = await bench.open(), await started(bench)
    (turn,) = await bench.durable.begin(LONG, LONG, worker="finisher")
    await _finish_or_leave(bench, turn)
    history = await reader.checkpointer.history(workflow)
    values = [(key, one.value) for key, one in history.items()]
    same(values, [(INPUT, 1), (_KEY, _VALUE), (OUTCOME, "done")], "the records")
    makers = [(one.token, one.worker, one.took) for one in (history[_KEY], history[OUTCOME])]
    expected = [(turn.holder.token, "finisher", took) for took in (_TOOK, None)]
    same(makers, expected, "their writers and durations")
    same(await reader.result(workflow), Finished("done"), "the result")


@shows("DUR-WITH", short=True)
async def the_turn_ends(bench: Bench) -> None:
    """The claim is released, and the delivery does not come back."""
    _finisher(bench)
    turn = await begun(bench)
    await _finish_or_leave(bench, turn)
    await bench.checkpointer.release(await free(bench, turn.holder.workflow, "it has finished"))
    await lapse(bench)
    await bench.nothing_due("it has finished, and the lease is over")


@shows("DUR-WITH")
async def a_watcher_hears_of_it(bench: Bench) -> None:
    """`watch` returns when `finish_with` has finished the workflow."""
    _finisher(bench)
    turn = await begun(bench)
    watching = asyncio.ensure_future(bench.durable.watch(turn.holder.workflow, LONG))
    try:
        await sleep(0)
        await _finish_or_leave(bench, turn)
        await answers(watching, "watch of a workflow that has finished")
    finally:
        watching.cancel()
        await asyncio.wait([watching])


@shows("DUR-WITH-DECLINED")
async def another_writer_wins(bench: Bench) -> None:
    """After a supplied result, outcome or message, `finish_with` declines, and the turn stays."""
    _finisher(bench)
    for what, write in _RIVALS.items():
        async with own_turn(bench) as turn:
            await write(bench, turn.holder.workflow)
            await _is_declined(bench, turn, f"after {what}")
            await held(bench, turn.holder.workflow, f"finish_with was declined after {what}")
            await answers(bench.durable.finish(turn, "done"), "finish")


@shows("DUR-WITH-DECLINED")
async def each_of_many_calls_gets_its_own_answer(bench: Bench) -> None:
    """Concurrent calls, which a store may batch, each get their own result, also when declined."""
    _finisher(bench)
    turns = [await begun(bench) for _ in range(_TOGETHER)]
    for turn in turns[::3]:
        await bench.checkpointer.supply(turn.holder.workflow, _KEY, "other")
    replies = await together(*(_finish(bench, turn, turn.holder.workflow) for turn in turns))
    holds(not any(replies[::3]), "each call beside a supplied result is declined", replies)
    for turn, is_finished in zip(turns, replies, strict=True):
        workflow = turn.holder.workflow
        expected = Finished(workflow) if is_finished else None
        same(await bench.durable.result(workflow), expected, f"the result of {workflow!r}")


@shows("DUR-WITH-DECLINED", short=True)
async def a_superseded_pass_is_declined(bench: Bench) -> None:
    """A superseded pass's `finish_with` is declined, also after its successor has finished."""
    _finisher(bench)
    old, new = await taken_over(bench)
    await _is_declined(bench, old, "by a superseded pass")
    await held(bench, new.holder.workflow, "a superseded pass has called finish_with")
    await _finish(bench, new)
    await _is_declined(bench, old, "by a superseded pass, after its successor's")


@shows("DUR-WITH-DECLINED")
async def a_released_pass_is_declined(bench: Bench) -> None:
    """`finish_with` is declined once the turn has ended with a pause."""
    _finisher(bench)
    turn = await begun(bench)
    await bench.durable.pause(turn, None)
    await _is_declined(bench, turn, "after a pause")


@shows("DUR-WITH-DECLINED")
async def nothing_finishes_over_a_gap(bench: Bench) -> None:
    """`finish_with` is declined once the server has lost a record that the pass has written."""
    _finisher(bench)
    require_footing(bench)
    async with own_turn(bench) as turn:
        await bench.checkpointer.record(turn.holder, "earlier", "seen")
        await bench.harness.lose_records(bench.at, turn.holder.workflow, 1)
        await _is_declined(bench, turn, "after a loss")


@shows("DUR-WITH-DECLINED")
async def a_refused_argument_changes_nothing(bench: Bench) -> None:
    """Neither the step nor the outcome is written without the other."""
    store, turn = _finisher(bench), await begun(bench)
    wrong = unencodable(bench)
    async with unchanged(bench, turn.holder.workflow, "refused calls"):
        for value, outcome in ((wrong, 1), (1, wrong)):
            call = store.finish_with(turn, _KEY, value, outcome, took=_TOOK)
            await raises(call, NotEncodable, "finish_with with what the codec refuses")
        for key in (OUTCOME, INPUT):
            call = store.finish_with(turn, key, 1, 1, took=_TOOK)
            await raises(call, ReservedKey, f"finish_with with the key {key!r}")
    await answers(bench.durable.hand_back(turn, NOW), "hand_back after refused calls")


@shows("DUR-WITH-REPEAT")
async def a_repeat_is_answered_alike(bench: Bench) -> None:
    """Repeating `finish_with`, as after a lost reply, returns true and changes nothing."""
    _finisher(bench)
    turn = await begun(bench)
    await _finish_or_leave(bench, turn)
    async with unchanged(bench, turn.holder.workflow, "a repeat"):
        same(await _finish(bench, turn), True, "a repeat of finish_with")


@shows("DUR-WITH-REPEAT")
async def a_recorded_step_alone_is_no_repeat(bench: Bench) -> None:
    """`finish_with` is not taken for a repeat if the pass has recorded only the step."""
    _finisher(bench)
    turn = await begun(bench)
    await bench.checkpointer.record(turn.holder, _KEY, _VALUE)
    await _is_declined(bench, turn, "after a record of the step")
