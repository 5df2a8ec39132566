"""What Pydantic AI's documentation shows of durable agents with other engines, done with ours and
crashed everywhere.
"""

import pytest
from pydantic_ai import Agent
from pydantic_ai.capabilities import SetToolMetadata
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import AgentInfo, FunctionModel

from durable_ai.pydantic_ai import Durability, StepOptions
from durable_conformance.testing import Messages, crash_everywhere
from durable_flow.runtime import Run
from durable_flow.runtime.run.current import current_run

pytestmark = pytest.mark.slow


def calls(*parts: ToolCallPart) -> FunctionModel:
    """A model that calls tools at once, and then repeats what they gave."""

    async def play(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        if len(messages) == 1:
            return ModelResponse(parts=parts)
        return ModelResponse(
            parts=[
                TextPart(
                    ", ".join(str(getattr(part, "content", "")) for part in messages[-1].parts)
                )
            ]
        )

    return FunctionModel(play)


async def test_an_agent_with_a_tool() -> None:
    """The first example with each engine; the one with Restate has the tool."""
    agent = Agent(
        calls(ToolCallPart("weather", {"city": "Oslo"}, "a")),
        name="weather",
        capabilities=[Durability()],
    )

    @agent.tool_plain
    async def weather(city: str) -> dict[str, object]:
        return {"city": city, "degrees": 3}

    async def ask(run: Run) -> str:
        return (await agent.run("Do I need a coat?")).output

    assert "3" in (await crash_everywhere(ask)).value


async def test_a_conversation_that_lasts() -> None:
    """With Restate: what was said is there when the next message comes, whoever runs it."""

    async def count(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        return ModelResponse(parts=[TextPart(f"message {(len(messages) + 1) // 2}")])

    agent = Agent(FunctionModel(count), name="chat", capabilities=[Durability()])

    async def chat(run: Run) -> list[str]:
        history: list[ModelMessage] = []
        said: list[str] = []
        last = None
        while len(said) < 2:
            for message in await run.receive(f"after {last}", str, after=last):
                done = await agent.run(message.value, message_history=history)
                history, last = done.all_messages(), message.key
                said.append(done.output)
        return said

    assert (await crash_everywhere(chat, {"after None": Messages("tea?", "with milk?")})).value == [
        "message 1",
        "message 2",
    ]


async def test_a_specialist_that_is_a_workflow_of_its_own() -> None:
    """With Restate: another service may run it."""
    agent = Agent(
        calls(ToolCallPart("delegate", {"task": "tax"}, "a")),
        name="router",
        capabilities=[Durability()],
    )

    @agent.tool_plain(durable=False)
    async def delegate(task: str) -> str:
        run = current_run()
        assert run is not None
        return await run.child("specialist", f"specialist/{run.workflow}", task, returns=str)

    async def route(run: Run) -> str:
        return (await agent.run("tax?")).output

    assert (await crash_everywhere(route, {"specialist": "no tax"})).value == "no tax"


async def test_options_for_the_steps_of_several_tools() -> None:
    """With Temporal and Prefect: given with the agent, and not with each tool."""
    once = SetToolMetadata[object](tools=["pay"], durable=StepOptions(at_most_once=True))
    agent = Agent(
        calls(ToolCallPart("pay", {}, "a")), name="options", capabilities=[Durability(), once]
    )

    @agent.tool_plain
    async def pay() -> str:
        return "paid"

    async def options(run: Run) -> str:
        return (await agent.run("pay", run_id="options")).output

    assert "start:options/1/pay/a" in (await crash_everywhere(options)).keys
