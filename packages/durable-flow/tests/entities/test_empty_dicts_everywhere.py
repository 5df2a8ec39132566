"""An empty dict and a class without fields come back as themselves, at each entry point."""

from dataclasses import dataclass, field

import pytest
from entity_bench import HOUR, Bench

from durable_core import Finished, Retry
from durable_flow import BlockingClient, current_request, entity, workflow
from durable_flow.runtime import Run


@dataclass
class NoSuchCart: ...


Items = dict[str, int] | NoSuchCart


@dataclass
class Cart:
    items: Items = field(default_factory=NoSuchCart)


each_value = pytest.mark.parametrize("value", [{}, NoSuchCart()], ids=repr)


@each_value
async def test_a_message_a_state_and_a_reply(value):
    """RUN-VALUE-EMPTY"""

    @entity
    async def cart(run: Run, message: Items | None, state: Cart) -> Items:
        if message is not None:
            state.items = message
        return state.items

    bench = Bench(cart)
    assert await bench.ask(cart, 1, value, "set") == value
    await bench.work(after=HOUR)
    assert await bench.ask(cart, 1, None, "get") == value
    assert await cart.state(bench.store, 1) == Cart(value)


@each_value
async def test_an_input_a_step_a_child_and_a_result(value):
    """RUN-VALUE-EMPTY"""

    async def look_up(items: Items) -> Items:
        return items

    @workflow
    async def child(run: Run, items: Items) -> Items:
        return items

    @workflow
    async def order(run: Run, items: Items) -> Items:
        found = await run.step("look up", look_up, items)
        return await run.child("child", child, 1, found)

    bench = Bench(order, child)
    await order.start(bench.store, 1, value)
    await bench.work()
    assert await order.result(bench.store, 1) == Finished(value)


@each_value
async def test_the_calls_of_then(value):
    heard = []

    @BlockingClient("memory://").job(name="note", retry=Retry())
    async def note(items: Items) -> None:
        heard.append(items)

    @workflow
    async def ship(run: Run, items: Items) -> None:
        heard.append(items)

    @entity
    async def audit(run: Run, items: Items) -> None:
        heard.append(items)

    @entity
    async def cart(run: Run, items: Items) -> None:
        current_request(run).then(note, items)
        current_request(run).then(ship, items)
        current_request(run).then(audit, 1, items)

    bench = Bench(cart, note, ship, audit)
    await cart.send(bench.store, 1, value, once="e")
    await bench.work()
    assert heard == [value] * 3
