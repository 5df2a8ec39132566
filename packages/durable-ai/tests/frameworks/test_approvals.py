"""The history decides on a tool call before the policy does, in Pydantic AI and the OpenAI SDK."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import cycle

import agents
import pydantic_ai
import pytest
from agents.testing import ScriptedModel, assistant_message, function_call
from pydantic_ai import (
    ApprovalRequired,
    DeferredToolRequests,
    DeferredToolResults,
    ExternalToolset,
    FunctionToolset,
    RunContext,
    ToolDefinition,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls, Hooks
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart, ToolReturnPart
from pydantic_ai.models.function import FunctionModel

from durable_ai import openai_agents
from durable_ai.openai_agents import Runner
from durable_ai.pydantic_ai import Durability, questions
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Run, Worker, answer, result, start, status
from durable_flow.runtime.run.current import current_run

pytestmark = pytest.mark.slow

DESK = "desk/1"


@dataclass
class Desk:
    """An agent that pays the amounts of each turn. Each pass builds it anew, as after a deploy."""

    agent: Callable
    turns: list[list[int]]
    is_large: Callable[[int], bool]
    paid: list[int] = field(default_factory=list)
    asked: list[int] = field(default_factory=list)
    store: MemoryDurable = field(default_factory=MemoryDurable)

    def pay(self, amount: int) -> str:
        self.paid.append(amount)
        return f"paid {amount}"

    def respond(self, messages, _) -> ModelResponse:
        turn = sum(isinstance(one, ModelResponse) for one in messages)
        if turn < len(self.turns):
            calls = [ToolCallPart("pay", {"amount": one}, f"c{one}") for one in self.turns[turn]]
            return ModelResponse(calls)
        parts = [part for one in messages for part in one.parts]
        heard = [str(part.content) for part in parts if isinstance(part, ToolReturnPart)]
        return ModelResponse([TextPart(json.dumps(heard))])

    async def work(self) -> list[tuple[str, int]]:
        """Makes a pass, and returns the key and the amount of each open question."""

        async def desk(run: Run) -> list[str]:
            return sorted(one for one in json.loads(await self.agent(self)) if "paid" in one)

        await start(self.store, DESK)
        await Worker(self.store, cache=None).settle({"desk": desk})
        found = await status(self.store, DESK)
        assert not found.reason, found.reason
        own = [(one.key, int(one.key[3:])) for one in found.waiting if one.key.startswith("ok ")]
        return own + [
            (one.key, one.arguments["amount"]) for one in await questions(self.store, DESK)
        ]

    async def finish(self, approved: set[int]) -> list[str]:
        """Answers all questions, and returns the payments of which the model has heard."""
        while pending := await self.work():
            for key, amount in pending:
                self.asked.append(amount)
                await answer(self.store, DESK, key, amount in approved)
        return (await result(self.store, DESK)).value


async def own_question(amount: int) -> bool:
    return await current_run().awaiting(f"ok {amount}", bool)


# Pydantic AI


def tools_of(desk, name="pay", **options) -> FunctionToolset:
    async def pay(amount: int) -> str:
        return desk.pay(amount)

    tools = FunctionToolset(id="money")
    tools.add_function(pay, name=name, **options)
    return tools


def with_policy(desk, tools):
    return tools.approval_required(lambda ctx, tool, given: desk.is_large(given["amount"]))


async def run_pydantic(desk, tools, *capabilities) -> str:
    agent = pydantic_ai.Agent(
        FunctionModel(desk.respond),
        name="clerk",
        toolsets=[tools],
        capabilities=[*capabilities, Durability()],
    )
    return (await agent.run("Pay.")).output


async def toolset(desk):
    return await run_pydantic(desk, with_policy(desk, tools_of(desk)))


async def renamed_tool(desk):
    tools = tools_of(desk, "transfer").renamed({"pay": "transfer"})
    return await run_pydantic(desk, with_policy(desk, tools))


async def declared(desk):
    return await run_pydantic(desk, tools_of(desk, requires_approval=desk.is_large(500)))


async def hook(desk):
    async def check(ctx, *, call, tool_def, args):
        if desk.is_large(args["amount"]) and not ctx.tool_call_approved:
            raise ApprovalRequired
        return args

    return await run_pydantic(desk, tools_of(desk), Hooks(before_tool_execute=check))


async def tool_that_asks(desk):
    async def pay(ctx: RunContext, amount: int) -> str:
        if desk.is_large(amount) and not ctx.tool_call_approved:
            raise ApprovalRequired
        return desk.pay(amount)

    return await run_pydantic(desk, FunctionToolset([pay], id="money"))


async def handler_as_policy(desk):
    def approve_small(ctx, requests):
        small = [one for one in requests.approvals if not desk.is_large(one.args["amount"])]
        return DeferredToolResults(approvals={one.tool_call_id: True for one in small})

    tools = tools_of(desk, requires_approval=True)
    return await run_pydantic(desk, tools, HandleDeferredToolCalls(approve_small))


async def own_answers(requests) -> DeferredToolResults:
    approvals = {
        one.tool_call_id: await own_question(one.args["amount"]) for one in requests.approvals
    }
    return DeferredToolResults(approvals=approvals)


async def handler_that_waits(desk):
    async def ask(ctx, requests):
        return await own_answers(requests)

    return await run_pydantic(desk, with_policy(desk, tools_of(desk)), HandleDeferredToolCalls(ask))


async def deferred_output(desk):
    agent = pydantic_ai.Agent(
        FunctionModel(desk.respond),
        name="clerk",
        toolsets=[with_policy(desk, tools_of(desk))],
        output_type=[str, DeferredToolRequests],
        capabilities=[Durability(waits=False)],
    )
    ended = await agent.run("Pay.")
    while isinstance(ended.output, DeferredToolRequests):
        results = await own_answers(ended.output)
        ended = await agent.run(message_history=ended.all_messages(), deferred_tool_results=results)
    return ended.output


# The OpenAI Agents SDK


class Payer(agents.Model):
    def __init__(self, desk) -> None:
        self._turns = desk.turns

    def _next(self, input) -> ScriptedModel:
        heard = [one["output"] for one in input if one.get("type") == "function_call_output"]
        made = {one.get("call_id") for one in input}
        turn = next((turn for turn in self._turns if f"c{turn[0]}" not in made), [])
        calls = [function_call("pay", {"amount": one}, call_id=f"c{one}") for one in turn]
        return ScriptedModel([calls or [assistant_message(json.dumps(heard))]])

    async def get_response(self, **request):
        return await self._next(request["input"]).get_response(**request)

    def stream_response(self, **request):
        return self._next(request["input"]).stream_response(**request)


def clerk_of(desk, needs_approval=None) -> agents.Agent:
    async def is_large(context, arguments, call_id) -> bool:
        return desk.is_large(arguments["amount"])

    @agents.function_tool(needs_approval=is_large if needs_approval is None else needs_approval)
    async def pay(amount: int) -> str:
        return desk.pay(amount)

    return agents.Agent("clerk", model=Payer(desk), tools=[pay])


async def openai_policy(desk):
    return (await Runner.run(clerk_of(desk), "Pay.")).final_output


async def openai_declared(desk):
    return (await Runner.run(clerk_of(desk, desk.is_large(500)), "Pay.")).final_output


async def answered_by_application(begin) -> str:
    ended = await begin("Pay.")
    while ended.interruptions:
        state = ended.to_state()
        for item in ended.interruptions:
            is_approved = await own_question(json.loads(item.arguments)["amount"])
            (state.approve if is_approved else state.reject)(item)
        ended = await begin(state)
    return ended.final_output


async def openai_interruptions(desk):
    clerk, config = clerk_of(desk), openai_agents.Durability(waits=False)
    return await answered_by_application(lambda given: Runner.run(clerk, given, run_config=config))


async def openai_streamed(desk, needs_approval=None):
    clerk = clerk_of(desk, needs_approval)

    async def begin(given):
        streamed = Runner.run_streamed(clerk, given)
        async for _ in streamed.stream_events():
            pass
        return streamed

    return await answered_by_application(begin)


async def openai_streamed_declared(desk):
    return await openai_streamed(desk, desk.is_large(500))


POLICIES = [
    toolset,
    handler_as_policy,
    openai_policy,
    openai_streamed,
    renamed_tool,
    hook,
    tool_that_asks,
    handler_that_waits,
    deferred_output,
    openai_interruptions,
]
ALONE, PARALLEL = [[80], [50]], [[40, 41], [50, 0]]  # the amounts of two turns


@pytest.mark.parametrize(
    ("agent", "is_approved"),
    list(
        zip(
            [*POLICIES, declared, openai_declared, openai_streamed_declared],
            cycle([False, False, True]),
        )
    ),
)
async def test_a_call_obeys_its_answer_after_the_approval_is_removed(agent, is_approved) -> None:
    desk = Desk(agent, [[500], [600]], lambda amount: True)
    (question,) = await desk.work()
    desk.is_large = lambda amount: False
    await desk.store.scheduler.make_due(DESK)
    assert (await desk.work(), desk.paid) == ([question], [])

    heard = await desk.finish({500} if is_approved else set())

    assert desk.paid == ([500, 600] if is_approved else [600])
    assert heard == [f"paid {amount}" for amount in desk.paid]


@pytest.mark.parametrize(
    ("agent", "turns"), list(zip(POLICIES, cycle([PARALLEL, ALONE, PARALLEL])))
)
async def test_a_call_that_has_run_gets_no_question(agent, turns, caplog) -> None:
    desk = Desk(agent, turns, lambda amount: amount > 0 and sum(desk.paid) + amount > 100)

    heard = await desk.finish({50})

    amounts = sorted(amount for turn in turns for amount in turn)
    assert (desk.asked, sorted(desk.paid)) == ([50], amounts)
    assert heard == [f"paid {amount}" for amount in amounts]
    assert not caplog.records


@pytest.mark.parametrize("agent", [declared, openai_declared])
async def test_an_approval_that_a_deploy_adds_is_only_for_later_calls(agent) -> None:
    async def twice(desk):
        await agent(desk)
        await own_question(1)
        return await agent(desk)

    desk = Desk(twice, [[80, 90]], lambda amount: False)
    await desk.work()
    desk.is_large = lambda amount: True

    assert await desk.finish({90}) == ["paid 90"]
    assert (sorted(desk.asked), sorted(desk.paid)) == ([1, 80, 90], [80, 90, 90])


@pytest.mark.parametrize("agent", [toolset, openai_policy, hook, openai_interruptions])
async def test_a_policy_that_counts_still_sees_the_calls_of_the_past(agent) -> None:
    """A twin: it rightly asks about the later calls."""

    async def counting(desk):
        seen = set()
        desk.is_large = lambda amount: seen.add(amount) or sum(seen) > 100
        return await agent(desk)

    desk = Desk(counting, [[80], [50], [10]], None)

    assert await desk.finish({10}) == ["paid 10", "paid 80"]
    assert desk.asked == [50, 10]


async def test_a_handler_is_held_to_its_decisions() -> None:
    async def agent(desk):
        def decide(ctx, requests):
            approvals = {
                one.tool_call_id: not desk.is_large(one.args["amount"])
                for one in requests.approvals
            }
            return DeferredToolResults(approvals=approvals)

        tools = tools_of(desk, requires_approval=True)
        heard = await run_pydantic(desk, tools, HandleDeferredToolCalls(decide))
        await own_question(1)
        return heard

    desk = Desk(agent, [[5, 500]], lambda amount: amount > 100)
    await desk.work()
    desk.is_large = lambda amount: amount < 100

    assert (await desk.finish(set()), desk.paid) == (["paid 5"], [5])


async def test_a_tool_that_is_no_step_obeys_its_answer() -> None:
    async def agent(desk):
        return await run_pydantic(desk, with_policy(desk, tools_of(desk, durable=False)))

    desk = Desk(agent, [[500]], lambda amount: True)
    ((key, _),) = await desk.work()
    desk.is_large = lambda amount: False
    await answer(desk.store, DESK, key, False)

    assert (await desk.finish(set()), desk.paid) == ([], [])


async def test_a_call_that_ran_elsewhere_does_not_run_here_after_a_deploy() -> None:
    external = ExternalToolset([ToolDefinition(name="pay")], id="elsewhere")
    desk = Desk(lambda desk: run_pydantic(desk, external), [[500]], None)
    ((key, _),) = await desk.work()
    desk.agent = lambda desk: run_pydantic(desk, tools_of(desk))
    await answer(desk.store, DESK, key, "paid elsewhere")

    assert (await desk.finish(set()), desk.paid) == (["paid elsewhere"], [])
