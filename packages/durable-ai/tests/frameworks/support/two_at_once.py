"""A graph with two nodes at once, the slower of which is killed: `python two_at_once.py
workflow|thread URL FOLDER [again]`.
"""

# What LangGraph exports is typed in part.
# pyright: reportMissingTypeStubs=false, reportTypedDictNotRequiredAccess=false, reportUnknownMemberType=false
# pyright: reportUnknownVariableType=false, reportUnknownArgumentType=false

import asyncio
import operator
import sys
from pathlib import Path
from typing import Annotated, TypedDict

from langchain_core.runnables import RunnableConfig
from langgraph.graph import START, StateGraph

import durable_sqlite
from durable_ai.langgraph import run_graph
from durable_ai.langgraph_saver import DurableSaver
from durable_flow.runtime import Run, Worker, start

HOW, URL, FOLDER, *AGAIN = sys.argv[1:]


class State(TypedDict):
    """What the nodes did."""

    done: Annotated[list[str], operator.add]


def do(what: str) -> State:
    """An effect that can be counted."""
    with (Path(FOLDER) / "effects").open("a") as file:
        file.write(f"{what}\n")
    return {"done": [what]}


async def quick(state: State) -> State:
    return do("quick")


async def slow(state: State) -> State:
    done = do("slow")
    if not AGAIN:
        await asyncio.sleep(3600)  # until it is killed
    return done


async def last(state: State) -> State:
    return do("last")


builder = StateGraph(State).add_node(quick).add_node(slow).add_node(last)
builder.add_edge(START, "quick").add_edge(START, "slow").add_edge(["quick", "slow"], "last")


async def body(run: Run) -> object:
    return await run_graph(builder.compile(), {"done": []})


async def main() -> None:
    async with durable_sqlite.open(URL) as store:  # it frees the claims of a dead process
        if HOW == "workflow":
            await start(store, "graph/1")
            await Worker(store).settle({"graph": body})
            print(await store.result("graph/1"))
        else:
            config: RunnableConfig = {"configurable": {"thread_id": "1"}}
            graph = builder.compile(checkpointer=DurableSaver(store))
            print(await graph.ainvoke(None if AGAIN else {"done": []}, config, durability="sync"))


asyncio.run(main())
