"""A step context surrounds models, tools and tasks, and no step that only keeps a record."""

from contextlib import nullcontext

import agents
import pytest
from agents.testing import ScriptedModel, assistant_message, function_call
from langgraph.func import entrypoint, task
from langgraph.types import interrupt

from durable_ai import langgraph
from durable_ai.openai_agents import Runner
from durable_flow.context import current_step
from durable_flow.runtime.execution import step_context

pytestmark = pytest.mark.slow


async def surrounded_in(passes, function):
    names = []
    with step_context(lambda: nullcontext(names.append(current_step().name))):
        await passes(function)
    return names


async def test_an_approval_and_the_answer_of_an_inner_agent_have_no_context(passes):
    """RUN-STEP-INTERNAL"""
    clerk = agents.Agent("clerk", model=ScriptedModel([[assistant_message("paid")]]))
    turns = [[function_call("clerk", {"input": "pay"}, call_id="c")], [assistant_message("done")]]
    tool = clerk.as_tool("clerk", "Pays.", needs_approval=True)
    desk = agents.Agent("desk", model=ScriptedModel(turns), tools=[tool])
    names = await surrounded_in(passes, lambda: Runner.run(desk, "Pay."))
    assert [name.rpartition("/")[2] for name in names] == ["model"] * 3


async def test_the_question_of_an_entrypoint_has_no_context(passes):
    """RUN-STEP-INTERNAL"""

    @task
    async def pay() -> str:
        return "paid"

    @entrypoint()
    async def desk(_: str) -> str:
        interrupt("Pay?")
        return await pay()

    (name,) = await surrounded_in(passes, lambda: langgraph.run_graph(desk, "go"))
    assert "pay" in name
