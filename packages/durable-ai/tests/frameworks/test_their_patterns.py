"""What the OpenAI Agents SDK, Temporal's examples for it and LangGraph's documentation show, done
here and crashed everywhere.
"""

# What LangGraph exports is typed in part.
# pyright: reportMissingTypeStubs=false, reportUnknownMemberType=false, reportUnknownVariableType=false

import asyncio
from typing import Any, TypedDict, cast

import pytest
from agents import Agent, HandoffInputData, RunContextWrapper, function_tool, handoff
from agents.testing import ScriptedModel, assistant_message, function_call
from langchain_core.messages import AIMessage, ToolMessage
from langchain_core.tools import tool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.types import interrupt
from pydantic import BaseModel

from durable_ai.langgraph import run_graph
from durable_ai.openai_agents import Durability, Runner
from durable_conformance.testing import crash_everywhere
from durable_flow.runtime import Run

pytestmark = pytest.mark.slow


class Verdict(BaseModel):
    is_good: bool
    why: str


def says(*texts: str) -> ScriptedModel:
    """A model that says these, one after the other."""
    return ScriptedModel([[assistant_message(text)] for text in texts])


async def test_an_agent_writes_until_another_one_is_content() -> None:
    """A loop whose length the judge decides, with an answer that has a type."""
    verdicts = [Verdict(is_good=False, why="too short"), Verdict(is_good=True, why="")]
    writer = Agent("writer", model=says("tea", "tea with milk"))
    judge = Agent(
        "judge", model=says(*(one.model_dump_json() for one in verdicts)), output_type=Verdict
    )

    async def write(run: Run) -> str:
        items: Any = "an outline, please"
        while True:
            written = await Runner.run(writer, items)
            verdict = cast(
                "Verdict", (await Runner.run(judge, written.to_input_list())).final_output
            )
            if verdict.is_good:
                return str(written.final_output)
            items = [*written.to_input_list(), {"role": "user", "content": verdict.why}]

    assert (await crash_everywhere(write)).value == "tea with milk"


async def test_the_best_of_several_answers_to_one_question() -> None:
    """One agent is asked the same three times at once, so that each run needs a name."""
    translator = Agent("translator", model=says("tee", "thé", "chai"))
    picker = Agent("picker", model=says("thé"))

    async def translate(run: Run) -> str:
        async with asyncio.TaskGroup() as group:
            tries = [
                group.create_task(
                    Runner.run(translator, "tea", run_config=Durability(name=f"try {number}"))
                )
                for number in range(3)
            ]
        said = [str(one.result().final_output) for one in tries]
        return str((await Runner.run(picker, "\n".join(said))).final_output)

    assert (await crash_everywhere(translate)).value == "thé"


async def test_the_result_of_a_tool_is_that_of_the_agent() -> None:
    """The model has to call it, and is not asked again."""

    @function_tool
    async def weather(city: str) -> str:
        return f"rain in {city}"

    model = ScriptedModel([[function_call("weather", {"city": "Oslo"}, call_id="a")]])
    agent = Agent("weather", model=model, tools=[weather], tool_use_behavior="stop_on_first_tool")

    async def ask(run: Run) -> str:
        return str((await Runner.run(agent, "Do I need a coat?")).final_output)

    assert (await crash_everywhere(ask)).value == "rain in Oslo"


async def test_who_takes_over_is_told_a_part_and_has_instructions_of_the_moment() -> None:
    """A filter on a hand-off, and instructions that are a function."""

    def instructions(context: RunContextWrapper[str], agent: Agent[str]) -> str:
        return f"Speak {context.context}."

    def last(data: HandoffInputData) -> HandoffInputData:
        return data.clone(
            input_history=data.input_history[-1:]
            if isinstance(data.input_history, tuple)
            else "hei"
        )

    second = Agent[str]("second", model=says("hei"), instructions=instructions)
    model = ScriptedModel([[function_call("transfer_to_second", {}, call_id="a")]])
    first = Agent[str]("first", model=model, handoffs=[handoff(second, input_filter=last)])

    async def talk(run: Run) -> str:
        done = await Runner.run(first, "hello", context="Norwegian")
        return f"{done.last_agent.name}: {done.final_output}"

    assert (await crash_everywhere(talk)).value == "second: hei"


# LangGraph


async def test_a_tool_of_a_graph_asks_before_it_acts() -> None:
    """`interrupt` in a tool, which LangGraph's own node calls; the person may also change what is
    sent.
    """

    @tool
    def send(text: str) -> str:
        """Sends a letter."""
        decided = interrupt({"send": text})
        return f"sent: {decided['text']}" if decided["action"] == "send" else "not sent"

    def model(state: MessagesState) -> dict[str, Any]:
        last = state["messages"][-1]
        if isinstance(last, ToolMessage):
            return {"messages": [AIMessage(last.content)]}
        return {
            "messages": [
                AIMessage("", tool_calls=[{"name": "send", "args": {"text": "hi"}, "id": "a"}])
            ]
        }

    builder = StateGraph(MessagesState).add_node(model).add_node("tools", ToolNode([send]))
    builder.add_edge(START, "model").add_conditional_edges("model", tools_condition).add_edge(
        "tools", "model"
    )
    graph = builder.compile(name="letters")

    async def letters(run: Run) -> str:
        return str(
            (await run_graph(graph, {"messages": [("user", "write to Ada")]}))["messages"][
                -1
            ].content
        )

    answers = {"letters/2/tools/answer": {"action": "send", "text": "Dear Ada"}}
    assert (await crash_everywhere(letters, answers)).value == "sent: Dear Ada"


class Form(TypedDict, total=False):
    age: int
    said: str


async def test_a_node_asks_until_the_answer_will_do() -> None:
    """What it was told before stays, and it asks the next question."""

    def ask(state: Form) -> Form:
        question = "How old are you?"
        while not isinstance(age := interrupt(question), int) or age < 0:
            question = f"{age!r} is no age. How old are you?"
        return {"age": age}

    graph = StateGraph(Form).add_node(ask).add_edge(START, "ask").compile(name="form")

    async def form(run: Run) -> int:
        return int((await run_graph(graph, {}))["age"])

    answers = {"form/1/ask/answer": "old", "form/1/ask.2/answer": -1, "form/1/ask.3/answer": 30}
    assert (await crash_everywhere(form, answers)).value == 30
