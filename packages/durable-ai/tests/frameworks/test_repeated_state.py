"""What the nodes of a graph write again and again is stored once."""

# What LangGraph exports is typed in part.
# pyright: reportMissingTypeStubs=false, reportUnknownMemberType=false
# pyright: reportUnknownVariableType=false, reportUnknownArgumentType=false

import json
import operator
import random
from collections.abc import Callable
from typing import Annotated, Any, TypedDict

import pytest
from langchain_core.messages import AIMessage
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import Send

from durable_ai._langgraph.repeats import Repeats
from durable_ai._packed import packed, unpacked
from durable_ai.langgraph import run_graph
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished
from durable_core.errors import DurableError
from durable_flow.runtime import Run, Worker, result, start

pytestmark = pytest.mark.slow

TURNS = 12
SIZE = 10_000


def text(number: int) -> str:
    return random.Random(number).randbytes(SIZE // 2).hex()


def reply(state: MessagesState) -> AIMessage:
    return AIMessage(text(len(state["messages"])))


async def only_new(state: MessagesState) -> MessagesState:
    return {"messages": [reply(state)]}


async def in_place(state: MessagesState) -> MessagesState:
    state["messages"].append(reply(state))
    return state


async def copied(state: MessagesState) -> MessagesState:
    return {"messages": [*state["messages"], reply(state)]}


def chat(node: Any) -> Any:
    def route(state: MessagesState) -> str:
        return "think" if len(state["messages"]) < TURNS else END

    builder = StateGraph(MessagesState).add_node("think", node).add_edge(START, "think")
    return builder.add_conditional_edges("think", route).compile(name="chat")


def subgraph() -> Any:
    return StateGraph(MessagesState).add_node(only_new).add_edge(START, "only_new").compile()


@pytest.mark.parametrize(
    ("node", "copies"), [(only_new, 3), (in_place, 4), (copied, 3), (subgraph(), 7)]
)
async def test_a_chat_is_stored_a_few_times_and_replayed(node: Any, copies: int) -> None:
    store, graph = MemoryDurable(), chat(node)
    seen: list[list[AIMessage]] = []

    async def agent(run: Run) -> object:
        messages = (await run_graph(graph, {"messages": []}))["messages"]
        seen.append(messages)
        await run.awaiting("never", bool)
        return None

    await start(store, "agent/1")
    for _ in range(2):
        await store.scheduler.make_due("agent/1")
        await Worker(store).settle([agent])

    first, replayed = seen
    assert first == replayed
    assert [one.content for one in first] == [text(number) for number in range(TURNS)]
    assert len(json.dumps(dict(await store.checkpointer.load("agent/1")))) < copies * TURNS * SIZE


class Notes(TypedDict):
    notes: Annotated[list[str], operator.add]


async def keep(state: Notes) -> Notes:
    return state


def doubling() -> Any:
    """Each node returns all notes, which the reducer adds again. Two run at the same time."""

    def twice(state: Notes) -> list[Send]:
        return [Send("middle", state), Send("middle", state)]

    builder = StateGraph(Notes).add_node("first", keep).add_node("middle", keep)
    builder.add_node("last", keep).add_edge(START, "first").add_edge("middle", "last")
    return builder.add_conditional_edges("first", twice).compile(name="notes")


@pytest.mark.slow
async def test_a_reducer_sees_what_is_repeated_after_every_crash() -> None:
    graph, given = doubling(), {"notes": [text(1), text(2)]}

    async def body(run: Run) -> object:
        return await run_graph(graph, given)

    assert (await crash_everywhere(body)).value == await graph.ainvoke(given)


async def test_a_history_with_whole_writes_goes_on(monkeypatch: pytest.MonkeyPatch) -> None:
    store, graph = MemoryDurable(), doubling()
    given = {"notes": [text(1)]}

    async def agent(run: Run) -> object:
        ended = await run_graph(graph, given)
        if is_old:
            await run.awaiting("never", bool)
        return ended

    await start(store, "agent/1")
    with monkeypatch.context() as patched:
        is_old = True
        patched.setattr(Repeats, "shortened", lambda _self, _node, writes: writes)  # pyright: ignore[reportUnknownLambdaType]
        await Worker(store).settle([agent])
    is_old = False
    await store.scheduler.make_due("agent/1")
    await Worker(store).settle([agent])
    assert await result(store, "agent/1") == Finished(await graph.ainvoke(given))


def record(repeats: Repeats, step: int, value: object) -> tuple[Any, object]:
    """Returns the record of a write, and the value that is read from it."""
    repeats.reach(step)
    writes: Any = [["key", *packed(value)]]
    stored = json.loads(json.dumps(repeats.shortened("node", writes)))
    ((_, *parts),) = repeats.restored("node", "graph/node", stored)
    return stored, unpacked(parts)


A, B, C = text(1), text(2), text(3)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (A, A),
        ([A, B, C], [B, C, "new"]),
        ([A, B, C], [C, "new", A, A]),
        ([A, 1, 0.0], [A, True, -0.0]),
        ({"a": A, "b": B}, {"b": B, "same": [0, 1], "a": A}),
        ({"chat": {"turns": [A]}}, {"chat": {"turns": [A, "new"]}}),
        ([A, B], (A, B)),
        (list(range(5_000)), list(range(1, 5_001))),
        (Send("tool", {"turns": [A]}), Send("tool", {"turns": [A, "new"]})),
    ],
    ids=range(9),
)
def test_a_patch_is_small_and_yields_the_same_value(before: object, after: object) -> None:
    repeats = Repeats()
    record(repeats, 1, before)
    stored, value = record(repeats, 2, after)
    assert repr(value) == repr(after)
    assert len(json.dumps(stored)) < 500


@pytest.mark.parametrize("change", [list[str].clear, list[str].reverse])
def test_a_later_change_in_place_does_not_reach_a_base(change: Callable[[Any], None]) -> None:
    repeats = Repeats()
    stored, value = record(repeats, 1, [A, B])
    as_stored = json.dumps(stored)
    change(value)
    patch, _ = record(repeats, 2, [A, B, "new"])

    replay = Repeats()
    replay.restored("node", "graph/node", json.loads(as_stored))
    assert unpacked(replay.restored("node", "graph/node", patch)[0][1:]) == [A, B, "new"]


@pytest.mark.parametrize(("value", "step"), [(["short"] * 50, 2), ([A], 1)])
def test_a_small_write_or_one_of_the_same_step_is_stored_whole(value: object, step: int) -> None:
    repeats = Repeats()
    record(repeats, 1, value)
    assert record(repeats, step, value)[0] == [["key", value]]


def test_a_patch_without_its_base_is_an_error() -> None:
    repeats = Repeats()
    record(repeats, 1, [A])
    patch, _ = record(repeats, 2, [A])
    with pytest.raises(DurableError, match="step 'graph/2/node' refers to"):
        Repeats().restored("node", "graph/2/node", patch)
