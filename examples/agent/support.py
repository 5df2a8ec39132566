"""The agent, its three tools, and the workflow that runs it."""

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path

from pydantic_ai import Agent, RunContext
from pydantic_ai.messages import ModelMessage
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel

from durable_ai.pydantic_ai import Durability, idempotency_key
from durable_flow import Retry, Run, workflow
from examples.agent.bank import Bank

bank = Bank(Path(os.environ.get("BANK", "bank.db")))


async def actor(
    messages: list[ModelMessage], info: AgentInfo
) -> AsyncIterator[str | DeltaToolCalls]:
    """A scripted model: it looks up the order, requests a refund, and reports the result."""
    match len(messages):
        case 1:
            yield "Let me see. "
            yield {
                1: DeltaToolCall("find_order", '{"customer": "ada"}', tool_call_id="find"),
                2: DeltaToolCall("track", '{"order": 7}', tool_call_id="track"),
            }
        case 3:
            yield {1: DeltaToolCall("refund", '{"order": 7, "cents": 450}', tool_call_id="pay")}
        case _:
            refused = "paid back" not in str(messages[-1])
            for word in (
                "I may not refund that, sorry."
                if refused
                else "Your tea was lost. You have 4.50 back."
            ).split():
                await asyncio.sleep(0.1)
                yield f"{word} "


agent = Agent(
    # MODEL=openai:gpt-6.1-sol, with its API key, selects a real model
    os.environ.get("MODEL") or FunctionModel(stream_function=actor),
    name="support",
    deps_type=Bank,
    instructions="You help the customers of a tea shop. The customer is ada.",
    capabilities=[Durability(tells=True)],
)


@agent.tool_plain
async def find_order(customer: str) -> str:
    """Find the last order of a customer."""
    return f"{customer}'s last order is number 7: a pot of tea, 4.50"


@agent.tool_plain
async def track(order: int) -> str:
    """Return the delivery status of an order."""
    return f"order {order} was lost on the way"


@agent.tool(requires_approval=True)
async def refund(ctx: RunContext[Bank], order: int, cents: int) -> str:
    """Refund an order."""
    # A crash can make this tool run again, so the bank deduplicates by key.
    ctx.deps.refund(idempotency_key(ctx), order, cents)
    return f"{cents} cents are paid back"


@workflow(retry=Retry())
async def support(run: Run, question: str) -> str:
    """Answer one customer question."""
    return (await agent.run(question, deps=bank)).output
