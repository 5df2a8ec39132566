"""A chat with a Pydantic AI agent, whose model calls two tools in parallel for each message."""

from pydantic_ai import Agent
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolCallPart, ToolReturnPart
from pydantic_ai.models.function import AgentInfo, FunctionModel

from conformance.benchmarks.fleet.chats import converse
from durable_ai.pydantic_ai import Durability
from durable_flow.runtime import Run


async def respond(messages: list[ModelMessage], _: AgentInfo) -> ModelResponse:
    if isinstance(messages[-1].parts[-1], ToolReturnPart):
        return ModelResponse([TextPart("Your order is paid, and on its way. " * 10)])
    return ModelResponse([ToolCallPart(tool, {"order": 1}) for tool in ("shipment", "payment")])


async def shipment(order: int) -> str:
    return f"order {order} is on its way"


async def payment(order: int) -> str:
    return f"order {order} is paid"


agent = Agent(
    FunctionModel(respond), name="support", tools=[shipment, payment], capabilities=[Durability()]
)


async def agent_chat(run: Run) -> None:
    history: list[ModelMessage] = []

    async def answer(number: int) -> None:
        answered = await agent.run(f"question {number}", message_history=history)
        history.extend(answered.new_messages())

    await converse(run, answer)
