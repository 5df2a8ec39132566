"""What a provider's errors and broken answers do to a workflow, with each framework."""

import json
import time
from datetime import timedelta
from email.utils import formatdate

import agents
import httpx
import openai
import pydantic_ai
import pytest
from agents.testing import ScriptedModel, assistant_message, function_call
from langgraph.graph import START, StateGraph
from pydantic import BaseModel
from pydantic_ai.messages import ModelResponse, ToolCallPart
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from durable_ai import openai_agents
from durable_ai.langgraph import run_graph
from durable_ai.pydantic_ai import Durability
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, Retry
from durable_flow.runtime import Run, Worker, answer, result, revive, start, status

pytestmark = pytest.mark.slow

LONG = timedelta(minutes=1)
SOON = timedelta(milliseconds=1)


def graph_of(node):
    return StateGraph(dict).add_node("ask", node).add_edge(START, "ask").compile(name="a")


def chat_model(client):
    return OpenAIChatModel("mock", provider=OpenAIProvider(openai_client=client))


async def with_openai(client, **options):
    agent = agents.Agent("a", model=agents.OpenAIChatCompletionsModel("mock", client))
    return (
        await agents.Runner.run(agent, "hi", run_config=openai_agents.Durability(**options))
    ).final_output


async def with_pydantic(client, **options):
    return (
        await pydantic_ai.Agent(
            chat_model(client), name="a", capabilities=[Durability(**options)]
        ).run("hi")
    ).output


async def with_langgraph(client):
    async def ask(state: dict) -> None:
        await client.chat.completions.create(model="mock", messages=[])

    await run_graph(graph_of(ask), {})


async def after_one_pass(function):
    """Returns the state of the workflow, and in how many seconds it is due."""

    async def body(run: Run) -> None:
        await function()

    async with MemoryDurable() as store:
        await start(store, "job/1")
        await Worker(store, retry=Retry(first=timedelta(seconds=30))).settle({"job": body})
        found = await status(store, "job/1")
        return found.state, found.due and (found.due - await store.scheduler.now()).total_seconds()


each_framework = pytest.mark.parametrize("ask", [with_openai, with_pydantic, with_langgraph])


@each_framework
async def test_4xx_is_final_except_408_409_and_429(provider, ask) -> None:
    expected = dict.fromkeys([400, 401, 404, 422], "failed") | dict.fromkeys(
        [408, 409, 429, 500, 503], "retrying"
    )
    provider.answers = [(code, {}, {}) for code in expected]
    assert {
        code: (await after_one_pass(lambda: ask(provider.client)))[0] for code in expected
    } == expected


@each_framework
async def test_a_4xx_is_retried_if_the_provider_asks_for_it(provider, ask) -> None:
    provider.answers = [(400, {"X-Should-Retry": "true"}, {})]
    assert (await after_one_pass(lambda: ask(provider.client)))[0] == "retrying"


@each_framework
async def test_retry_after_is_obeyed_in_each_of_its_forms(provider, ask) -> None:
    date = formatdate(time.time() + 300, usegmt=True)
    for headers in {"Retry-After": "300"}, {"Retry-After": date}, {"retry-after-ms": "300000"}:
        provider.answers = [(429, headers, {})]
        _, due_in = await after_one_pass(lambda: ask(provider.client))
        assert due_in > 200, headers


async def test_the_body_catches_the_error_of_the_provider_by_its_type(provider) -> None:
    provider.answers = [(400, {}, {})]

    async def catch() -> None:
        with pytest.raises(openai.BadRequestError):
            await with_openai(provider.client)

    assert (await after_one_pass(catch))[0] == "finished"


async def test_a_caught_error_of_the_provider_is_replayed_after_a_step(provider) -> None:
    provider.answers = [(503, {}, {}), (200, {}, {})]
    caught, handed_over = [], []

    async def hand_over() -> None:
        handed_over.append("job/1")

    async def body(run: Run) -> str:
        try:
            return await with_pydantic(provider.client)
        except pydantic_ai.ModelHTTPError as error:
            caught.append(error.status_code)
            await run.step("hand over", hand_over)
            return await run.awaiting("reply", str)

    async with MemoryDurable() as store:
        await start(store, "job/1")
        await Worker(store).settle({"job": body})
        await answer(store, "job/1", "reply", "from a person")
        await Worker(store).settle({"job": body})
        assert await result(store, "job/1") == Finished("from a person")
    assert (caught, handed_over) == ([503, 503], ["job/1"])
    assert provider.answers == [(200, {}, {})], "the model was asked once"


@pytest.mark.parametrize(("second", "state"), [(400, "failed"), (503, "retrying")])
async def test_a_fallback_is_retried_unless_all_its_models_refused(provider, second, state) -> None:
    provider.answers = [(400, {}, {}), (second, {}, {})]
    model = FallbackModel(chat_model(provider.client), chat_model(provider.client))
    agent = pydantic_ai.Agent(model, name="a", capabilities=[Durability()])
    assert (await after_one_pass(lambda: agent.run("hi")))[0] == state


async def test_a_4xx_of_the_applications_own_service_is_retried() -> None:
    async def look_up(state: dict) -> None:
        httpx.Response(
            404, request=httpx.Request("GET", "http://127.0.0.1/order")
        ).raise_for_status()

    assert (await after_one_pass(lambda: run_graph(graph_of(look_up), {})))[0] == "retrying"


def chunk(text, finish_reason=None):
    choice = {
        "index": 0,
        "delta": {"role": "assistant", "content": text},
        "finish_reason": finish_reason,
    }
    return {
        "id": "1",
        "created": 1,
        "model": "mock",
        "object": "chat.completion.chunk",
        "choices": [choice],
    }


async def ended(body, *, attempts=20, revives=0):
    async with (
        MemoryDurable() as store,
        Worker(store, retry=Retry(SOON, SOON, attempts)).running({"job": body}),
    ):
        await start(store, "job/1")
        for _ in range(revives):
            assert isinstance(await result(store, "job/1", wait=LONG), Failed)
            await revive(store, "job/1")
        return await result(store, "job/1", wait=LONG)


@pytest.mark.slow
@pytest.mark.parametrize("ask", [with_openai, with_pydantic])
@pytest.mark.parametrize(("required", "text"), [(True, "do not pay"), (False, "do")])
async def test_a_stream_without_a_finish_reason_is_asked_for_again(
    provider, ask, required, text
) -> None:
    provider.answers = [
        (200, {}, [chunk("do")]),
        (200, {}, [chunk("do"), chunk(" not pay", "stop")]),
    ]

    async def body(run: Run) -> str:
        return await ask(provider.client, tells=True, requires_finish_reason=required)

    assert await ended(body) == Finished(text)


# Malformed answers


class Invoice(BaseModel):
    total: int


def openai_reader(*totals):
    model = ScriptedModel([[assistant_message(json.dumps({"total": total}))] for total in totals])

    async def read(run: Run) -> int:
        return (
            await agents.Runner.run(
                agents.Agent("reader", model=model, output_type=Invoice), "total?"
            )
        ).final_output.total

    return read


def streaming_reader(*totals):
    model = ScriptedModel([[assistant_message(json.dumps({"total": total}))] for total in totals])

    async def read(run: Run) -> int:
        streamed = agents.Runner.run_streamed(
            agents.Agent("reader", model=model, output_type=Invoice), "total?"
        )
        async for _ in streamed.stream_events():
            pass
        return streamed.final_output.total

    return read


def pydantic_reader(*totals):
    left = list(totals)

    async def play(messages, info) -> ModelResponse:
        return ModelResponse(parts=[ToolCallPart("final_result", {"total": left.pop(0)}, "a")])

    agent = pydantic_ai.Agent(
        FunctionModel(play),
        name="reader",
        output_type=Invoice,
        retries=0,
        capabilities=[Durability()],
    )

    async def read(run: Run) -> int:
        return (await agent.run("total?")).output.total

    return read


each_reader = pytest.mark.parametrize("reader", [openai_reader, streaming_reader, pydantic_reader])


@each_reader
async def test_a_retry_asks_again_after_a_malformed_answer(reader) -> None:
    assert await ended(reader("many", "some", 42)) == Finished(42)


@pytest.mark.slow
@each_reader
async def test_malformed_answers_use_up_the_attempts_and_revive_asks_again(reader) -> None:
    assert await ended(reader("many", "some", 42), attempts=2, revives=1) == Finished(42)


async def test_a_malformed_answer_that_the_body_caught_is_replayed() -> None:
    read = openai_reader("many", 42)

    async def body(run: Run) -> int:
        try:
            return await read(run)
        except agents.ModelBehaviorError:
            return await run.awaiting("total", int)

    async with MemoryDurable() as store:
        await start(store, "job/1")
        await Worker(store).settle({"job": body})
        await answer(store, "job/1", "total", 7)
        await Worker(store).settle({"job": body})
        assert await result(store, "job/1") == Finished(7)


@pytest.mark.parametrize("has_paid", [False, True])
async def test_malformed_arguments_are_asked_for_again_unless_a_tool_of_that_answer_has_acted(
    has_paid,
) -> None:
    paid = []

    @agents.function_tool(failure_error_function=None)
    async def pay(amount: int) -> str:
        paid.append(amount)
        return "paid"

    good, bad = (
        function_call("pay", {"amount": 5}, call_id="a"),
        function_call("pay", {"amount": "much"}, call_id="b"),
    )
    model = ScriptedModel([[good, bad] if has_paid else [bad], [good], [assistant_message("done")]])

    async def body(run: Run) -> str:
        return (
            await agents.Runner.run(agents.Agent("clerk", model=model, tools=[pay]), "pay")
        ).final_output

    assert isinstance(await ended(body, attempts=2), Failed if has_paid else Finished)
    assert len(model.calls) == (1 if has_paid else 3)
    assert set(paid) == {5}


async def test_a_call_that_a_tool_refused_is_asked_for_again_under_the_same_id() -> None:
    amounts = [-1, 5]

    async def play(messages, info) -> ModelResponse:
        if len(messages) > 1:
            return ModelResponse(parts=[pydantic_ai.TextPart(messages[-1].parts[0].content)])
        return ModelResponse(parts=[ToolCallPart("pay", {"amount": amounts.pop(0)}, "a")])

    agent = pydantic_ai.Agent(
        FunctionModel(play), name="clerk", retries=0, capabilities=[Durability()]
    )

    @agent.tool_plain
    async def pay(amount: int) -> str:
        if amount < 0:
            raise pydantic_ai.ModelRetry("that is negative")
        return f"paid {amount}"

    async def body(run: Run) -> str:
        return (await agent.run("pay")).output

    assert await ended(body, attempts=2) == Finished("paid 5")
