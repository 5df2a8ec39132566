"""An agent of each framework. The imports take seconds, so only slow tests load this module.

Each agent thinks, pays an invoice with a tool, and thinks again.
"""

from typing import TypedDict

import agents
import pydantic_ai
from agents.testing import assistant_message, function_call
from langgraph.graph import START, StateGraph
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

from conformance.scenarios.applications.application import HOUR, Applications, Story
from conformance.scenarios.applications.world import service
from durable_ai.langgraph import run_graph
from durable_ai.openai_agents import Runner
from durable_ai.pydantic_ai import Durability

APPLICATIONS = Applications()
application = APPLICATIONS.add


def paid_and_closed(story: Story) -> None:
    assert story.did("open_case") == story.did("close_case")
    assert story.is_cancelled or story.did("pay")
    assert story.in_order("think 0", "pay", "think 1", "close_case")


async def handle_case(run, agent):
    await run.step("open", service.open_case)
    try:
        await agent()
        await run.sleep("time to object", HOUR)
    finally:
        await run.step("close", service.close_case)
    return "paid"


async def pay() -> str:
    """Pays the invoice."""
    await service.pay()
    return "paid"


async def pydantic_model(messages, _):
    is_paid = len(messages) > 1
    await service.think(int(is_paid))
    return ModelResponse(parts=[TextPart("paid") if is_paid else ToolCallPart("pay", {}, "1")])


PYDANTIC_CLERK = pydantic_ai.Agent(
    FunctionModel(pydantic_model), name="clerk", tools=[pay], capabilities=[Durability()]
)


@application(paid_and_closed, cleanups=["close_case"])
async def pydantic_ai_agent(run):
    return await handle_case(run, lambda: PYDANTIC_CLERK.run("Pay the invoice."))


class OpenAIModel(agents.Model):
    async def get_response(self, system_instructions, input, *_, **__):
        is_paid = len(input) > 1
        await service.think(int(is_paid))
        output = assistant_message("paid") if is_paid else function_call("pay", {}, call_id="1")
        return agents.ModelResponse(output=[output], usage=agents.Usage(), response_id=None)

    def stream_response(self, *_, **__):
        raise NotImplementedError  # the base class demands it, and no workflow here streams


OPENAI_CLERK = agents.Agent(
    "clerk", model=OpenAIModel(), tools=[agents.function_tool(pay, failure_error_function=None)]
)
NO_TRACING = agents.RunConfig(tracing_disabled=True)  # the SDK would send its spans to OpenAI


@application(paid_and_closed, cleanups=["close_case"])
async def openai_agent(run):
    return await handle_case(
        run, lambda: Runner.run(OPENAI_CLERK, "Pay the invoice.", run_config=NO_TRACING)
    )


class Case(TypedDict):
    is_paid: bool


async def think(case: Case) -> Case:
    await service.think(int(case["is_paid"]))
    return case


async def use_tool(_: Case) -> Case:
    await pay()
    return {"is_paid": True}


GRAPH = (
    StateGraph(Case)
    .add_sequence([("plan", think), ("pay", use_tool), ("report", think)])
    .add_edge(START, "plan")
    .compile()
)


@application(paid_and_closed, cleanups=["close_case"])
async def langgraph_agent(run):
    return await handle_case(run, lambda: run_graph(GRAPH, {"is_paid": False}))
