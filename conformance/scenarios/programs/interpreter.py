"""Makes a workflow function of a program: an async one, or a plain `def`."""

import copy
from contextlib import asynccontextmanager
from dataclasses import replace

from conformance.scenarios.programs import asks, awaited, calls, groups, jobs, steps, timers
from conformance.scenarios.programs.play import ONE_AT_A_TIME, QUICKLY, Play
from conformance.scenarios.programs.program import Node
from conformance.scenarios.programs.world import CHANGED, World
from durable_core import Cancelled, Suspended
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Again, Run

MAIN = "main"
NAMES = (MAIN, "child")


def async_functions(world: World):
    async def function(run: Run):
        return await _play(run, world)

    entities = {one.workflow_name: one for one in asks.entities_of(world.program)}
    return dict.fromkeys(NAMES, function) | {jobs.JOB: jobs.job_of(world)} | entities


def plain_functions(world: World):
    def named(name: str):
        def function(run: BlockingRun) -> object:
            try:
                _play(_Awaitable(run), world).send(None)
            except StopIteration as stop:
                return stop.value
            raise AssertionError("a node has used the event loop in the workflow's thread")

        function.__name__ = function.__qualname__ = name
        return workflow(function)

    return [*map(named, NAMES), jobs.job_of(world), *asks.entities_of(world.program)]


class _Awaitable:
    """Gives a `BlockingRun` the interface of a `Run`. Its coroutines block, and never yield."""

    def __init__(self, blocking: BlockingRun) -> None:
        self.blocking = blocking

    @asynccontextmanager
    async def hold(self, key: str, limit: object):
        with self.blocking.hold(key, limit):
            yield

    def __getattr__(self, name: str):
        attribute = getattr(self.blocking, name)
        if name in ("workflow", "unasked", "idempotency_key", "child_id"):
            return attribute

        async def call(*args, **options):
            return attribute(*args, **options)

        return call


async def _play(run: Run, world: World):
    """The input is the name of a node, the number of the run, and for a child its origin."""
    play = Play(run, world, "", 0, _interpret)
    name, number, origin = _take(await play.run.input(object))
    play = replace(play, workflow=origin or play.run.workflow, number=number)
    world.passes[run.workflow] = play.call("a wait"), play.progress
    value = await play.node(world.program.node(name))
    await play.step("last")
    if play.progress.left_behind:
        await play.node(Node("end_left_behind", "the end"))
    if origin is None and number + 1 < world.program.runs:
        return Again([name, number + 1, None])
    return [value]


async def _interpret(play: Play, node: Node):
    modules = (asks, awaited, calls, jobs, timers, groups)
    module = next(one for one in modules if hasattr(one, node.kind))
    function = getattr(module, node.kind)
    needs_loop = module not in (asks, calls, jobs) and function not in groups.BLOCKS
    if needs_loop and isinstance(play.real_run, _Awaitable):
        return play.real_run.blocking.call(lambda run: replace(play, real_run=run).node(node))
    try:
        if play.world.has_new_patches and await play.run.patched(f"new {node.name}"):
            await play.step(f"new {node.name}")
        await _changed_step(play, node)
        value = _take(await function(play, node))
    except (Cancelled, Suspended) as ending:
        play.note_ending(ending)
        raise
    play.note(f"{node.name} = {value}")
    return value


async def _changed_step(play: Play, node: Node) -> None:
    """Runs the step that only one version of the code has. It is not on the path."""
    is_new = play.world.is_deployed and play.real_run.workflow not in play.world.rolled_back
    if node.change != ("added" if is_new else "removed"):
        return
    key = CHANGED + node.name
    if node.size < 2:
        await play.step(key, steps.fail_once_then_return_nothing, retry=QUICKLY)
    elif node.size < 3:
        await play.step(key, steps.return_nothing, limit=ONE_AT_A_TIME)
    else:
        await play.step(key, steps.return_nothing)


def _take(value: object):
    """Returns a copy, and changes the original: no record may change with it. RUN-OWN-COPY"""
    kept = copy.deepcopy(value)
    _change(value)
    return kept


def _change(value: object) -> None:
    if isinstance(value, list):
        for item in value:
            _change(item)
        value.append("changed")
