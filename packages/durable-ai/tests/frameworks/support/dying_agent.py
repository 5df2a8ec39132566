"""A worker whose agent writes down what it does.

Asked to die, it is killed when money was paid and nobody has recorded that.

python dying_agent.py STORE LEDGER [die]
"""

import asyncio
import os
import signal
import sys
from pathlib import Path
from typing import Any

from agents import Agent, function_tool, set_trace_processors
from agents.testing import ModelCall, ModelStep, ScriptedModel, assistant_message, function_call

import durable_sqlite
from durable_ai.openai_agents import Runner
from durable_flow.runtime import Run, Worker


async def main(url: str, ledger: str, die: str = "") -> None:
    set_trace_processors([])

    def note(what: str) -> None:
        with Path(ledger).open("a") as file:
            file.write(f"{what}\n")

    def answer(call: ModelCall) -> list[Any]:
        note("model")
        if any(item.get("type") == "function_call_output" for item in call.input):
            return [assistant_message("You have your money back.")]
        return [function_call("look_up", {}, call_id="a"), function_call("pay", {}, call_id="b")]

    @function_tool
    async def look_up() -> str:
        note("look_up")
        return "order 7"

    @function_tool
    async def pay() -> str:
        note("pay")
        if die:
            async with durable_sqlite.open(url) as other:  # once its sibling is recorded
                keys = {}
                while not any("look_up" in key for key in keys):
                    await asyncio.sleep(0.01)
                    keys = await other.checkpointer.load("support/1")
            os.kill(os.getpid(), signal.SIGKILL)
        return "paid"

    agent = Agent(
        "support", model=ScriptedModel([ModelStep.respond(answer)] * 2), tools=[look_up, pay]
    )

    async def support(run: Run) -> str:
        return str((await Runner.run(agent, "My tea was lost.")).final_output)

    async with durable_sqlite.open(url) as durable:  # it frees the claims of a dead process
        await Worker(durable).settle({"support": support})


asyncio.run(main(*sys.argv[1:]))
