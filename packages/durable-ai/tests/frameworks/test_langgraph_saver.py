"""`DurableSaver` passes LangGraph's own conformance suite on every store, and what that suite does
not ask.
"""

# What LangGraph exports is typed in part.
# pyright: reportMissingTypeStubs=false, reportTypedDictNotRequiredAccess=false, reportUnknownMemberType=false
# pyright: reportUnknownVariableType=false, reportUnknownArgumentType=false
# pyright: reportUnusedImport=false

import asyncio
import json
import operator
import subprocess
import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Annotated, Any, TypedDict

import pytest
from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import CheckpointTuple, empty_checkpoint
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.serde.encrypted import EncryptedSerializer
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

import durable_core
import durable_redis
from durable_ai.langgraph_saver import DurableSaver, Overtaken
from durable_conformance import servers
from durable_conformance.memory import MemoryDurable
from durable_conformance.servers.fixtures import (  # noqa: F401
    postgres_database,
    shared_postgres,
    shared_redis,
)
from durable_core.contract import Durable
from durable_core.errors import Misconfigured

pytestmark = pytest.mark.slow

SUPPORT = Path(__file__).parent / "support"
THREAD: RunnableConfig = {"configurable": {"thread_id": "1", "checkpoint_ns": ""}}


@pytest.fixture(
    params=[
        "sqlite",
        *(pytest.param(server, marks=pytest.mark.slow) for server in ("postgres", "redis")),
    ]
)
async def store(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Durable[Any]]:
    """Each store, on a real server."""
    match request.param:
        case "sqlite":
            url = f"sqlite:///{tmp_path}/threads.db"
        case "postgres":
            url = request.getfixturevalue("postgres_database")
        case _:
            address = request.getfixturevalue("shared_redis")
            with servers.fresh_namespace(address) as namespace:
                async with durable_redis.open(address.url, namespace=namespace) as opened:
                    yield opened
                return
    async with durable_core.open(url) as opened:
        yield opened


async def test_the_suite_of_langgraph_passes_with_all_that_is_declared(store: Durable[Any]) -> None:
    """Five capabilities; the three that are left out are refused by LangGraph's own base class."""

    @checkpointer_test(name="DurableSaver")
    async def saver() -> AsyncGenerator[DurableSaver[Any]]:
        yield DurableSaver(store)

    report = await validate(saver)

    declared = {name: result.failures for name, result in report.results.items() if result.detected}
    assert declared == {
        name: [] for name in ("put", "put_writes", "get_tuple", "list", "delete_thread")
    }


class Count(TypedDict):
    """Every run adds what it was given."""

    seen: Annotated[list[int], operator.add]


class Pause:
    """Stops a run in a node."""

    def __init__(self) -> None:
        self.reached, self.over = asyncio.Event(), asyncio.Event()


def counting(saver: DurableSaver[Any], pause: Pause | None = None) -> Any:
    """A graph with two nodes."""

    async def first(state: Count) -> Count:
        if pause is not None:
            pause.reached.set()
            await pause.over.wait()
        return {"seen": []}

    async def second(state: Count) -> Count:
        return {"seen": [-state["seen"][-1]]}

    return (
        StateGraph(Count)
        .add_node(first)
        .add_node(second)
        .add_edge(START, "first")
        .add_edge("first", "second")
    ).compile(checkpointer=saver)


class Together(DurableSaver[Any]):
    """Lets no run go on before the other one has read the thread, too."""

    def __init__(self, store: Durable[Any], gate: asyncio.Barrier) -> None:
        super().__init__(store)
        self._gate = gate

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        found = await super().aget_tuple(config)
        await self._gate.wait()
        return found


@pytest.mark.parametrize("begun", [False, True])
async def test_of_two_runs_at_once_one_has_the_thread(store: Durable[Any], begun: bool) -> None:
    """LangGraph's own savers keep the checkpoints of both, and the thread goes on from one: the
    other is lost in silence.
    """
    plain, gate = counting(DurableSaver(store)), asyncio.Barrier(2)
    if begun:
        await plain.ainvoke({"seen": [1]}, THREAD)

    runs = [counting(Together(store, gate)).ainvoke({"seen": [n]}, THREAD) for n in (2, 3)]
    ended = await asyncio.gather(*runs, return_exceptions=True)

    (lost,) = [one for one in ended if isinstance(one, BaseException)]
    (kept,) = [one for one in ended if not isinstance(one, BaseException)]
    assert isinstance(lost, Overtaken)
    n = kept["seen"][-2]
    assert kept == {"seen": [*([1, -1] if begun else []), n, -n]}
    assert (await plain.aget_state(THREAD)).values == kept


async def test_a_run_that_was_taken_for_dead_cannot_write(store: Durable[Any]) -> None:
    """It stands still in a node; another one goes on from its last checkpoint, and it ends with an
    error.
    """
    pause = Pause()
    still = asyncio.create_task(
        counting(DurableSaver(store), pause).ainvoke({"seen": [1]}, THREAD, durability="sync")
    )
    await pause.reached.wait()

    graph = counting(DurableSaver(store))
    assert await graph.ainvoke(None, THREAD) == {"seen": [1, -1]}
    pause.over.set()

    with pytest.raises(Overtaken):
        await still
    assert (await graph.aget_state(THREAD)).values == {"seen": [1, -1]}


async def test_a_deleted_thread_stays_deleted(store: Durable[Any]) -> None:
    """Also when a run of it was still under way: what is left of its state would look like a whole
    one.
    """
    pause = Pause()
    still = asyncio.create_task(
        counting(DurableSaver(store), pause).ainvoke({"seen": [1]}, THREAD, durability="sync")
    )
    await pause.reached.wait()
    await DurableSaver(store).adelete_thread("1")
    pause.over.set()
    await still

    graph = counting(DurableSaver(store))
    assert (await graph.aget_state(THREAD)).values == {}
    assert await graph.ainvoke({"seen": [2]}, THREAD) == {"seen": [2, -2]}


async def test_an_old_checkpoint_may_be_left_in_other_directions(store: Durable[Any]) -> None:
    """Who names it in the config means it; the thread then goes on from there."""
    graph = counting(DurableSaver(store))
    await graph.ainvoke({"seen": [1]}, THREAD)
    old = (await graph.aget_state(THREAD)).config
    for n in (2, 3, 4):
        assert await graph.ainvoke({"seen": [n]}, old) == {"seen": [1, -1, n, -n]}
    assert await graph.ainvoke({"seen": [5]}, THREAD) == {"seen": [1, -1, 4, -4, 5, -5]}
    assert len([one async for one in graph.aget_state_history(THREAD)]) == 5 * 4


async def test_writes_come_in_the_order_of_their_tasks(store: Durable[Any]) -> None:
    """Not in that in which the tasks ended; and of two runs of one task the first to end counts, as
    a whole.
    """
    saver = DurableSaver(store)
    config = await saver.aput(THREAD, empty_checkpoint(), {"step": -1}, {})
    await saver.aput_writes(config, [("a", 3)], "first", "~2")
    await saver.aput_writes(config, [("a", 1)], "second", "~1")
    await saver.aput_writes(config, [("a", 9), ("a", 2)], "second", "~1")

    found = await saver.aget_tuple(THREAD)
    assert found is not None
    assert found.pending_writes == [("second", "a", 1), ("first", "a", 3)]


async def test_a_clock_that_was_set_back_hides_no_checkpoint(store: Durable[Any]) -> None:
    """LangGraph takes the ids of checkpoints from the clock; the last one is the one that was saved
    last.
    """
    saver = DurableSaver(store)
    later, sooner = sorted(
        (empty_checkpoint(), empty_checkpoint()), key=lambda one: one["id"], reverse=True
    )
    config = await saver.aput(THREAD, later, {"step": -1}, {})
    await saver.aput(config, sooner, {"step": 0}, {})

    found = await saver.aget_tuple(THREAD)
    assert found is not None
    assert found.checkpoint["id"] == sooner["id"]


async def test_a_question_waits_in_the_thread(store: Durable[Any]) -> None:
    """Another process answers it; what is not asynchronous is refused."""

    def ask(state: Count) -> Count:
        return {"seen": [interrupt("how many?")]}

    builder = StateGraph(Count).add_node(ask).add_edge(START, "ask")
    asked = await builder.compile(checkpointer=DurableSaver(store)).ainvoke({"seen": []}, THREAD)
    assert [one.value for one in asked["__interrupt__"]] == ["how many?"]

    graph = builder.compile(checkpointer=DurableSaver(store))
    assert await graph.ainvoke(Command(resume=3), THREAD) == {"seen": [3]}
    with pytest.raises(Misconfigured, match="ainvoke"):
        graph.invoke({"seen": []}, THREAD)


@pytest.mark.slow
@pytest.mark.parametrize(("how", "workflow"), [("workflow", "graph/1"), ("thread", "langgraph/1")])
def test_a_killed_process_repeats_the_node_that_was_under_way(
    tmp_path: Path, how: str, workflow: str
) -> None:
    """Not the one beside it.

    `kill -9` comes after the checkpoint was saved, and before the slower node's writes were.
    """
    url, effects = f"sqlite:///{tmp_path}/graph.db", tmp_path / "effects"

    async def recorded() -> str:
        async with durable_core.open(url) as store:
            return json.dumps(await store.checkpointer.load(workflow))

    command = [sys.executable, str(SUPPORT / "two_at_once.py"), how, url, str(tmp_path)]
    first = subprocess.Popen(command)
    try:
        while not (
            effects.exists()
            and "slow" in effects.read_text()
            and '"quick"]' in asyncio.run(recorded())
        ):
            assert first.poll() is None
            time.sleep(0.05)
    finally:
        first.kill()
        first.wait()

    second = subprocess.run([*command, "again"], capture_output=True, text=True, check=True)

    assert "['quick', 'slow', 'last']" in second.stdout
    assert sorted(effects.read_text().split()) == ["last", "quick", "slow", "slow"]


async def test_an_encrypting_serializer_gets_every_value() -> None:
    """Also those that JSON has. A thread that began without it is still read."""

    class Cipher:
        def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
            return "reversed", plaintext[::-1]

        def decrypt(self, ciphername: str, ciphertext: bytes) -> bytes:
            return ciphertext[::-1]

    builder = (
        StateGraph(dict)
        .add_node("write", lambda state: {**state, "note": "secret"})
        .add_edge(START, "write")
    )
    config = {"configurable": {"thread_id": "1"}, "metadata": {"patient": "secret"}}
    async with MemoryDurable() as store:
        plain = StateGraph(dict).add_node("write", lambda state: state).add_edge(START, "write")
        await plain.compile(checkpointer=DurableSaver(store)).ainvoke(
            {"old": 1}, {"configurable": {"thread_id": "1"}}
        )
        graph = builder.compile(
            checkpointer=DurableSaver(store, serde=EncryptedSerializer(Cipher()))
        )
        assert (await graph.aget_state(config)).values == {"old": 1}
        await graph.ainvoke({"asked": "secret"}, config)

        assert (await graph.aget_state(config)).values == {"asked": "secret", "note": "secret"}
        assert "secret" not in repr(dict(await store.checkpointer.load("langgraph/1")))
