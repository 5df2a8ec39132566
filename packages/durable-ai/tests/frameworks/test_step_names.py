"""The names in `Durability(steps=)` of the OpenAI Agents SDK."""

import dataclasses

import pytest
from agents import Agent, function_tool, handoff
from agents.testing import ScriptedModel, assistant_message, function_call

from durable_ai.openai_agents import Durability, Runner, StepOptions
from durable_conformance.memory import MemoryDurable
from durable_core import Worker, start, status

ONCE = StepOptions(at_most_once=True)


@function_tool
def pay() -> str:
    return "paid"


@function_tool
def look_up() -> str:
    return "found"


class WithLaterTools(Agent):
    async def get_all_tools(self, run_context):
        return [*await super().get_all_tools(run_context), pay]


def agent_of(*calls, kind=Agent, name="desk", **options):
    turns = [[call] for call in (*calls, assistant_message("done"))]
    return kind(name, model=ScriptedModel(turns), **options)


async def reply_of(agent, steps):
    return (await Runner.run(agent, "Pay.", run_config=Durability(steps=steps))).final_output


@pytest.mark.parametrize("is_streamed", [False, True])
@pytest.mark.parametrize("steps", [{"pai": ONCE}, {"clerk": ONCE}, ONCE])
async def test_an_unknown_name_is_refused_before_the_model_is_asked(steps, is_streamed):
    clerk = Agent("clerk", tools=[look_up])
    agent = agent_of(tools=[pay, clerk.as_tool("clerk", "Looks up.")], handoffs=[clerk])
    clerk.handoffs.append(handoff(agent))

    async def body(_run):
        if not is_streamed:
            return await reply_of(agent, steps)
        result = Runner.run_streamed(agent, "Pay.", run_config=Durability(steps=steps))
        return len([event async for event in result.stream_events()])

    async with MemoryDurable() as store:
        await start(store, "job/1")
        await Worker(store).settle({"job": body})
        reason = (await status(store, "job/1")).reason
    assert f"`steps=` names {next(iter(steps))!r}" in reason
    assert "one of 'look_up', 'pay'" in reason
    assert not agent.model.calls


@pytest.mark.parametrize(
    "options",
    [
        lambda _: {"tools": [dataclasses.replace(pay, is_enabled=False), look_up]},
        lambda clerk: {"tools": [look_up], "handoffs": [clerk]},
        lambda clerk: {"tools": [look_up], "handoffs": [handoff(clerk)]},
        lambda clerk: {"tools": [look_up], "handoffs": [dataclasses.replace(handoff(clerk))]},
        lambda clerk: {"tools": [look_up, clerk.as_tool("clerk", "Pays.")]},
        lambda _: {"tools": [look_up], "kind": WithLaterTools},
        lambda _: {},
    ],
    ids=["disabled", "agent", "handoff", "by hand", "as tool", "later", "no tools"],
)
async def test_twin_a_tool_may_be_elsewhere(passes, options):
    agent = agent_of(**options(Agent("clerk", tools=[pay])))
    assert await passes(lambda: reply_of(agent, {"pay": ONCE})) == ["done", "done"]


async def test_twin_an_agent_that_is_a_tool_inherits_names_that_it_lacks(passes):
    clerk = agent_of(name="clerk", tools=[look_up])
    call = function_call("clerk", {"input": "Look."}, call_id="inner")
    agent = agent_of(call, tools=[pay, clerk.as_tool("clerk", "Looks up.")])
    assert await passes(lambda: reply_of(agent, {"pay": ONCE})) == ["done", "done"]
    assert len(clerk.model.calls) == 1


async def test_a_replay_is_not_refused(passes):
    agent, steps = agent_of(tools=[pay]), iter([{}, {"pai": ONCE}])
    assert await passes(lambda: reply_of(agent, next(steps))) == ["done", "done"]


async def test_options_without_a_tool_are_logged_if_the_tools_come_later(passes, caplog):
    agent = agent_of(kind=WithLaterTools)
    await passes(lambda: reply_of(agent, ONCE))
    assert "`steps` has True for the tool 'at_most_once', which has no effect" in caplog.text
