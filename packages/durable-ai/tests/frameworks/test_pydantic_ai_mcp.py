"""The tools of an MCP server."""

import sys
from pathlib import Path

import pytest
from pydantic_ai import Agent
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import AgentInfo, FunctionModel

from durable_ai.pydantic_ai import Durability
from durable_conformance.testing import crash_everywhere
from durable_flow.runtime import Run

pytestmark = pytest.mark.slow

SERVER = Path(__file__).parent / "support" / "price_server.py"


async def answer(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
    """Ask for two prices at once, and repeat them."""
    if len(messages) == 1:
        calls = [
            ToolCallPart("price", {"what": what}, tool_call_id=what) for what in ("tea", "cake")
        ]
        return ModelResponse(parts=calls)
    return ModelResponse(
        parts=[
            TextPart(", ".join(str(getattr(part, "content", "")) for part in messages[-1].parts))
        ]
    )


@pytest.mark.slow
async def test_the_tools_of_an_mcp_server_are_steps() -> None:
    """A real server, in a process of its own. What it offers is recorded, too."""
    from fastmcp.client.transports import StdioTransport
    from pydantic_ai.mcp import MCPToolset

    toolset = MCPToolset[object](
        StdioTransport(sys.executable, [str(SERVER)]), id="shop", init_timeout=60
    )
    agent = Agent(
        FunctionModel(answer), name="buyer", toolsets=[toolset], capabilities=[Durability()]
    )

    async def body(run: Run) -> str:
        return (await agent.run("go")).output

    survived = await crash_everywhere(body)

    assert survived.value == "tea is 4.50, cake is 4.50"
    steps = {key.partition("/")[2] for key in survived.keys}
    assert steps >= {"1/tools of shop", "1/model", "1/price/tea", "1/price/cake", "2/model"}
