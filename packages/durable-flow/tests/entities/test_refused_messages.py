"""What a sender is told of a message that is too deep, or of no declared class."""

from dataclasses import dataclass
from typing import Literal

import pytest
from entity_bench import Bench

from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, current_request, entity, workflow
from durable_flow.runtime import Run


def nested(levels):
    value = 1
    for level in range(levels):
        value = [0, value] if level % 2 else {"reply": value}
    return value


@entity
async def archive(run: Run, payload: object, kept: list[object]) -> None:
    kept.append(payload)


@entity
async def customer(run: Run, payload: object) -> None:
    current_request(run).then(archive, "all", {"body": payload})


@pytest.mark.parametrize("call", ["send", "ask"])
async def test_a_message_that_is_too_deep_is_refused_before_anything_is_written(call):
    """RUN-ENTITY-MESSAGE"""
    bench = Bench()
    with pytest.raises(Misconfigured, match=r"'customer/7'.*deeper than 180 levels"):
        await getattr(customer, call)(bench.store, 7, nested(181), once="e")
    assert await bench.ids() == []


@pytest.mark.parametrize("call", ["send", "ask"])
def test_a_blocking_client_refuses_it_too(call, tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/shop.db") as client:
        with pytest.raises(Misconfigured, match="deeper than 180 levels"):
            getattr(client, call)(customer, 7, nested(181), once="e")


async def test_a_workflow_refuses_it_before_it_records_the_call():
    """RUN-ENTITY-MESSAGE"""

    @workflow
    async def order(run: Run, levels: int) -> None:
        await run.ask("tell", customer, levels, nested(levels))

    bench = Bench(customer, archive, order)
    for levels in 180, 181:
        await order.start(bench.store, levels, levels)
    await bench.work()
    assert await order.result(bench.store, 180) == Finished(None)
    assert "deeper than 180 levels" in (await order.result(bench.store, 181)).reason
    assert await bench.ids("customer/181") == []
    assert not any("tell" in key for key in await bench.store.checkpointer.load("order/181"))


async def test_twin_the_deepest_message_can_be_wrapped_passed_on_and_kept():
    bench = Bench(customer, archive)
    await customer.send(bench.store, 7, nested(180), once="e")
    await bench.work()
    assert await archive.state(bench.store, "all") == [{"body": nested(180)}]


@dataclass
class Open:
    days: int


@dataclass
class Bid:
    cents: int


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (5, "it takes Open or Bid or 'close' or None, and not this int$"),
        ([5], "it takes Open or Bid or 'close' or None, and not this list$"),
        ({"cents": "5"}, "it takes Open or Bid or 'close' or None, and .*cents.*exactly int"),
        ({"cents": None}, "and this dict is no Bid: at .'cents'.: [^;]*$"),
        ({"bidder": "ada"}, "or None, and none has the fields of this dict$"),
        (Bid("5"), "cents.*exactly int"),
    ],
)
async def test_the_error_for_a_wrong_message_names_what_the_annotation_has(message, reason):
    @entity
    async def auction(run: Run, message: Open | Bid | Literal["close"] | None) -> None: ...

    with pytest.raises(Misconfigured, match=reason):
        await auction.send(Bench().store, 1, message, once="e")
