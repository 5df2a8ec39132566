"""Checks that `replay` passes the workflows of a trial in each state. RUN-REPLAY-UNCHANGED"""

from dataclasses import replace
from datetime import timedelta
from random import Random

from conformance.scenarios.programs.fleet import Way
from conformance.scenarios.programs.interpreter import NAMES, async_functions, plain_functions
from conformance.scenarios.programs.world import CHANGED, World
from durable_conformance.testing import replay
from durable_core.contract import Listed

_PATIENCE = timedelta(seconds=100)  # of the event loop


class Replays:
    """The dry runs of one trial. Each has a world of its own, so that the trial notices none."""

    def __init__(self, world: World, way: Way) -> None:
        self._world = world
        self._way = way
        self._checked: set[tuple[object, ...]] = set()

    async def check_all(self) -> None:
        """Replays each workflow that has moved, with its own code and with new patches."""
        if not self._way.is_replayed or self._is_changed:
            return
        for one in await self._world.store.workflows(limit=1000):
            state = (one.workflow, one.state, one.records, one.waiting)
            if state not in self._checked:
                self._checked.add(state)
                await self._check(one, has_new_patches=False)
                if one.state != "finished" and one.workflow.startswith(NAMES):
                    await self._check(one, has_new_patches=True)

    async def check_finished(self, one: Listed) -> None:
        """Replays a workflow that may have run both versions of the code."""
        await self._check(one, removed=[f"{CHANGED}*"] if self._is_changed else [])

    @property
    def _is_changed(self) -> bool:
        return self._world.program.has_changes and self._world.is_deployed

    async def _check(self, one: Listed, *, has_new_patches: bool = False, removed=()) -> None:
        world = self._world
        own = World(world.program, world.transactions, Random(0), world.store)
        own = replace(own, is_deployed=world.is_deployed, rolled_back=world.rolled_back)
        own.has_new_patches = has_new_patches
        functions = async_functions(own)
        if self._way.is_plain:
            functions = {function.__name__: function for function in plain_functions(own)}
        if (function := functions.get(one.workflow.partition("/")[0])) is None:
            return  # a group of children, which is the library's own
        replayed = await replay(
            world.store, one.workflow, function, timeout=_PATIENCE, removed=removed
        )
        rule = "a new patch is refused" if has_new_patches else "the history does not replay"
        world.expect(replayed.ok, rule, f"{one.state}, {replayed}")
