"""`durable versions` reads many runs in one call, and finds what their whole histories show."""

from dataclasses import replace
from datetime import timedelta

from durable_console._service.reading.beginnings import read_beginnings
from durable_flow import Run, Worker, workflow
from durable_flow.runtime import send, start
from durable_flow.runtime._interface.histories import beginning_of

DAY = timedelta(days=1)


async def nothing() -> None: ...


def order_of(version):
    @workflow(name="order", version=version)
    async def order(run: Run, steps: int) -> None:
        for number in range(steps):
            await run.step(f"step {number}", nothing)
        await run.sleep("pause", DAY)

    return order


async def test_the_outlines_of_a_store_show_each_version(place, monkeypatch):
    async with place.open() as store:
        expected = {}
        for version in 1, 2, 30, None:
            for messages, steps in (0, 0), (0, 12), (12, 1):
                name = f"order/{version} {messages} {steps}"
                await start(store, name, steps)
                for number in range(messages):
                    await send(store, name, number)
                expected[name] = version
            if version:
                await Worker(store).settle([order_of(version)])
        # Without its waits, a listing does not show that a run has begun.
        runs = [replace(one, waiting=()) for one in await store.workflows()]
        load = type(store.checkpointer).load
        whole = [beginning_of(await load(store.checkpointer, one.workflow), one) for one in runs]
        assert [one.version for one in whole] == [expected[one.workflow] for one in runs]

        loaded = []

        async def load_and_note(checkpointer, workflow):
            loaded.append(workflow)
            return await load(checkpointer, workflow)

        monkeypatch.setattr(type(store.checkpointer), "load", load_and_note)
        assert await read_beginnings(store, runs) == whole
        if hasattr(store.checkpointer, "outlines"):
            assert loaded == ["order/1 12 1", "order/None 12 1"]
