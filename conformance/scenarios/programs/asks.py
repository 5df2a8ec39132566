"""The leaves of a program that ask or tell an entity, and the rules for what it has handled.

All asks of a trial share one key of each entity. So speed decides which count a call gets: it is on
the path, and not in the value of the node.
"""

from dataclasses import dataclass

from conformance.scenarios.programs.play import Play
from conformance.scenarios.programs.program import Node, Program
from conformance.scenarios.programs.world import Call, Path, World
from durable_core import GiveUp
from durable_flow import CurrentRequest, Refused, entity
from durable_flow.runtime import Run

KINDS = ("ask", "ask_without_steps", "ask_refused")
SENDING_KINDS = ("send", "send_without_steps")
_KEY = "all"


@dataclass
class Message:
    """Which call has sent it, what had led to that call, and in which version of the code."""

    call: Call
    path: Path
    is_deployed: bool
    is_welcome: bool


def _count(message: Message, handled: list[Message]) -> list[int]:
    handled.append(message)
    if not message.is_welcome:
        raise GiveUp("not welcome")
    return [len(handled)]


@entity
async def counter(run: Run, message: Message, handled: list[Message]) -> list[int]:
    await run.now("at")
    return _count(message, handled)


@entity(steps=False)
def quick_counter(request: CurrentRequest, message: Message, handled: list[Message]) -> list[int]:
    return _count(message, handled)


COUNTERS = (counter, quick_counter)
LINES = {one.id(_KEY) for one in COUNTERS}  # the workflows of the keys, which never end


def entities_of(program: Program) -> tuple:
    kinds = (*KINDS, *SENDING_KINDS)
    return COUNTERS if any(node.kind in kinds for node in program.root.walk()) else ()


# Leaves


async def ask(play: Play, node: Node):
    return await _ask(play, node, counter)


async def ask_without_steps(play: Play, node: Node):
    return await _ask(play, node, quick_counter)


async def ask_refused(play: Play, node: Node):
    asked = counter if node.size < 3.5 else quick_counter
    try:
        return await _ask(play, node, asked, is_welcome=False)
    except Refused as refused:
        return refused.reason


async def _ask(play: Play, node: Node, asked, *, is_welcome: bool = True):
    """Also changes the reply. RUN-OWN-COPY"""
    world, call = play.world, play.call(node.name)
    message = Message(call, tuple(play.progress.path), world.is_deployed, is_welcome)
    reply = await play.run.ask(node.name, asked, _KEY, message)
    first = world.counts.setdefault(call, list(reply))
    world.expect(reply == first, "a reply changes", f"{call}: {reply} instead of {first}")
    play.note(f"{node.name} counts {reply}")
    reply.append("changed")
    return "counted"


async def send(play: Play, node: Node):
    return await _send(play, node, counter)


async def send_without_steps(play: Play, node: Node):
    return await _send(play, node, quick_counter)


async def _send(play: Play, node: Node, receiver):
    world, call = play.world, play.call(node.name)
    message = Message(call, tuple(play.progress.path), world.is_deployed, is_welcome=True)
    await play.run.send(node.name, receiver, _KEY, message)
    world.sent.add(call)
    return "sent"


# Rules


async def check_counters(world: World, original: str, fork: str) -> None:
    """RUN-ENTITY-RUN-ASK, and RUN-ORDER for the path that has led to a message.

    A call of the `fork` that has sent nothing has the reply that the `original` got.
    """
    counts: dict[Call, list[int]] = {}
    for one in entities_of(world.program):
        for count, message in enumerate(await one.state(world.store, _KEY), start=1):
            call = message.call
            world.expect(call not in counts, "a message is handled twice", call)
            world.expect(message.is_welcome, "a refused message changes the state", call)
            counts[call] = [count]
            if message.is_deployed == world.is_deployed or not world.program.loses_steps:
                world.bind(call, message.path)

    def count_of(call: Call) -> list[int] | None:
        inherited = counts.get(call._replace(workflow=call.workflow.replace(fork, original)))
        return counts.get(call, inherited)

    for call in world.sent:
        world.expect(count_of(call) is not None, "a message is lost", call)
    for call, reply in world.counts.items():
        is_own = count_of(call) == reply
        world.expect(is_own, "a reply is not that of the call's message", f"{call}: {reply}")
