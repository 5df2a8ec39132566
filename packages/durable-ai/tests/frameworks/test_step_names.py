"""The names in `Durability(steps=)` of the OpenAI Agents SDK."""

import dataclasses

import pytest
from agents import Agent, function_tool, handoff
from agents.testing import ScriptedModel, assistant_message, function_call

from durable_ai.openai_agents import Durability, Runner, StepOptions
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, signal, start, status

pytestmark = pytest.mark.slow

ONCE = StepOptions(at_most_once=True)


def paying():
    """Returns a tool that is no variable of a module, and so is known only through its agent."""

    @function_tool
    def pay_out() -> str:
        return "paid"

    return pay_out


@function_tool
def look_up() -> str:
    return "found"


class WithLaterTools(Agent):
    async def get_all_tools(self, run_context):
        return [*await super().get_all_tools(run_context), paying()]


def agent_of(*calls, kind=Agent, name="desk", **options):
    turns = [[call] for call in (*calls, assistant_message("done"))]
    return kind(name, model=ScriptedModel(turns), **options)


async def reply_of(agent, steps):
    return (await Runner.run(agent, "Pay.", run_config=Durability(steps=steps))).final_output


@pytest.mark.parametrize("is_streamed", [False, True])
@pytest.mark.parametrize("steps", [{"pai": ONCE}, {"the_clerk": ONCE}, ONCE])
async def test_an_unknown_name_is_refused_before_the_model_is_asked(steps, is_streamed):
    clerk = Agent("clerk", tools=[look_up])
    agent = agent_of(tools=[paying(), clerk.as_tool("the_clerk", "Looks up.")], handoffs=[clerk])
    clerk.handoffs.append(handoff(agent))

    async def body(_run):
        if not is_streamed:
            return await reply_of(agent, steps)
        streamed = Runner.run_streamed(agent, "Pay.", run_config=Durability(steps=steps))
        return len([event async for event in streamed.stream_events()])

    async with MemoryDurable() as store:
        await start(store, "job/1")
        await Worker(store).settle({"job": body})
        reason = (await status(store, "job/1")).reason
    assert f"`steps=` names {next(iter(steps))!r}" in reason
    assert "one of 'look_up', 'pay_out'" in reason
    assert not agent.model.calls


@pytest.mark.parametrize(
    "options",
    [
        lambda _: {"tools": [dataclasses.replace(paying(), is_enabled=False), look_up]},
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
    agent = agent_of(**options(Agent("clerk", tools=[paying()])))
    assert await passes(lambda: reply_of(agent, {"pay_out": ONCE})) == ["done", "done"]


async def test_twin_an_agent_that_is_a_tool_inherits_names_that_it_lacks(passes):
    clerk = agent_of(name="clerk", tools=[look_up])
    call = function_call("clerk", {"input": "Look."}, call_id="inner")
    agent = agent_of(call, tools=[paying(), clerk.as_tool("clerk", "Looks up.")])
    assert await passes(lambda: reply_of(agent, {"pay_out": ONCE})) == ["done", "done"]
    assert len(clerk.model.calls) == 1


async def test_twin_a_chat_goes_on_with_the_last_agent(passes):
    clerk = Agent("clerk", tools=[look_up], model=ScriptedModel([[assistant_message("done")]] * 2))
    handing_off = function_call("transfer_to_clerk", {}, call_id="over")
    desk = agent_of(handing_off, tools=[paying()], handoffs=[clerk])
    config = Durability(steps={"pay_out": ONCE})

    async def chat(run):
        first = await Runner.run(desk, "Pay.", run_config=config)
        question = await run.awaiting("question", str)  # so the first run is only replayed
        return (await Runner.run(first.last_agent, question, run_config=config)).final_output

    async with MemoryDurable() as store:
        await start(store, "chat/1")
        await Worker(store).settle({"chat": chat})
        await signal(store, "chat/1", "question", "And now?")
        await Worker(store).settle({"chat": chat})
        assert await result(store, "chat/1") == Finished("done")


async def test_twin_a_new_workflow_begins_with_an_agent_that_lacks_a_tool_of_a_module(passes):
    agent = agent_of(tools=[paying()])
    assert await passes(lambda: reply_of(agent, {"look_up": ONCE})) == ["done", "done"]


async def test_a_replay_is_not_refused(passes):
    agent, steps = agent_of(tools=[paying()]), iter([{}, {"pai": ONCE}])
    assert await passes(lambda: reply_of(agent, next(steps))) == ["done", "done"]


async def test_options_without_a_tool_are_logged_if_the_tools_come_later(passes, caplog):
    agent = agent_of(kind=WithLaterTools)
    await passes(lambda: reply_of(agent, ONCE))
    assert "`steps` has True for the tool 'at_most_once', which has no effect" in caplog.text
