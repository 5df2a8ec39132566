"""`simulate` strikes the model calls and tools of each framework, and names the tool."""

import uuid
from typing import TypedDict

import agents
import pydantic_ai
import pytest
from agents.testing import ModelStep, ScriptedModel, assistant_message, function_call
from langgraph.graph import START, StateGraph
from ledgers import failure_of, judged, ledger, write, write_once
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

from durable_ai.langgraph import run_graph
from durable_ai.openai_agents import Runner
from durable_ai.pydantic_ai import Durability
from durable_conformance.testing import ManualClock, MemoryDurable, simulate, skip_time
from durable_flow import Finished, Retry, workflow

pytestmark = pytest.mark.slow


async def with_pydantic_ai(refund):
    async def respond(messages, _info):
        return ModelResponse([TextPart("done") if messages[1:] else ToolCallPart("refund", {})])

    model = FunctionModel(respond)
    await pydantic_ai.Agent(model, name="clerk", tools=[refund], capabilities=[Durability()]).run(
        ""
    )


async def with_openai_agents(refund):
    def respond(call):
        calling = function_call("refund", {}, call_id=uuid.uuid4().hex)
        return [assistant_message("done") if call.input[1:] else calling]

    model = ScriptedModel([ModelStep.respond(respond)] * 9)
    tool = agents.function_tool(refund, failure_error_function=None)
    await Runner.run(agents.Agent("clerk", model=model, tools=[tool]), "my money")


async def with_langgraph(refund):
    class State(TypedDict, total=False):
        text: str

    async def node(_state: State) -> State:
        return {"text": await refund()}

    graph = StateGraph(State).add_node("refund", node).add_edge(START, "refund")
    await run_graph(graph.compile(name="clerk"), {})


def desk_of(run_agent, pay):
    async def refund() -> str:
        await pay("refund")
        return "refunded"

    @workflow
    async def desk(run) -> None:
        await run_agent(refund)

    def rule(sim, ended):
        return len(ledger) < 2 if sim.cancelled else (ended, len(ledger)) == (Finished(None), 1)

    return judged(desk, rule), [desk]


@pytest.mark.parametrize("run_agent", [with_pydantic_ai, with_openai_agents, with_langgraph])
async def test_only_a_tool_that_pays_twice_fails(run_agent):
    message = await failure_of(*desk_of(run_agent, write), skip="outage")
    assert "refund')" in message.partition("only=")[2]
    assert message == await failure_of(*desk_of(run_agent, write), skip="outage")
    await simulate(*desk_of(run_agent, write_once))


@pytest.mark.parametrize("run_agent", [with_pydantic_ai, with_openai_agents, with_langgraph])
async def test_a_tool_does_not_get_the_policy_of_its_workflow(run_agent):
    calls = []

    async def refund() -> str:
        calls.append("refund")
        if len(calls) == 1:
            raise ConnectionError("no reply")
        return "refunded"

    @workflow(retry=Retry(attempts=1))  # which would fail the workflow
    async def desk(run) -> None:
        await run_agent(refund)

    store = MemoryDurable(clock=ManualClock())
    await desk.start(store, 1)
    assert await skip_time(store, [desk], until="desk/1") == Finished(None)
    assert len(calls) == 2
