"""What the log says of a state that is large."""

from entity_bench import Bench

from durable_flow import entity
from durable_flow.runtime import Run


async def change_twice(declared, change):
    @entity
    async def order(run: Run, message: None, state: declared) -> None:
        change(state)

    bench = Bench(order)
    for key in 1, 2:
        await order.send(bench.store, key, None, once="e")
    await bench.work()
    assert await bench.ids(state="failed") == []


async def test_a_large_state_is_logged_once(caplog):
    """RUN-ENTITY-WARN"""
    await change_twice(list[str], lambda ids: ids.extend(["x" * 100] * 1000))
    (warning,) = caplog.messages
    assert warning.startswith("order/1/e: its state has at least 103,001 bytes")


async def test_twin_a_smaller_state_is_not_logged(caplog):
    await change_twice(list[str], lambda ids: ids.extend(["x" * 100] * 900))
    assert caplog.messages == []
