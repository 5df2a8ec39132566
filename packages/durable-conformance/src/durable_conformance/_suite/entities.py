"""An entity may forget the ids of its messages after a day, but other workflows keep theirs."""

from collections.abc import Awaitable, Callable
from datetime import timedelta

from durable_conformance._suite._common import ALMOST_A_DAY
from durable_conformance._support.case import shows
from durable_conformance._support.context import NOW, Bench
from durable_conformance._support.expect import NotApplicable, answers, same
from durable_conformance._support.protocols import can_file
from durable_core.contract import Filer, Start, Starter, Turn
from durable_core.keys import ENTITY_TURN, INPUT

type _Restart = Callable[[Bench, Turn, str], Awaitable[None]]
"""Ends an entity's turn with a restart that removes the messages up to the given key."""

_TURN = f"{ENTITY_TURN}1"
_NO_TURNS = (ENTITY_TURN.rstrip(":"), ENTITY_TURN.upper(), f"my {_TURN}")


async def _restart(bench: Bench, turn: Turn, after: str) -> None:
    await bench.checkpointer.record(turn.holder, _TURN, None)
    await bench.durable.restart(turn, 1, after=after)


async def _begin_anew(bench: Bench, turn: Turn, _: str) -> None:
    await bench.checkpointer.record(turn.holder, _TURN, None)
    await bench.durable.finish(turn, None)
    await bench.as_a(Starter).deliver_or_start(Start(turn.holder.workflow), "again")


async def _file_and_restart(bench: Bench, turn: Turn, after: str) -> None:
    if not can_file(bench.durable):
        raise NotApplicable("the store does not offer Filer, or cannot file here")
    await bench.as_a(Filer).file_and_restart(turn, 1, {}, {}, None, after=after)


async def _next_turn(bench: Bench, workflow: str) -> Turn:
    await bench.scheduler.make_due(workflow)
    return await bench.turn(workflow)


async def _rest(bench: Bench, workflow: str) -> None:
    """Lets the new iteration wait, so that the next turn is another workflow's."""
    await bench.durable.pause(await _next_turn(bench, workflow), None)


async def _is_known(bench: Bench, workflow: str, once: str, key: str, what: str) -> None:
    again = await answers(bench.checkpointer.append(workflow, "pay", once=once), what)
    same(again.key, key, f"the key of {what}")


async def _live_side_by_side(
    bench: Bench, restart: _Restart, period: timedelta, times: int
) -> None:
    """Restarts an entity and an ordinary workflow each period, and checks the ids they remember."""
    entity = bench.workflow()
    loop = f"{entity}/loop"
    for workflow in (loop, entity):
        await bench.checkpointer.supply(workflow, INPUT, 1)
    payment = await bench.checkpointer.append(loop, "pay", once="id 0")
    keys = list[str]()
    for number in range(times):
        if number and period:
            await bench.elapse(period)
        # This record marks an entity. It must not affect the other workflow's restart.
        await bench.checkpointer.supply(entity, _TURN, None)
        turn = await _next_turn(bench, loop)
        for key in _NO_TURNS:
            await bench.checkpointer.record(turn.holder, key, None)
        await bench.durable.restart(turn, 1, after=payment.key)
        await _rest(bench, loop)

        keys.append((await bench.checkpointer.append(entity, "pay", once=f"id {number}")).key)
        await restart(bench, await _next_turn(bench, entity), keys[-1])
        await _rest(bench, entity)

        for sent in range(max(number - 1, 0), number + 1):
            what = f"an entity's message that is repeated after {period * (number - sent)}"
            await _is_known(bench, entity, f"id {sent}", keys[sent], what)
        what = f"a message that is repeated after {period * number}, beside an entity"
        await _is_known(bench, loop, "id 0", payment.key, what)


@shows("DUR-RESTART-ONCE")
async def an_entity_knows_its_last_messages(bench: Bench) -> None:
    """After a restart, an entity still knows the message ids that are less than a day old."""
    await _live_side_by_side(bench, _restart, NOW, 2)


@shows("DUR-RESTART-ONCE", "clock")
async def a_day_for_an_entity_and_a_week_for_others(bench: Bench) -> None:
    """An entity and another workflow restart every day, and each keeps its ids for its own time."""
    await _live_side_by_side(bench, _restart, ALMOST_A_DAY, 8)


@shows("STA-REPEAT", "clock", of=Starter)
async def a_day_for_an_entity_that_begins_anew(bench: Bench) -> None:
    """An entity finishes and is started again every day, beside a workflow that has a week."""
    await _live_side_by_side(bench, _begin_anew, ALMOST_A_DAY, 8)


@shows("FIL-RESTART-REPEAT", "clock", of=Filer)
async def a_day_for_an_entity_that_files(bench: Bench) -> None:
    """An entity uses `file_and_restart` daily, beside a workflow that keeps its ids for a week."""
    await _live_side_by_side(bench, _file_and_restart, ALMOST_A_DAY, 8)
