"""The leaves of a program: each call of `Run`, with the options that change how it is recorded.

A function returns what has to be the same in every way of running a program that is not racy. To
add a kind, write its function here, and list it in `generator`.
"""

from contextlib import suppress
from dataclasses import replace

from conformance.scenarios.programs import steps
from conformance.scenarios.programs.play import LOCK, ONE_AT_A_TIME, QUICKLY, Play
from conformance.scenarios.programs.program import Node
from durable_core import OutcomeUnknown, StepFailed

# Steps


async def step(play: Play, node: Node):
    return await play.step(node.name)


async def in_thread(play: Play, node: Node):
    return await play.step(node.name, steps.work_in_thread)


async def retried(play: Play, node: Node):
    return await play.step(node.name, steps.fail_once, retry=QUICKLY)


async def checkpoint(play: Play, node: Node):
    return await play.step(node.name, steps.resume_from_checkpoint, retry=QUICKLY)


async def limited(play: Play, node: Node):
    return await play.step(node.name, limit=ONE_AT_A_TIME)


async def held(play: Play, node: Node):
    """Two steps in a block, whose slot all such nodes of all workflows compete for."""
    async with play.run.hold(f"hold {node.name}", LOCK):
        await play.step(f"{node.name} first")
        return await play.step(node.name)


async def cancellable(play: Play, node: Node):
    return await play.step(node.name, cancellable=True)


async def exhausted(play: Play, node: Node):
    with suppress(StepFailed):
        return await play.step(node.name, steps.fail, retry=replace(QUICKLY, attempts=2))
    play.world.settled.add(play.call(node.name))
    return "failed"


async def declined(play: Play, node: Node):
    with suppress(StepFailed):
        return await play.step(node.name, steps.fail, failures=(steps.Declined,))
    play.world.settled.add(play.call(node.name))
    return "failed"


async def at_most_once(play: Play, node: Node):
    try:
        await play.step(node.name, steps.work_once, at_most_once=True)
    except OutcomeUnknown:
        play.note(f"{node.name} is unknown")


async def each(play: Play, node: Node):
    visits = [play.visit(f"{node.name} {number}") for number in range(3)]
    results = await play.run.each(
        node.name,
        steps.fail_for_item_1,
        visits,
        at_once=2,
        failures=(steps.Declined,),
        return_failures=True,
    )
    play.world.settled.update(visit.call for visit in visits)
    return ["failed" if isinstance(one, StepFailed) else one for one in results]


async def transact(play: Play, node: Node):
    world, call = play.world, play.call(node.name)
    world.transacted.add(call)
    value = await play.run.transact(node.name, world.transactions.add(str(call), ["done"]), list)
    world.settled.add(call)
    return value


# Steps whose exceptions have no record


async def raises(play: Play, node: Node):
    """The exception passes through every block around it, and the workflow is retried."""
    return await play.step(node.name, steps.fail_once)


async def caught(play: Play, node: Node, function=steps.fail):
    try:
        return await play.step(node.name, function)
    except steps.Declined:
        play.note(f"{node.name} has raised")
        value = await play.step(f"{node.name} instead")
        play.world.settled.add(play.call(node.name))
        return value


async def caught_once(play: Play, node: Node):
    return await caught(play, node, steps.fail_once)


async def repeated(play: Play, node: Node):
    while True:
        with suppress(steps.Declined):
            return await play.step(node.name, steps.fail_once)


# Other calls that do not wait


async def tell(play: Play, node: Node):
    await play.run.tell(node.name, [node.name])


async def tag(play: Play, node: Node):
    await play.run.tag(node.name, {"at": node.name})


async def now(play: Play, node: Node):
    play.note(f"it is {await play.run.now(node.name)}")


async def patched(play: Play, node: Node):
    play.note(f"patched: {await play.run.patched(node.name)}")


async def keys(play: Play, node: Node):
    world, call = play.world, play.call(node.name)
    value = await play.step(node.name)
    world.expect(node.name not in play.run.unasked, "a result that was read is unasked", call)
    key = play.run.idempotency_key(node.name)
    world.idempotency_keys[call] = world.idempotency_keys.get(call, key)
    owners = [owner for owner, other in world.idempotency_keys.items() if other == key]
    world.expect(owners == [call], "an idempotency key changes or is shared", call)
    return value


# Waits


async def sleep(play: Play, node: Node):
    await play.run.sleep(node.name, play.duration(node))


async def answer(play: Play, node: Node):
    return await play.run.awaiting(node.name, object)


signal = answer  # its value may come before the workflow asks


async def answer_or_default(play: Play, node: Node):
    return await play.run.awaiting(node.name, list, timeout=play.duration(node), default=["late"])


async def receive(play: Play, node: Node, timeout=None):
    after = play.progress.cursor
    entries = await play.run.receive(node.name, object, after=after, limit=2, timeout=timeout)
    return await _reply(play, node, entries)


async def receive_or_nothing(play: Play, node: Node):
    return await receive(play, node, play.duration(node))


async def pending(play: Play, node: Node):
    entries = await play.run.pending(node.name, object, after=play.progress.cursor)
    return await _reply(play, node, entries)


async def _reply(play: Play, node: Node, entries):
    """Also changes the messages, and reads them a second time. RUN-OWN-COPY"""
    after, values = play.progress.cursor, [list(entry.value) for entry in entries]
    for entry in entries:
        play.progress.cursor = entry.key
        play.note(f"{node.name} reads {entry.value}")
        await play.run.reply(entry, [node.name, play.number])
        entry.value.append("changed")
    if entries:
        again = await play.run.pending(f"{node.name} again", object, after=after, limit=len(values))
        is_same = [entry.value for entry in again] == values
        play.world.expect(is_same, "a message changes", again)
    return values


async def child(play: Play, node: Node):
    workflow = play.run.child_id("child", node.name)
    options = play.child_options(node)
    return await play.run.child(node.name, workflow, _input(play, node, 0), returns=list, **options)


async def children(play: Play, node: Node):
    inputs = [_input(play, node, number) for number in range(2)]
    options = play.child_options(node)
    return await play.run.children(node.name, "child", inputs, returns=list, at_once=1, **options)


def _input(play: Play, node: Node, number: int) -> list:
    return [node.parts[0].name, 0, f"child {number} of {play.call(node.name)}"]
