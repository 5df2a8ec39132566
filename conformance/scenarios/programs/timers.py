"""The leaves in which a timer of the event loop races against a step. RUN-ORDER-TIMER"""

import asyncio
from collections.abc import Awaitable

import anyio

from conformance.scenarios.programs.play import Play
from conformance.scenarios.programs.program import Node


async def timeout(play: Play, node: Node):
    async def limited():
        async with asyncio.timeout(_seconds(node)):
            await play.step(node.name)

    return await _act_on_timeout(play, node, limited())


async def wait_for(play: Play, node: Node):
    return await _act_on_timeout(play, node, asyncio.wait_for(play.step(node.name), _seconds(node)))


async def anyio_scope(play: Play, node: Node):
    async def limited():
        while True:
            with anyio.fail_after(_seconds(node)) as scope:
                # anyio reads the clock: on a busy machine the time is over before it sets a timer
                if not scope.cancel_called:
                    return await play.step(node.name)

    return await _act_on_timeout(play, node, limited())


async def wait(play: Play, node: Node):
    step = asyncio.create_task(play.step(node.name))
    try:
        await asyncio.wait([step], timeout=_seconds(node))
    finally:
        step.cancel()
    return await _act(play, node, step.result() if step.done() else "late")


async def nap(play: Play, node: Node):
    await asyncio.sleep(_seconds(node))
    return await _act(play, node, "awake")


async def nap_race(play: Play, node: Node):
    step = asyncio.create_task(play.step(node.name))
    timer = asyncio.create_task(asyncio.sleep(_seconds(node)))
    try:
        await asyncio.wait([step, timer], return_when=asyncio.FIRST_COMPLETED)
    finally:
        step.cancel()
        timer.cancel()
    return await _act(play, node, step.result() if step.done() else "late")


async def flag(play: Play, node: Node):
    """The timer only sets a variable."""
    flags = []
    timer = asyncio.get_running_loop().call_later(_seconds(node), flags.append, "late")
    try:
        await play.step(node.name)
    finally:
        timer.cancel()
    return await _act(play, node, flags)


async def poll(play: Play, node: Node):
    step = asyncio.create_task(play.step(node.name))
    ticks = 0
    try:
        while not step.done():
            await asyncio.sleep(_seconds(node) / 2)
            ticks += 1
    finally:
        step.cancel()
    return await _act(play, node, [step.result(), ticks])


def _seconds(node: Node) -> float:
    return node.size / 1000


async def _act_on_timeout(play: Play, node: Node, limited: Awaitable[object]):
    try:
        await limited
    except TimeoutError:  # as in any `except`, the step is protected from a cancellation
        return await _act(play, node, "late", is_cleanup=True)
    return await _act(play, node, "in time")


async def _act(play: Play, node: Node, outcome: object, *, is_cleanup: bool = False):
    play.note(f"{node.name} is {outcome}")
    return await play.step(f"after {node.name}", is_cleanup=is_cleanup)
