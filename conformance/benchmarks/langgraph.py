"""A node of a graph in a workflow, and with LangGraph's own savers, in turn.

    uv run --with langgraph-checkpoint-sqlite,langgraph-checkpoint-postgres \\
        python -m conformance.benchmarks.langgraph [ROUNDS]

says how many milliseconds a node takes, and how many of them are time of this process's CPU
(medians), and how both compare with LangGraph's saver for the same database, round by round. The
graph is a conversation that grows by a message of 500 characters at each node.
"""

# pyright: reportMissingTypeStubs=false, reportUnknownMemberType=false, reportUnknownVariableType=false

import asyncio
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from importlib import import_module
from typing import Any

from langgraph.graph import END, START, MessagesState, StateGraph

import durable_core
from durable_ai.langgraph import run_graph
from durable_ai.langgraph_saver import DurableSaver
from durable_conformance import servers
from durable_core import Run, Worker, start
from durable_core.contract import Durable

NODES = 40


async def say(state: MessagesState) -> dict[str, Any]:
    return {"messages": [("ai", "x" * 500)]}


def way(state: MessagesState) -> str:
    return "say" if len(state["messages"]) <= NODES else END


builder = (
    StateGraph(MessagesState)
    .add_node(say)
    .add_edge(START, "say")
    .add_conditional_edges("say", way, ["say", END])
)
QUESTION: Any = {"messages": [("user", "hello")]}


async def with_saver(saver: Any, thread: str) -> None:
    config: Any = {"configurable": {"thread_id": thread}, "recursion_limit": 1_000}
    await builder.compile(checkpointer=saver).ainvoke(
        QUESTION, config, durability="sync" if saver else None
    )


async def in_workflow(store: Durable[Any], thread: str) -> None:
    async def body(run: Run) -> None:
        await run_graph(builder.compile(name="chat"), QUESTION, config={"recursion_limit": 1_000})

    await start(store, f"chat/{thread}")
    await Worker(store).settle({"chat": body})


async def compare(name: str, store: Durable[Any], theirs: Any, rounds: int) -> None:
    ways: dict[str, Callable[[str], Awaitable[None]]] = {
        "LangGraph's saver": lambda thread: with_saver(theirs, thread),
        "DurableSaver": lambda thread: with_saver(DurableSaver(store), thread),
        "run_graph": lambda thread: in_workflow(store, thread),
        "nothing kept": lambda thread: with_saver(None, thread),
    }
    took: dict[str, list[tuple[float, float]]] = {way: [] for way in ways}
    for number in range(rounds + 1):
        for way, run in ways.items():
            began, busy = time.perf_counter(), time.process_time()
            await run(f"{way}-{number}")
            if number:  # the first round warms up
                took[way].append((time.perf_counter() - began, time.process_time() - busy))
    for way, times in took.items():
        said = [f"{name:9} {way:18}"]
        for which, what in enumerate(("ms", "ms of CPU")):
            median = statistics.median(one[which] for one in times) / NODES * 1e3
            ratios = [
                one[which] / other[which]
                for one, other in zip(times, took["LangGraph's saver"], strict=True)
            ]
            said.append(f"{median:6.2f} {what}, ratio {statistics.median(ratios):.2f}")
        print(*said, sep="  ", flush=True)


async def main(rounds: int) -> None:
    with tempfile.TemporaryDirectory() as folder:
        saver = import_module("langgraph.checkpoint.sqlite.aio").AsyncSqliteSaver
        async with (
            durable_core.open(f"sqlite:///{folder}/ours.db") as store,
            saver.from_conn_string(f"{folder}/theirs.db") as theirs,
        ):
            await compare("SQLite", store, theirs, rounds)
    with servers.postgres() as server:
        saver = import_module("langgraph.checkpoint.postgres.aio").AsyncPostgresSaver
        async with (
            durable_core.open(server.url) as store,
            saver.from_conn_string(server.url) as theirs,
        ):
            await theirs.setup()
            await compare("Postgres", store, theirs, rounds)


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]) if len(sys.argv) > 1 else 10))
