"""A history that an earlier version of each framework has written goes on in the installed one.

`conformance/packaging/newest` runs this with the newest versions, which may name a step or read a
record differently.
Never rewrite a file in `histories`. To add those of the installed versions, run this file.
"""

import asyncio
import json
from datetime import timedelta
from importlib.metadata import version
from pathlib import Path

import agents
import pydantic_ai
import pytest
from agents.testing import ScriptedModel, assistant_message, function_call
from langchain_core.messages import AIMessage
from langchain_core.tools import tool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.types import interrupt
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart, ToolReturnPart
from pydantic_ai.models.function import DeltaToolCall, FunctionModel

from durable_ai.langgraph import questions, run_graph
from durable_ai.openai_agents import Runner
from durable_ai.pydantic_ai import Durability
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Run, Worker, answer, result, start

pytestmark = pytest.mark.slow

HISTORIES = Path(__file__).with_name("histories")
DESK, MINUTE = "desk/1", timedelta(minutes=1)
AMOUNTS = [5, 500]  # one in each turn. A history ends at the question about the second.

calls = []


def next_amount(heard):
    calls.append("model")
    return AMOUNTS[len(heard)] if len(heard) < len(AMOUNTS) else None


async def pay(amount: int) -> str:
    """Pays."""
    calls.append(amount)
    return f"paid {amount}"


def respond(messages, _):
    parts = [part for message in messages for part in message.parts]
    heard = [part.content for part in parts if isinstance(part, ToolReturnPart)]
    if amount := next_amount(heard):
        return ModelResponse([ToolCallPart("pay", json.dumps({"amount": amount}), f"c{amount}")])
    return ModelResponse([TextPart(", ".join(heard))])


async def stream(messages, info):
    [part] = respond(messages, info).parts
    if isinstance(part, TextPart):
        yield part.content
    else:
        yield {0: DeltaToolCall(part.tool_name, part.args, tool_call_id=part.tool_call_id)}


async def ask_pydantic(durability):
    agent = pydantic_ai.Agent(
        FunctionModel(respond, stream_function=stream),
        name="clerk",
        tools=[pydantic_ai.Tool(pay, requires_approval=True)],
        capabilities=[durability],
    )
    return (await agent.run("Pay.")).output


async def pydantic_plain(run: Run) -> str:
    return await ask_pydantic(Durability())


async def pydantic_streamed(run: Run) -> str:
    return await ask_pydantic(Durability(tells=True))


class Payer(agents.Model):
    async def get_response(self, **request):
        heard = [item["output"] for item in request["input"] if "output" in item]
        reply = assistant_message(", ".join(heard))
        if amount := next_amount(heard):
            reply = function_call("pay", {"amount": amount}, call_id=f"c{amount}")
        return await ScriptedModel([[reply]]).get_response(**request)

    def stream_response(self, **request):
        raise NotImplementedError


async def openai_agent(run: Run) -> str:
    tools = [agents.function_tool(pay, needs_approval=True)]
    clerk = agents.Agent("clerk", model=Payer(), tools=tools)
    return (await Runner.run(clerk, "Pay.")).final_output


async def langgraph_agent(run: Run) -> str:
    @tool("pay")
    async def ask_and_pay(amount: int) -> str:
        """Pays."""
        return await pay(amount) if interrupt(amount) else "denied"

    async def model(state: MessagesState):
        heard = [message.text for message in state["messages"] if message.type == "tool"]
        if amount := next_amount(heard):
            call = {"name": "pay", "args": {"amount": amount}, "id": f"c{amount}"}
            return {"messages": [AIMessage("", tool_calls=[call])]}
        return {"messages": [AIMessage(", ".join(heard))]}

    builder = StateGraph(MessagesState).add_node(model).add_node(ToolNode([ask_and_pay]))
    builder.add_edge(START, "model").add_edge("tools", "model")
    graph = builder.add_conditional_edges("model", tools_condition).compile(name="clerk")
    return (await run_graph(graph, {"messages": ["Pay."]}))["messages"][-1].content


DISTRIBUTIONS = {
    pydantic_plain: "pydantic-ai-slim",
    pydantic_streamed: "pydantic-ai-slim",
    openai_agent: "openai-agents",
    langgraph_agent: "langgraph",
}


async def approve_one(store, desk):
    await Worker(store).settle({"desk": desk})
    [question] = await questions(store, DESK)
    await answer(store, DESK, question.key, True)
    await Worker(store).settle({"desk": desk})


@pytest.mark.parametrize("desk", DISTRIBUTIONS)
async def test_a_stored_history_goes_on_and_repeats_no_call(desk, caplog):
    files = sorted(HISTORIES.glob(f"{desk.__name__}-*.json"))
    assert files
    for file in files:
        calls.clear()
        store = MemoryDurable()
        holder = await store.checkpointer.claim(DESK, MINUTE, MINUTE)
        for key, value in json.loads(file.read_text()).items():
            await store.checkpointer.record(holder, key, value)
        await store.checkpointer.release(holder)
        await store.scheduler.make_due(DESK)

        await approve_one(store, desk)

        assert await result(store, DESK) == Finished("paid 5, paid 500"), file.name
        assert calls == [500, "model"], file.name
        assert not caplog.messages, file.name  # as of a record that nothing has read


async def history_of(desk):
    store = MemoryDurable()
    await start(store, DESK)
    await approve_one(store, desk)
    return dict(await store.checkpointer.load(DESK))


if __name__ == "__main__":
    agents.set_tracing_disabled(True)
    for desk, distribution in DISTRIBUTIONS.items():
        file = HISTORIES / f"{desk.__name__}-{version(distribution)}.json"
        if not file.exists():
            file.write_text(json.dumps(asyncio.run(history_of(desk)), indent=1) + "\n")
