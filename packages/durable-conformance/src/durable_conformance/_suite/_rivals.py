"""What other clients and workers do to a workflow while a call of it is in flight.

A rival yields the answer to each of its calls, and ends with `NOTHING` if a take finds nothing.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Mapping
from typing import TypeAlias

from durable_conformance._models.programs.model import has_method
from durable_conformance._suite._plays import Play
from durable_conformance._suite._subjects import Subject
from durable_conformance._support.context import LONG, NOW, Bench
from durable_core import contract
from durable_core.contract import Slot, Start, Wait
from durable_core.keys import INBOX, INPUT

Moves: TypeAlias = AsyncGenerator[object]
Rival: TypeAlias = Callable[[Play], Moves]

NOTHING = "nothing to take"

_TO_BE_TAKEN = ("due", "due amid others", "waiting", "asking", "failed")
_WITHOUT_A_PASS = (*_TO_BE_TAKEN, "finished", "deleted")


async def nobody(_play: Play) -> Moves:
    """Does nothing."""
    for answer in list[object]():
        yield answer


async def the_same_call(play: Play) -> Moves:
    """Makes the call too, with another value."""
    yield await play.make(play.rival)


async def a_signal(play: Play) -> Moves:
    """Writes under the key of the examples."""
    on = play.rival
    yield await play.plainly(on.durable.arrive(on.workflow, "k", on.value))


async def a_message(play: Play) -> Moves:
    """Sends a message, and reads as one who keeps a cursor."""
    on = play.rival
    yield await play.plainly(on.durable.deliver(on.workflow, on.value, once="rival"))
    yield await play.plainly(on.records.load(on.workflow))


async def much_news(play: Play) -> Moves:
    """Writes so that a read in several requests sees a later record without an earlier one."""
    on = play.rival
    for key in ("b", "c", "a"):
        yield await play.plainly(on.records.supply(on.workflow, key, 1))
        yield await play.plainly(on.records.append(on.workflow, key))


async def a_parallel_branch(play: Play) -> Moves:
    """Records for the same pass, through the same store object."""
    on = play.on
    yield await play.plainly(on.records.record(on.holder, "branch", play.rival.value))


async def a_takeover(play: Play) -> Moves:
    """Claims the workflow, reads it, and records."""
    on = play.rival
    yield await play.plainly(on.records.release(on.holder))  # in place of an expiry
    if holder := await on.records.claim(on.workflow, LONG, LONG):
        yield "claimed"
        yield await play.plainly(on.records.load(on.workflow))
        yield await play.plainly(on.records.record(holder, "k", on.value))
    else:
        yield NOTHING


async def the_next_turn(play: Play) -> Moves:
    """Takes the workflow as soon as it can, and keeps it."""
    on = play.rival
    yield await play.plainly(on.durable.hand_back(on.turn, NOW))  # in place of an expiry
    yield "begun" if await _begin(play) else NOTHING


async def the_next_pass(play: Play) -> Moves:
    """Takes the workflow as soon as it can, and waits for news."""
    on = play.rival
    yield await play.plainly(on.durable.hand_back(on.turn, NOW))  # in place of an expiry
    async for answer in a_whole_pass(play):
        yield answer


async def a_whole_pass(play: Play) -> Moves:
    """Takes the workflow if it is due, reads it, and waits for news."""
    on = play.rival
    if turn := await _begin(play):
        yield "begun"
        yield await play.plainly(on.records.load(on.workflow))
        waiting = [Wait("value", "other", None)]
        yield await play.plainly(on.durable.pause(turn, None, waiting=waiting))
    else:
        yield NOTHING


async def the_end(play: Play) -> Moves:
    """Finishes the workflow, after a wakeup if it waits."""
    on = play.rival
    turn: contract.Turn | None = on.turn
    if play.subject.scene in _TO_BE_TAKEN:
        yield await play.plainly(on.durable.scheduler.make_due(on.workflow, revive=True))
        turn = await _begin(play)
        yield "begun" if turn else NOTHING
    if turn:
        yield await play.plainly(on.durable.finish(turn, on.value))


async def a_failure(play: Play) -> Moves:
    """Fails the workflow permanently."""
    on = play.rival
    yield await play.plainly(on.durable.fail(on.turn, "the rival's reason", None))


async def a_restart(play: Play) -> Moves:
    """Replaces the history."""
    on = play.rival
    yield await play.plainly(on.durable.restart(on.turn, on.value))


async def a_restart_that_has_read_all(play: Play) -> Moves:
    """Handles the messages, and removes them with the history."""
    on = play.rival
    turn: contract.Turn | None = on.turn
    if play.subject.scene in _WITHOUT_A_PASS:
        turn = await _begin(play)
        yield "begun" if turn else NOTHING
    if turn:
        records = await on.records.load(on.workflow)
        messages = [key for key in records if key.startswith(INBOX)]
        yield len(messages)
        last = max(messages, default=None)
        yield await play.plainly(on.durable.restart(turn, on.value, after=last))


async def a_new_run(play: Play) -> Moves:
    """Deletes the workflow, and starts it again."""
    on = play.rival
    await on.durable.delete(on.workflow)
    yield "deleted"
    yield await play.plainly(on.durable.arrive(on.workflow, INPUT, on.value))


async def a_message_that_starts(play: Play) -> Moves:
    """Sends as to an entity."""
    on = play.rival
    start = Start(on.workflow, on.value, tags={"b": "1"})
    yield await play.plainly(on.as_a(contract.Starter).deliver_or_start(start, 1, once="rival"))


async def a_start_with_other_options(play: Play) -> Moves:
    """Starts the workflow with a delay, a priority and tags of its own."""
    on = play.rival
    play.has_priorities = True
    start = Start(on.workflow, on.value, delay=LONG, ahead=LONG, tags={"c": "1"})
    yield await play.plainly(on.as_a(contract.Starter).start_many([start]))


async def a_taken_id(play: Play) -> Moves:
    """Starts one of the workflows that the call files."""
    on = play.rival
    yield await play.plainly(on.records.supply(on.filed[-1], INPUT, on.value))


async def another_tag(play: Play) -> Moves:
    """Sets a tag that the call does not name."""
    on = play.rival
    yield await play.plainly(on.as_a(contract.Tags).tag(on.holder, {"c": "1"}))


async def a_publisher(play: Play) -> Moves:
    """Publishes, and reads as one who keeps a cursor."""
    on = play.rival
    streams = on.as_a(contract.Streams)
    yield bool(await play.plainly(streams.publish(on.holder, "rival", [on.value])))
    yield await play.plainly(streams.published(on.workflow))


async def a_step_that_enters(play: Play) -> Moves:
    """Asks for the only slot."""
    on = play.rival
    yield await play.plainly(on.as_a(contract.Places).enter(on.holder, on.workflow, "l", most=1))


async def a_step_that_acquires(play: Play) -> Moves:
    """Asks for the only slot, or waits for it."""
    on = play.rival
    slots = [Slot(on.workflow, "rival", 1)]
    yield await play.plainly(on.as_a(contract.WaitList).acquire(on.holder, slots, LONG))


async def a_step_that_vacates(play: Play) -> Moves:
    """Frees the slot that the call waits for."""
    on = play.rival
    slots = [Slot(on.workflow, "other", 1)]
    yield await play.plainly(on.as_a(contract.WaitList).vacate(on.holder, slots, LONG))


async def _begin(play: Play) -> contract.Turn | None:
    await play.stage.settle()
    for turn in await play.stage.other.begin(NOW, LONG, limit=1 + len(play.neighbours)):
        if turn.holder.workflow == play.on.workflow:
            play.deliveries.append(turn.delivery)
            return turn
    return None


_OF_A_FAMILY: Mapping[str, tuple[Rival, ...]] = {
    "FIL-": (a_taken_id,),
    "TAG-": (another_tag,),
    "STR-": (a_publisher,),
    "PLC-": (a_step_that_enters,),
    "LIM-": (a_step_that_acquires, a_step_that_vacates),
}
_OF_A_PASS = (a_takeover, the_next_turn, the_next_pass, a_parallel_branch, a_restart, a_failure)


def rivals_of(bench: Bench, subject: Subject) -> list[Rival]:
    """Returns the rivals that can change what a call does."""
    family = _OF_A_FAMILY.get(subject.row.clause[:4], ())
    if subject.scene == "long":
        return [a_message if subject.is_write else a_restart]
    rivals: list[Rival] = [*family, a_new_run, the_end]
    if subject.is_write:
        rivals += [the_same_call, a_message, a_signal]
        rivals += [a_whole_pass] if subject.scene in _WITHOUT_A_PASS else _OF_A_PASS
    else:
        rivals += [a_restart, much_news] if subject.is_of_a_half else [a_restart, a_failure]
    if subject.scene in ("finished", "deleted") or subject.method == "finish":
        rivals += [a_message_that_starts] if has_method(bench, "deliver_or_start") else []
    if subject.scene == "deleted" and has_method(bench, "start_many"):
        rivals += [a_start_with_other_options]
    if subject.is_write and not subject.is_of_a_half and not bench.description.co_commits:
        # A pass never ends its turn in two ways, which the halves could not keep apart.
        rivals = [one for one in rivals if one not in (a_restart, the_end)]
    return rivals
