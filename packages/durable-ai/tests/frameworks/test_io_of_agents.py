"""`fail_on_io` allows the I/O of tools and nodes, and names that of callbacks outside steps."""

from typing import Annotated, TypedDict

import agents
import pydantic_ai
import pytest
from agents.testing import ScriptedModel, assistant_message, function_call
from langgraph.graph import START, StateGraph
from pydantic_ai.models import test as models

from durable_ai.langgraph import run_graph
from durable_ai.openai_agents import Runner
from durable_ai.pydantic_ai import Durability
from durable_conformance.testing import crash_everywhere
from durable_flow.runtime import Run

pytestmark = pytest.mark.slow


def with_pydantic_ai(tool, callback):
    agent = pydantic_ai.Agent(
        models.TestModel(), name="support", tools=[tool], capabilities=[Durability()]
    )
    agent.instructions(callback)
    return lambda: agent.run("hello")


def with_openai_agents(tool, callback):
    script = [[function_call(tool.__name__, "{}", call_id="a")], [assistant_message("done")]]
    agent = agents.Agent(
        name="support",
        model=ScriptedModel(script),
        tools=[agents.function_tool(tool)],
        instructions=lambda _context, _agent: callback(),
    )
    return lambda: Runner.run(agent, "hello")


def with_langgraph(tool, callback):
    class State(TypedDict):
        text: Annotated[str, lambda _old, _new: callback()]  # a reducer

    builder = StateGraph(State).add_node("tool", lambda _: {"text": tool()})
    graph = builder.add_edge(START, "tool").compile(name="support")
    return lambda: run_graph(graph, {"text": ""})


@pytest.mark.slow
@pytest.mark.parametrize("build", [with_pydantic_ai, with_openai_agents, with_langgraph])
async def test_only_the_callback_is_named(tmp_path, build):
    def look_up() -> str:
        (tmp_path / "tool").touch()
        return "found"

    def choose() -> str:
        (tmp_path / "callback").touch()
        return "tool"

    ask = build(look_up, choose)

    async def support(run: Run) -> None:
        await ask()

    with pytest.raises(AssertionError) as raised:
        await crash_everywhere(support, fail_on_io=True)
    _, *faults = str(raised.value).splitlines()
    line = f"{__file__}:{choose.__code__.co_firstlineno + 1}. Move"
    assert {line in fault for fault in faults} == {True}, faults
    assert (tmp_path / "tool").exists()
