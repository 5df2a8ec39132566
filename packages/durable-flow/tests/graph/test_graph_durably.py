"""`run_durably`: a graph over a bare checkpointer."""

import asyncio
import copy
from collections import namedtuple
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal

import pytest

from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core import Contended, DurableError, Fenced, NotEncodable
from durable_flow.graph import Node, run_durably
from durable_flow.graph._verifying import difference
from durable_flow.runtime import in_thread
from durable_flow.runtime.execution import ALIVE, BUDGET


@pytest.fixture
def checkpointer():
    return MemoryCheckpointer()


@pytest.fixture
async def holder(checkpointer):
    return await checkpointer.claim("w", BUDGET, ALIVE)


async def same(value):
    return value


async def test_a_graph_goes_on_where_it_broke_off(checkpointer, holder):
    """RUN-GRAPH: nodes need no annotation, the failure is raised as it is, and what is recorded
    does not run again.
    """
    calls = []

    def first():
        calls.append("first")
        return 2

    async def flaky(number):
        calls.append("flaky")
        if calls.count("flaky") == 1:
            raise ConnectionError("down")
        return number + 1

    graph = Node("flaky", flaky, Node("first", in_thread(first)))
    with pytest.raises(ConnectionError):
        await run_durably(graph, checkpointer, holder)
    assert [await run_durably(graph, checkpointer, holder) for _ in range(2)] == [3, 3]
    assert calls == ["first", "flaky", "flaky"]


@dataclass
class Price:
    cents: object


@pytest.mark.parametrize(
    ("value", "said"),
    [
        ((1, 2), "the value is of type tuple and comes back as list"),
        ({"a": [0, namedtuple("Point", "x")(1)]}, r"the value\['a'\]\[1\] is of type Point"),
        (Price(1), "Price and comes back as dict"),
        (Decimal(1), "Decimal and comes back as str"),
        ({1}, "of type set"),
    ],
)
async def test_a_result_that_the_codec_would_change_is_refused(checkpointer, holder, value, said):
    """RUN-GRAPH-VERIFIED: by the name of its node, and nothing is recorded."""
    with pytest.raises(NotEncodable, match=said) as refused:
        await run_durably(Node("after", same, Node("odd", same, value)), checkpointer, holder)
    assert (refused.value.workflow, refused.value.key) == ("w", "odd")
    assert await checkpointer.load("w") == {}


class FloatsOnly:
    def encode(self, value):
        return str(value)

    def decode(self, encoded):
        return float(encoded)


async def test_an_equal_value_of_another_type_is_refused():
    """RUN-GRAPH-VERIFIED: `1 == 1.0`, and a node that needs it would see the difference."""
    checkpointer = MemoryCheckpointer(codec=FloatsOnly())
    with pytest.raises(NotEncodable, match="int and comes back as float"):
        await run_durably(
            Node("one", same, 1), checkpointer, await checkpointer.claim("w", BUDGET, ALIVE)
        )


class Plain:
    def __init__(self, part):
        self.part = part


NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (0.0, -0.0),
        ({1: "a"}, {True: "a"}),
        ({1}, {1.0}),
        ([1], [1, 2]),
        (Price(1), Price(True)),
        (Plain([1]), Plain((1,))),
        (NOON, NOON.astimezone(timezone(timedelta(hours=1)))),
    ],
)
def test_values_are_compared_at_every_level(one, other):
    cycle = [one]
    cycle.append(cycle)
    assert difference([one], [other]) is not None
    assert difference(cycle, copy.deepcopy(cycle)) is None


async def test_each_node_gets_a_copy_of_its_own(checkpointer, holder):
    """RUN-GRAPH-VERIFIED: otherwise it would see another value on the pass that restores it."""

    async def emptied(items):
        items.clear()

    items = Node("items", same, [1])
    graph = Node("kept", same, items, after=(Node("emptied", emptied, items),))
    assert await run_durably(graph, checkpointer, holder) == [1]


async def test_a_pass_that_lost_the_race_for_a_node_stops(checkpointer, holder):
    """RUN-GRAPH-CONTENDED: before any failure of another node, and the next pass has the winner's
    value.
    """
    began = asyncio.Event()

    async def raced():
        await began.wait()
        await checkpointer.supply("w", "raced", "theirs")
        return "ours"

    async def fails_when_cancelled():
        began.set()
        try:
            await asyncio.Event().wait()
        finally:
            raise ConnectionError("down")

    node = Node("raced", raced)
    with pytest.raises(Contended) as lost:
        await run_durably(
            Node("after", same, node, after=(Node("other", fails_when_cancelled),)),
            checkpointer,
            holder,
        )
    assert (lost.value.workflow, lost.value.key) == ("w", "raced")
    assert await checkpointer.load("w") == {"raced": "theirs"}
    assert await run_durably(Node("after", same, node), checkpointer, holder) == "theirs"


async def test_a_superseded_pass_is_fenced(checkpointer, holder):
    await checkpointer.release(holder)
    await checkpointer.claim("w", BUDGET, ALIVE)
    with pytest.raises(Fenced):
        await run_durably(Node("one", same, 1), checkpointer, holder)


async def test_the_graph_of_a_finished_workflow_gives_its_recorded_value(checkpointer, holder):
    graph = Node("one", same, 1)
    await checkpointer.record(holder, "outcome:", [await run_durably(graph, checkpointer, holder)])
    assert await run_durably(graph, checkpointer, holder) == 1


async def test_the_graph_of_a_cancelled_workflow_does_not_run(checkpointer, holder):
    await checkpointer.supply("w", "cancel:", "why")
    with pytest.raises(DurableError, match="was cancelled"):
        await run_durably(Node("one", same, 1), checkpointer, holder)


async def test_a_failure_names_its_node():
    async def refuse():
        raise ConnectionError("no bank")

    checkpointer = MemoryCheckpointer()
    holder = await checkpointer.claim("w", BUDGET, ALIVE)
    with pytest.raises(ConnectionError) as raised:
        await run_durably(Node("charge", refuse), checkpointer, holder)
    assert raised.value.__notes__ == ["in node 'charge' of workflow 'w'"]


async def test_a_frozen_exception_names_its_node(checkpointer, holder):
    @dataclass(frozen=True)
    class Declined(Exception):
        code: str

    async def decline():
        raise Declined("no funds")

    with pytest.raises(Declined, match="in node 'charge'"):
        await run_durably(Node("charge", decline), checkpointer, holder)
