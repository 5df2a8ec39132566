"""What runs at the same time, or inside another run, is kept apart; and how the answer of a model
may end.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import httpx2
import pytest
from agents import Agent, GuardrailFunctionOutput, InputGuardrail, Model, Usage, function_tool
from agents import ModelResponse as SDKResponse
from agents.testing import ScriptedModel, assistant_message, function_call
from openai import RateLimitError
from openai.types.responses import (
    Response,
    ResponseCompletedEvent,
    ResponseIncompleteEvent,
    ResponseOutputItemDoneEvent,
)
from pydantic_ai import Agent as PydanticAgent
from pydantic_ai import ModelHTTPError
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.test import TestModel

import durable_ai.pydantic_ai as pydantic_ai
from durable_ai.openai_agents import Durability, Runner
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, answer, start
from durable_flow.runtime.events import Event, Retried

pytestmark = pytest.mark.slow


class Streaming(Model):
    def __init__(self, kind: Any, type: str, output: list[Any]) -> None:
        self.kind, self.type, self.output = kind, type, output

    async def get_response(self, *args: Any, **rest: Any) -> Any:
        raise NotImplementedError

    async def stream_response(self, *args: Any, **rest: Any) -> AsyncIterator[Any]:
        item = assistant_message("half an answ")
        yield ResponseOutputItemDoneEvent(
            item=item, output_index=0, sequence_number=0, type="response.output_item.done"
        )
        settings: Any = {"parallel_tool_calls": True, "tool_choice": "auto", "tools": []}
        whole = Response(
            id="r", created_at=0, model="m", object="response", output=self.output, **settings
        )
        yield self.kind(response=whole, sequence_number=1, type=self.type)


@pytest.mark.parametrize(
    "model",
    [
        Streaming(
            ResponseIncompleteEvent, "response.incomplete", [assistant_message("half an answ")]
        ),
        Streaming(ResponseCompletedEvent, "response.completed", []),
    ],
)
async def test_an_answer_that_is_told_counts_however_its_stream_ends(model: Model) -> None:
    """At the limit of tokens, or with what was said only in the events before: another try would
    bring the same.
    """

    async def body(run: Run) -> str:
        done = await Runner.run(
            Agent("a", model=model), "hi", max_turns=2, run_config=Durability(tells=True)
        )
        return str(done.final_output)

    assert (await crash_everywhere(body)).value == "half an answ"


async def test_two_guardrails_of_one_name_keep_their_answers() -> None:
    """The SDK asks them at the same time."""

    def guardrail(word: str) -> InputGuardrail[Any]:
        async def check(context: Any, agent: Any, subject: Any) -> GuardrailFunctionOutput:
            return GuardrailFunctionOutput(word, False)

        return InputGuardrail(check)

    agent = Agent(
        "a", model=Streaming(ResponseCompletedEvent, "response.completed", [assistant_message("x")])
    )
    agent.input_guardrails = [guardrail("first"), guardrail("second")]

    async def body(run: Run) -> list[str]:
        done = await Runner.run(agent, "hi", run_config=Durability(tells=True))
        return sorted(one.output.output_info for one in done.input_guardrail_results)

    assert (await crash_everywhere(body)).value == ["first", "second"]


async def with_pydantic_ai(question: str) -> None:
    await PydanticAgent(TestModel(), name="a", capabilities=[pydantic_ai.Durability()]).run(
        question, run_id="same"
    )


async def with_openai(question: str) -> None:
    model = Streaming(ResponseCompletedEvent, "response.completed", [assistant_message("x")])
    await Runner.run(
        Agent("a", model=model), question, run_config=Durability(name="same", tells=True)
    )


@pytest.mark.parametrize("ask", [with_pydantic_ai, with_openai])
async def test_two_branches_cannot_give_their_runs_one_name(ask: Any) -> None:
    """The one that is first after a crash would get the other's answer."""

    async def body(run: Run) -> None:
        await asyncio.create_task(ask("first"))
        await asyncio.create_task(ask("second"))

    with pytest.raises(Misconfigured, match="two branches"):
        await crash_everywhere(body)


@pytest.mark.parametrize("kind", ["openai", "pydantic"])
async def test_a_worker_that_a_tool_has_started_names_steps_as_any_other(kind: str) -> None:
    """Or what it has done would be done again by the next worker."""
    asked: list[str] = []

    async def play(messages: Any, info: Any) -> ModelResponse:
        asked.append("model")
        return ModelResponse(parts=[TextPart("x")])

    class Actor(Model):
        async def get_response(self, *args: Any, **rest: Any) -> Any:
            asked.append("model")
            return SDKResponse(output=[assistant_message("x")], usage=Usage(), response_id=None)

        def stream_response(self, *args: Any, **rest: Any) -> Any:
            raise NotImplementedError

    async def inner(run: Run) -> None:
        if kind == "openai":
            await Runner.run(Agent("small", model=Actor()), "hi")
        else:
            await PydanticAgent(
                FunctionModel(play), name="small", capabilities=[pydantic_ai.Durability()]
            ).run("hi")
        await run.awaiting("go", bool)

    async with MemoryDurable() as durable:

        async def spawn() -> str:
            await start(durable, "inner/1")
            await Worker(durable).settle({"inner": inner})
            return "ok"

        async def outer(run: Run) -> None:
            if kind == "openai":
                model = ScriptedModel(
                    [[function_call("spawn", {}, call_id="s")], [assistant_message("done")]]
                )
                await Runner.run(Agent("big", model=model, tools=[function_tool(spawn)]), "go")
            else:
                await PydanticAgent(
                    TestModel(), name="big", tools=[spawn], capabilities=[pydantic_ai.Durability()]
                ).run("go")

        await start(durable, "outer/1")
        await Worker(durable).settle({"outer": outer})
        await answer(durable, "inner/1", "go", True)
        await Worker(durable).settle({"inner": inner})
    assert asked == ["model"]


@pytest.mark.parametrize("kind", ["openai", "pydantic"])
async def test_a_busy_model_is_not_asked_before_the_time_that_it_names(kind: str) -> None:
    """Its answer says so, and the worker waits that long."""

    class Busy(Model):
        async def get_response(self, *args: Any, **rest: Any) -> Any:
            answer = httpx2.Response(
                429, headers={"retry-after": "20"}, request=httpx2.Request("POST", "http://model")
            )
            raise RateLimitError("busy", response=answer, body=None)

        def stream_response(self, *args: Any, **rest: Any) -> Any:
            raise NotImplementedError

    async def busy(messages: Any, info: Any) -> ModelResponse:
        raise ModelHTTPError(429, "busy", headers={"retry-after": "20"})

    async def body(run: Run) -> None:
        if kind == "openai":
            await Runner.run(Agent("a", model=Busy()), "hi")
        else:
            await PydanticAgent(
                FunctionModel(busy), name="a", capabilities=[pydantic_ai.Durability()]
            ).run("hi")

    events: list[Event] = []
    async with MemoryDurable() as durable:
        await start(durable, "busy/1")
        await Worker(durable, observer=events.append).settle({"busy": body})
    (retried,) = [event for event in events if isinstance(event, Retried)]
    assert retried.again_in >= timedelta(seconds=20)
