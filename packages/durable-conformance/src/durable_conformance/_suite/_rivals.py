""" "Rivals": what other clients and workers do to a workflow while a call on it is in flight.

A rival yields the result of each of its calls, and ends with `NOTHING` if a take or a purge finds
nothing. Whole turns are in `_rival_turns`.
"""

from durable_conformance._models.programs.table import BRIEF
from durable_conformance._suite._plays import Play
from durable_conformance._suite._rival_turns import (
    NOTHING,
    Moves,
    RivalTurn,
    finishes,
    send_message,
    the_next_pass,
    the_same_pass,
)
from durable_conformance._support.context import LONG
from durable_core import contract
from durable_core.contract import Slot, Start
from durable_core.keys import CANCEL, INPUT


async def nobody(_play: Play) -> Moves:
    """Does nothing."""
    for answer in list[object]():
        yield answer


async def the_same_call(play: Play) -> Moves:
    """Makes the same call as the one under test, with another value."""
    yield await play.make(play.rival)


async def a_signal(play: Play) -> Moves:
    """Sends a signal under the key that the example calls also write."""
    on = play.rival
    yield await play.plainly(on.durable.arrive(on.workflow, "k", on.value))


async def a_message(play: Play) -> Moves:
    """Sends a message, and reads the history immediately, as a polling reader would."""
    on = play.rival
    yield await send_message(play)
    yield await play.plainly(on.records.load(on.workflow))


async def much_news(play: Play) -> Moves:
    """Writes several records, so that a non-atomic read may see a later one but no earlier one."""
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
    yield await play.plainly(on.records.release(on.holder))  # simulates a lease expiry
    if holder := await on.records.claim(on.workflow, LONG, LONG):
        play.rival_holder = holder
        yield "claimed"
        yield await play.plainly(on.records.load(on.workflow))
        yield await play.plainly(on.records.record(holder, "k", on.value))
    else:
        yield NOTHING


async def a_heartbeat(play: Play) -> Moves:
    """Renews the claim and the delivery, also if they have expired."""
    on = play.rival
    yield await play.plainly(on.records.renew(on.holder, LONG))
    play.deliveries.append(await on.durable.scheduler.renew(on.delivery))
    # A store may have renewed with the short lease of the take, so let that expire.
    if play.subject.scene == "expired":
        await play.stage.elapse(2 * BRIEF)
    yield "renewed"


async def a_release(play: Play) -> Moves:
    """Frees the claim, and keeps the delivery."""
    on = play.rival
    yield await play.plainly(on.records.release(on.holder))


async def a_revival(play: Play) -> Moves:
    """Makes the workflow due, also if it has failed, and writes no record."""
    on = play.rival
    yield await play.plainly(on.durable.scheduler.make_due(on.workflow, revive=True))


async def a_cancellation(play: Play) -> Moves:
    """Writes a record that a restart must keep."""
    on = play.rival
    yield await play.plainly(on.durable.arrive(on.workflow, CANCEL, on.value))


async def a_deletion(play: Play) -> Moves:
    """Removes the records and the wakeup."""
    on = play.rival
    await on.durable.delete(on.workflow)
    yield "deleted"


async def a_discard(play: Play) -> Moves:
    """Removes only the records."""
    on = play.rival
    await on.records.discard(on.workflow)
    yield "discarded"


async def a_removal_of_the_wakeup(play: Play) -> Moves:
    """Removes only the wakeup."""
    on = play.rival
    yield await play.plainly(on.durable.scheduler.cancel(on.workflow))


async def an_end_and_a_purge(play: Play) -> Moves:
    """Finishes the workflow, and sweeps. A sweep may pass over a locked workflow."""
    async for answer in _end(play):
        yield answer
    if NOTHING not in play.rival_answers:
        on = play.rival
        purged = await on.as_a(contract.Catalog).sweep(on.holder.at + LONG)
        yield "purged" if purged else NOTHING


async def an_end_and_a_message_that_starts(play: Play) -> Moves:
    """Finishes the workflow, and replaces it by its next run."""
    async for answer in _end(play):
        yield answer
    if NOTHING not in play.rival_answers:
        async for answer in a_message_that_starts(play):
            yield answer


async def _end(play: Play) -> Moves:
    if not play.subject.has_finished:
        beginning = the_same_pass if play.subject.has_a_pass else the_next_pass
        async for answer in RivalTurn(beginning, finishes)(play):
            yield answer


async def a_message_that_starts(play: Play) -> Moves:
    """Sends a message with `deliver_or_start`, as the client of an entity does."""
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
    """Starts a workflow under one of the ids that the call wants to add as finished."""
    on = play.rival
    yield await play.plainly(on.records.supply(on.filed[-1], INPUT, on.value))


async def another_tag(play: Play) -> Moves:
    """Sets a tag that the call does not name."""
    on = play.rival
    yield await play.plainly(on.as_a(contract.Tags).tag(on.holder, {"c": "1"}))


async def a_publisher(play: Play) -> Moves:
    """Publishes an entry, and reads the stream immediately, as a polling reader would."""
    on = play.rival
    streams = on.as_a(contract.Streams)
    yield bool(await play.plainly(streams.publish(on.holder, "rival", [on.value])))
    yield await play.plainly(streams.published(on.workflow))


async def a_step_that_enters(play: Play) -> Moves:
    """Asks for the only slot."""
    on = play.rival
    yield await play.plainly(on.as_a(contract.Places).enter(on.holder, on.workflow, "l", most=1))


async def a_step_that_leaves(play: Play) -> Moves:
    """Frees the only slot, which the call under test is asking for."""
    on = play.rival
    yield await play.plainly(on.as_a(contract.Places).leave(on.holder, on.workflow, "other"))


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
