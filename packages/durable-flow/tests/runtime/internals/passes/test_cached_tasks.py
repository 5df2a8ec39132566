"""How many tasks of a cached pass a wakeup looks at."""

import asyncio

from cached_workflows import W, caching

from durable_flow.runtime._engine.cancellation import late_shields
from durable_flow.runtime._engine.lane import lane


async def test_a_wakeup_does_not_look_at_the_other_waits(monkeypatch):
    """RUN-CACHE-COST: nor does it load the whole history."""

    async def body(run):
        if run.workflow != W:
            return await run.awaiting("go", int)
        async with asyncio.TaskGroup() as group:
            for number in range(20):
                group.create_task(run.child(f"c{number}", f"w/c{number}", returns=int))

    found = []

    def living(known, real=lane._living_among):
        found.append(len(tasks := real(known)))
        return tasks

    async with caching(body, lean=True) as world:
        load = world.store.checkpointer.load
        await world.answer("go", workflow="w/c0")

        async def counted(workflow, /, *, skip=0):
            found.append(len(records := await load(workflow, skip=skip)))
            return records

        monkeypatch.setattr(lane, "_living_among", living)
        monkeypatch.setattr(world.store.checkpointer, "load", counted)
        await world.answer("go", workflow="w/c1")
        assert 0 < max(found) < 15


async def test_twin_the_end_of_a_child_causes_no_look_at_the_others(monkeypatch):
    """RUN-CACHE-COST"""

    async def item(run, number):
        await run.child(f"c{number}", f"w/c{number}", returns=int)
        await run.step(f"s{number}", int, returns=int)

    async def body(run):
        if run.workflow != W:
            return await run.awaiting("go", int)
        await asyncio.gather(*(item(run, number) for number in range(20)))

    looks = []
    async with caching(body, lean=True) as world:
        await world.answer("go", workflow="w/c0")
        monkeypatch.setattr(late_shields, "is_in_shield", lambda *args: looks.append(args))
        await world.answer("go", workflow="w/c1")
        assert "s1" in await world.store.checkpointer.load(W)
        assert not looks


async def test_twin_another_future_than_a_shields_causes_no_look_at_the_children(monkeypatch):
    async def body(run):
        if run.workflow != W:
            return await run.awaiting("go", int)
        child = asyncio.create_task(run.child("c", "w/c", returns=int))
        await run.awaiting("go", int)
        asyncio.get_running_loop().create_future()  # as a queue or a lock does
        await run.step("next", int, returns=int)
        await child

    looks = []
    async with caching(body, lean=True) as world:
        monkeypatch.setattr(late_shields, "is_in_shield", lambda *args: looks.append(args))
        await world.answer("go")
        assert "next" in await world.store.checkpointer.load(W)
        assert not looks
