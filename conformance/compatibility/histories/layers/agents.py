"""An agent in each framework. Its model asks for a look-up and a refund, which needs approval."""

from datetime import timedelta
from typing import TypedDict

import agents
import pydantic_ai
from agents.items import ModelResponse as AgentsResponse
from agents.testing import assistant_message, function_call
from agents.tool_context import ToolContext
from langgraph.graph import START as GRAPH_START
from langgraph.graph import StateGraph
from langgraph.types import interrupt
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

from conformance.compatibility.histories.outside import do
from conformance.compatibility.histories.script import TWICE, Script, call, started
from durable_ai import langgraph as durable_langgraph
from durable_ai import openai_agents as durable_agents
from durable_ai import pydantic_ai as durable_pydantic
from durable_flow import Run, workflow

TOOLS = ["look_up", "refund"]

# Pydantic AI


async def pydantic_model(messages, _) -> ModelResponse:
    turn = sum(isinstance(message, ModelResponse) for message in messages)
    await do(f"model {turn}")
    if turn < len(TOOLS):
        return ModelResponse([ToolCallPart(TOOLS[turn], {}, f"call {turn}")])
    return ModelResponse([TextPart(f"I am told: {messages[-1].parts[0].content}")])


support_agent = pydantic_ai.Agent(
    FunctionModel(pydantic_model),
    name="support",
    capabilities=[durable_pydantic.Durability(waits=timedelta(seconds=30))],
)


@support_agent.tool_plain(name="look_up")
async def pydantic_look_up() -> str:
    return await do("look up")


@support_agent.tool(name="refund", requires_approval=True)
async def pydantic_refund(context: pydantic_ai.RunContext) -> str:
    return await do("refund", durable_pydantic.idempotency_key(context))


@workflow(retry=TWICE)
async def support(run: Run) -> str:
    return (await support_agent.run("My tea is cold.")).output


# The OpenAI Agents SDK


class ClerkModel(agents.Model):
    async def get_response(self, system_instructions, input, *args, **options) -> AgentsResponse:
        results = [item["output"] for item in input if item.get("type") == "function_call_output"]
        turn = len(results)
        await do(f"model {turn}")
        if turn < len(TOOLS):
            output = function_call(TOOLS[turn], {}, call_id=f"call {turn}")
        else:
            output = assistant_message(f"I am told: {results[-1]}")
        return AgentsResponse([output], agents.Usage(), None)

    def stream_response(self, *args, **options):
        raise NotImplementedError("the clerk does not stream")


@agents.function_tool(name_override="look_up", failure_error_function=None)
async def clerk_look_up() -> str:
    return await do("look up")


@agents.function_tool(name_override="refund", needs_approval=True, failure_error_function=None)
async def clerk_refund(context: ToolContext) -> str:
    return await do("refund", durable_agents.idempotency_key(context))


clerk = agents.Agent("clerk", model=ClerkModel(), tools=[clerk_look_up, clerk_refund])


@workflow(retry=TWICE)
async def desk(run: Run) -> str:
    untraced = agents.RunConfig(tracing_disabled=True)  # a trace would be sent to OpenAI
    result = await durable_agents.Runner.run(clerk, "My tea is cold.", run_config=untraced)
    return result.final_output


# LangGraph


class Refund(TypedDict):
    text: str


async def look_up(state: Refund) -> Refund:
    return {"text": await do("look up")}


async def pay_back(state: Refund) -> Refund:
    return {"text": await do("refund") if interrupt(f"{state['text']}: pay?") else "refused"}


builder = StateGraph(Refund).add_node(look_up).add_node(pay_back)
graph = builder.add_edge(GRAPH_START, "look_up").add_edge("look_up", "pay_back").compile(name="pay")


@workflow(retry=TWICE)
async def refunds(run: Run) -> str:
    return (await durable_langgraph.run_graph(graph, {"text": ""}, answers=bool))["text"]


def scripts(function, integration) -> list[Script]:
    async def decide(store, is_approved: bool) -> None:
        for question in await integration.questions(store, function.id(1)):
            await function.signal(store, 1, question.key, is_approved)

    approved = started(function).with_moves("approved", call(decide, True, at=20))
    return [
        approved,
        approved.flaky("look up"),
        approved.down("refund").retried(),
        started(function).with_moves("denied", call(decide, False, at=20)),
        started(function).cancelled("look up"),
        started(function).cancelled(20),
    ]


SCRIPTS = [
    *scripts(support, durable_pydantic),
    *scripts(desk, durable_agents),
    *scripts(refunds, durable_langgraph),
    started(support),
    started(support).flaky("model 1").cancelled(20),
]
