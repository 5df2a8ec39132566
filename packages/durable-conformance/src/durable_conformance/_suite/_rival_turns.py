"""Rivals that run a whole turn of a workflow while another call on it is in flight.

A "beginning" gets the turn, or yields `NOTHING` if no turn is due. An "ending" ends the turn.
"""

from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass

from durable_conformance._models.programs.examples import AT_ONCE
from durable_conformance._suite._plays import Play
from durable_conformance._support.context import LONG, NOW
from durable_core.contract import Turn, Wait
from durable_core.keys import INBOX, INPUT

type Moves = AsyncGenerator[object]
"""A rival's calls, as a generator that makes them one by one and yields each result."""
type Rival = Callable[[Play], Moves]
type Ending = Callable[[Play, Turn], Moves]

NOTHING = "nothing to take"
_ATTEMPT = 9  # an attempt number that no example call sets


@dataclass(frozen=True)
class RivalTurn:
    """A rival that gets a turn by `beginning`, and ends it by `ending` or else keeps it."""

    beginning: Rival
    ending: Ending | None = None

    async def __call__(self, play: Play) -> Moves:
        async for answer in self.beginning(play):
            yield answer
        if self.ending and play.rival_turn:
            async for answer in self.ending(play, play.rival_turn):
                yield answer


def name_of(rival: Rival) -> str:
    """Returns a rival as a report shows it."""
    if isinstance(rival, RivalTurn):
        ending = rival.ending.__name__ if rival.ending else "goes on"
        return f"{rival.beginning.__name__} that {ending}".replace("_", " ")
    return rival.__name__.replace("_", " ")


# --------------------------------------------------------------------------------------- beginnings


async def the_same_pass(play: Play) -> Moves:
    """Uses the turn that the test has already begun, and makes no call."""
    play.rival_turn = play.on.turn
    for answer in list[object]():
        yield answer


async def a_pass(play: Play) -> Moves:
    """Takes the workflow if it is due, and reads it."""
    on = play.rival
    await play.stage.settle()
    turns = await on.durable.begin(NOW, LONG, limit=1 + len(play.neighbours))
    turn = next((one for one in turns if one.holder.workflow == on.workflow), None)
    if turn is None:
        yield NOTHING
        return
    play.rival_turn = turn
    play.rival_holder = turn.holder
    yield f"begun with attempt {turn.delivery.attempt}"
    yield await play.plainly(on.records.load(on.workflow))


async def the_next_pass(play: Play) -> Moves:
    """Makes the workflow due in whichever way it needs, and takes it."""
    on, subject = play.rival, play.subject
    if subject.has_a_pass and subject.scene != "expired":
        yield await play.plainly(on.durable.hand_back(on.turn, NOW))  # simulates a lease expiry
    if subject.scene == "deleted":
        yield await play.plainly(on.durable.arrive(on.workflow, INPUT, on.value))
    elif subject.is_at_rest or subject.earlier:
        yield await play.plainly(on.durable.scheduler.make_due(on.workflow, revive=True))
    async for answer in a_pass(play):
        yield answer


async def the_pass_after_a_message(play: Play) -> Moves:
    """Sends a message, and takes the workflow."""
    yield await send_message(play)
    async for answer in the_next_pass(play):
        yield answer


async def the_pass_of_a_new_run(play: Play) -> Moves:
    """Deletes the workflow, starts it again, and takes it."""
    async for answer in a_new_run(play):
        yield answer
    async for answer in a_pass(play):
        yield answer


async def a_new_run(play: Play) -> Moves:
    """Deletes the workflow, and starts it again."""
    on = play.rival
    await on.durable.delete(on.workflow)
    yield "deleted"
    yield await play.plainly(on.durable.arrive(on.workflow, INPUT, on.value))


async def send_message(play: Play) -> object:
    """Sends a message with an id, and returns the answer."""
    on = play.rival
    play.message_ids.append("rival")
    return await play.plainly(on.durable.deliver(on.workflow, on.value, once="rival"))


# ------------------------------------------------------------------------------------------ endings


async def waits(play: Play, turn: Turn) -> Moves:
    """Pauses the turn without a next wakeup."""
    waiting = [Wait("value", "other", None)]
    yield await play.plainly(play.rival.durable.pause(turn, None, waiting=waiting))


async def sleeps(play: Play, turn: Turn) -> Moves:
    """Pauses the turn until a later time."""
    yield await play.plainly(play.rival.durable.pause(turn, turn.holder.at + LONG))


async def backs_off(play: Play, turn: Turn) -> Moves:
    """Fails the turn with a later retry, whose attempt number identifies the wakeup."""
    yield await play.plainly(play.rival.durable.fail(turn, "a blip", LONG, attempt=_ATTEMPT))


async def retries_at_once(play: Play, turn: Turn) -> Moves:
    """Fails the turn with an immediate retry, under another attempt number."""
    answer = await play.plainly(play.rival.durable.fail(turn, "a blip", AT_ONCE, attempt=_ATTEMPT))
    await play.stage.settle()
    yield answer


async def hands_back(play: Play, turn: Turn) -> Moves:
    """Requeues the workflow immediately, with the same attempt number."""
    yield await play.plainly(play.rival.durable.hand_back(turn, NOW))


async def fails(play: Play, turn: Turn) -> Moves:
    """Fails the workflow permanently."""
    yield await play.plainly(play.rival.durable.fail(turn, "the rival's reason", None))


async def finishes(play: Play, turn: Turn) -> Moves:
    """Records the outcome."""
    on = play.rival
    yield await play.plainly(on.durable.finish(turn, on.value))


async def restarts(play: Play, turn: Turn) -> Moves:
    """Replaces the history, and keeps the messages."""
    on = play.rival
    yield await play.plainly(on.durable.restart(turn, on.value))


async def reads_all_and_restarts(play: Play, turn: Turn) -> Moves:
    """Handles the messages, and removes them with the history."""
    on = play.rival
    messages = [key for key in await on.records.load(on.workflow) if key.startswith(INBOX)]
    yield len(messages)
    last = max(messages, default=None)
    refusal = await play.plainly(on.durable.restart(turn, on.value, after=last))
    if last and not refusal:
        play.cursor = last
    yield refusal


FOR_RECORDS: tuple[Ending, ...] = (waits, finishes, restarts, reads_all_and_restarts)
"""The endings that a checkpointer can tell apart."""
FOR_WAKEUPS: tuple[Ending, ...] = (waits, sleeps, backs_off, retries_at_once, hands_back, fails)
"""The endings that a scheduler can tell apart."""
ENDINGS = tuple(dict.fromkeys((*FOR_RECORDS, *FOR_WAKEUPS)))
