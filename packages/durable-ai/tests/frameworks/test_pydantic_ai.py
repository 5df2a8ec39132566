"""Agents of Pydantic AI in workflows, with that package's own test models."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import timedelta
from typing import Any

import pytest
from pydantic_ai import (
    Agent,
    DeferredToolRequests,
    DeferredToolResults,
    ModelHTTPError,
    ModelRetry,
    RunContext,
    UsageLimitExceeded,
    UsageLimits,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls, ModelFallback, ProcessHistory
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models import check_allow_model_requests, override_allow_model_requests
from pydantic_ai.models.function import AgentInfo, FunctionModel
from pydantic_ai.models.instrumented import InstrumentationSettings
from pydantic_ai.models.test import TestModel

from durable_ai.pydantic_ai import Durability, fail, idempotency_key, questions, resolve
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished, Retry
from durable_core.errors import Misconfigured, NotAsked
from durable_flow.fork import fork
from durable_flow.runtime import Run, Worker, answer, result, start, told
from durable_flow.runtime.run.current import current_run

pytestmark = pytest.mark.slow


def texts(message: ModelMessage) -> list[str]:
    """What the parts of a message say."""
    return [str(getattr(part, "content", "")) for part in message.parts]


def calling(*calls: ToolCallPart) -> FunctionModel:
    """A model that calls these tools at once, and then says what they gave."""

    async def answer(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        if len(messages) == 1:
            return ModelResponse(parts=calls)
        return ModelResponse(parts=[TextPart(", ".join(texts(messages[-1])))])

    return FunctionModel(answer)


async def echo(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
    """A model that repeats what it is asked."""
    return ModelResponse(parts=[TextPart(f"echo of {texts(messages[0])[-1]}")])


def asking(agent: Agent[None, str]) -> Callable[[Run], Awaitable[str]]:
    """Returns a body that asks the agent its input."""

    async def body(run: Run) -> str:
        return (await agent.run(await run.input(str))).output

    return body


def support() -> Agent[None, str]:
    """An agent that looks up two orders and refunds one of them."""
    model = calling(
        ToolCallPart("look_up", {"order": 1}, "a"),
        ToolCallPart("look_up", {"order": 2}, "b"),
        ToolCallPart("refund", {"order": 1}, "c"),
    )
    agent = Agent(model, name="support", capabilities=[Durability()])

    @agent.tool_plain
    async def look_up(order: int) -> str:
        return f"order {order}"

    @agent.tool_plain(requires_approval=True)
    async def refund(order: int) -> str:
        return f"refunded {order}"

    return agent


@pytest.mark.slow
async def test_an_agent_with_parallel_tools_and_an_approval_survives_every_crash() -> None:
    """Each model call and each tool call happens once, wherever the process dies; the names are
    pinned here for good.
    """
    body = asking(support())

    survived = await crash_everywhere(
        body, {"support-2ac15c32/1/refund/c/approval": True}, value="help"
    )

    assert survived.value == "order 1, order 2, refunded 1"
    assert set(survived.keys) >= {
        "support-2ac15c32/1/model",
        "support-2ac15c32/1/look_up/a",
        "support-2ac15c32/1/look_up/b",
        "support-2ac15c32/1/refund/c/approval/asked",
        "support-2ac15c32/1/refund/c/approval",
        "support-2ac15c32/1/refund/c",
        "support-2ac15c32/2/model",
    }


@pytest.mark.slow
async def test_two_runs_of_one_agent_at_once_keep_their_answers() -> None:
    """Whichever begins first on the next pass."""
    agent = Agent(FunctionModel(echo), name="echo", capabilities=[Durability()])

    async def body(run: Run) -> list[str]:
        async def one(page: int) -> str:
            text = await run.step(f"read {page}", read, page)
            return (await agent.run(text)).output

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(one(page)) for page in range(2)]
        return [task.result() for task in tasks]

    async def read(page: int) -> str:
        return f"page {page}"

    survived = await crash_everywhere(body)
    assert survived.value == [f"echo of page {page}" for page in range(2)]


@pytest.mark.slow
async def test_the_same_question_from_two_branches_needs_a_name() -> None:
    """Nothing could tell them apart on the next pass."""
    agent = Agent(FunctionModel(echo), name="echo", capabilities=[Durability()])

    async def unnamed(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            for _ in range(2):
                group.create_task(agent.run("tea?"))

    async def named(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            for number in range(2):
                group.create_task(agent.run("tea?", run_id=f"tea {number}"))

    with pytest.raises(ExceptionGroup) as raised:
        await crash_everywhere(unnamed)
    assert raised.group_contains(Misconfigured, match="run_id=")
    assert (await crash_everywhere(named)).keys[-2:] == ("tea 0/1/model", "tea 1/1/model")


@pytest.mark.slow
@pytest.mark.parametrize("durable", [None, False])
async def test_a_tool_may_run_another_agent(durable: bool | None) -> None:
    """As one step, or, with `durable=False`, with steps of its own."""
    inner = Agent(FunctionModel(echo), name="inner", capabilities=[Durability()])
    model = calling(
        ToolCallPart("ask", {"what": "tea"}, "a"), ToolCallPart("ask", {"what": "tea"}, "b")
    )
    outer = Agent(model, name="outer", capabilities=[Durability()])

    @outer.tool_plain(durable=durable)
    async def ask(what: str) -> str:
        return (await inner.run(what)).output

    async def body(run: Run) -> str:
        return (await outer.run("go")).output

    survived = await crash_everywhere(body)
    assert survived.value == "echo of tea, echo of tea"
    assert sum(key.startswith("inner") for key in survived.keys) == (0 if durable is None else 2)


@pytest.mark.slow
async def test_limits_and_retries_are_those_of_the_framework() -> None:
    """What a tool says to the model is recorded; a limit on usage holds on every pass."""
    model = calling(ToolCallPart("slow", {}, "a"), ToolCallPart("picky", {}, "b"))
    agent = Agent(model, name="limits", capabilities=[Durability()])

    @agent.tool_plain(timeout=0.01)
    async def slow() -> None:
        await asyncio.sleep(60)

    @agent.tool_plain
    async def picky() -> None:
        raise ModelRetry("ask nicely")

    async def body(run: Run) -> str:
        text = (await agent.run("go")).output
        try:
            await agent.run("go", usage_limits=UsageLimits(request_limit=1))
        except UsageLimitExceeded:
            return text
        return "no limit"

    assert (await crash_everywhere(body)).value == "Timed out after 0.01 seconds., ask nicely"


class Costly(FunctionModel):
    """Looks whether it may be asked, as all models do that a provider runs."""

    async def request(self, *args: Any, **rest: Any) -> ModelResponse:
        check_allow_model_requests()
        return await super().request(*args, **rest)


async def test_an_agent_without_durability_is_refused_in_a_body() -> None:
    """It ran, and after a crash it began from the start.

    In a step, and outside a workflow, it may run.
    """
    model = Costly(echo)
    durable, plain = (
        Agent(model, name="durable", capabilities=[Durability()]),
        Agent(model, name="plain"),
    )

    async def ask() -> str:
        return (await plain.run("tea")).output

    async def body(run: Run) -> str:
        return await run.step("plain", ask) + (await durable.run("tea")).output

    async def unsaved(run: Run) -> str:
        return await ask()

    assert await ask() == "echo of tea"
    assert (await crash_everywhere(body)).value == "echo of teaecho of tea"
    with pytest.raises(
        Misconfigured,
        match=r"its answer would not be saved: make the agent with `Agent\(..., capabilities=",
    ):
        await crash_everywhere(unsaved)
    with (
        override_allow_model_requests(False),
        pytest.raises(RuntimeError, match="ALLOW_MODEL_REQUESTS is False"),
    ):
        await ask()


async def test_an_approval_is_answered_with_one_call() -> None:
    """The workflow waits meanwhile, and nothing that it did is done again."""
    body = asking(support())

    async with MemoryDurable() as durable:
        await start(durable, "support/1", "help")
        await Worker(durable).settle({"support": body})
        (question,) = await questions(durable, "support/1")
        assert (question.kind, question.tool, question.arguments) == (
            "approval",
            "refund",
            {"order": 1},
        )

        await durable.arrive("support/1", question.key, "not before Monday", asked=True)
        assert await questions(durable, "support/1") == [], (
            "it has its answer, though no worker has come yet"
        )
        await Worker(durable).settle({"support": body})

        assert await questions(durable, "support/1") == []
        assert await result(durable, "support/1", str) == Finished(
            "order 1, order 2, not before Monday"
        )


async def test_an_approval_takes_yes_no_or_a_text_and_refuses_the_rest_where_it_is_given() -> None:
    """The workflow would fail of it, and nobody could take it back."""
    body = asking(support())

    async with MemoryDurable() as durable:
        await start(durable, "support/1", "help")
        await Worker(durable).settle({"support": body})
        (question,) = await questions(durable, "support/1")
        for wrong in (1, None, {"approved": True}):
            with pytest.raises(
                NotAsked, match="has to be of type bool or str, and was answered with"
            ):
                await answer(durable, "support/1", question.key, wrong)
        assert (await answer(durable, "support/1", question.key, False)).first
        await Worker(durable).settle({"support": body})
        assert await result(durable, "support/1", str) == Finished(
            "order 1, order 2, The tool call was denied."
        )


@pytest.mark.parametrize("word", ["Yes", "true"])
async def test_an_approval_takes_the_word_yes_for_a_yes(word: str) -> None:
    """Nobody means it as the reason of a refusal."""
    body = asking(support())
    async with MemoryDurable() as store:
        await start(store, "support/1", "help")
        await Worker(store).settle({"support": body})
        (question,) = await questions(store, "support/1")
        await answer(store, "support/1", question.key, word)
        await Worker(store).settle({"support": body})
        assert await result(store, "support/1", str) == Finished("order 1, order 2, refunded 1")


async def test_no_time_at_all_for_an_approval_is_refused() -> None:
    """It is not the same as `waits=False`."""
    agent = Agent(
        calling(ToolCallPart("refund", {}, "c")),
        name="support",
        capabilities=[Durability(waits=timedelta(0))],
    )

    @agent.tool_plain(requires_approval=True)
    async def refund() -> str:
        return "refunded"

    async def body(run: Run) -> str:
        return (await agent.run("go")).output

    with pytest.raises(ValueError, match=r"the timeout of 'support.*/approval'"):
        await crash_everywhere(body)


@pytest.mark.slow
async def test_an_approval_that_nobody_gives_in_time_is_refused() -> None:
    """The model is told, and the workflow goes on."""
    agent = Agent(
        calling(ToolCallPart("refund", {}, "c")),
        name="support",
        capabilities=[Durability(waits=timedelta(days=2))],
    )

    @agent.tool_plain(requires_approval=True)
    async def refund() -> str:
        return "refunded"

    async def body(run: Run) -> str:
        return (await agent.run("go")).output

    assert (await crash_everywhere(body)).value == "nobody answered within 2 days, 0:00:00"


async def test_a_tool_has_an_idempotency_key_that_stays_when_it_runs_again() -> None:
    """Each call has its own, also where a model repeats its ids."""
    keys: list[str] = []

    async def pay_twice(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        if len(messages) < 5:
            return ModelResponse(parts=[ToolCallPart("pay", {}, tool_call_id="same")])
        return ModelResponse(parts=[TextPart("paid")])

    agent = Agent(FunctionModel(pay_twice), name="pays", capabilities=[Durability()])

    @agent.tool
    async def pay(ctx: RunContext[object]) -> None:
        keys.append(idempotency_key(ctx))
        if len(keys) in (1, 3):
            raise ConnectionError("nobody knows whether it was paid")

    async def body(run: Run) -> str:
        return (await agent.run("go", run_id="run")).output

    async with MemoryDurable() as durable:
        await start(durable, "pays/1")
        async with Worker(durable, retry=Retry(first=timedelta(milliseconds=1))).running(
            {"pays": body}
        ):
            assert await result(durable, "pays/1", str, wait=timedelta(seconds=60)) == Finished(
                "paid"
            )
    assert keys[0] == keys[1] != keys[2] == keys[3]

    await agent.run("outside of a workflow")
    assert len({*keys}) == 4


@pytest.mark.parametrize("durable", [None, False])
async def test_a_tool_that_is_no_step_is_refused_an_idempotency_key(durable: bool | None) -> None:
    """In an agent that a tool runs as a part of itself, the same call might get another id the next
    time.
    """
    inner = Agent(calling(ToolCallPart("pay", {}, "a")), name="inner")
    outer = Agent(calling(ToolCallPart("ask", {}, "a")), name="outer", capabilities=[Durability()])

    @inner.tool
    async def pay(ctx: RunContext[object]) -> str:
        return idempotency_key(ctx)

    @outer.tool_plain(durable=durable)
    async def ask() -> str:
        return (await inner.run("go")).output

    async def body(run: Run) -> str:
        return (await outer.run("go")).output

    with pytest.raises(Misconfigured, match="no step of its own"):
        await crash_everywhere(body)


@pytest.mark.parametrize(
    ("end", "said"),
    [(resolve, "refunded 1"), (fail, "No decision on this tool call arrived: gone")],
)
async def test_a_handler_with_a_token_is_called_once(
    end: Callable[..., Awaitable[bool]], said: str
) -> None:
    """`HandleDeferredToolCalls` waits as the workflow does, and its token is answered from
    anywhere.
    """
    tokens: list[str] = []

    async def ask(
        ctx: RunContext[object], requests: DeferredToolRequests, token: str
    ) -> DeferredToolResults | None:
        tokens.append(token)
        return None

    agent = Agent(
        calling(ToolCallPart("refund", {"order": 1}, "c")),
        name="support",
        capabilities=[Durability(), HandleDeferredToolCalls(ask)],
    )

    @agent.tool_plain(requires_approval=True)
    async def refund(order: int) -> str:
        return f"refunded {order}"

    async def body(run: Run) -> str:
        return (await agent.run("go")).output

    async with MemoryDurable() as durable:
        await start(durable, "support/1")
        await Worker(durable).settle({"support": body})
        (token,) = tokens
        assert await end(durable, token, {"approvals": {"c": True}} if end is resolve else "gone")
        await Worker(durable).settle({"support": body})
        assert await result(durable, "support/1", str) == Finished(said)
        assert len(tokens) == 1


async def test_what_was_only_replayed_leaves_no_spans() -> None:
    """Each model call and each tool call is in the telemetry once, however many passes it took."""
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    agent = support()
    agent.instrument = InstrumentationSettings(tracer_provider=provider)
    body = asking(agent)

    async with MemoryDurable() as durable:
        await start(durable, "support/1", "help")
        await Worker(durable).settle({"support": body})
        (question,) = await questions(durable, "support/1")
        await durable.arrive("support/1", question.key, True)
        await Worker(durable).settle({"support": body})

    names = Counter(span.name for span in spans.get_finished_spans())
    assert names["chat function:answer:"] == 2
    assert names["execute_tool look_up"] == 2
    assert names["execute_tool refund"] == 1


@pytest.mark.slow
async def test_the_answer_of_a_model_that_stood_in_counts() -> None:
    """On the next pass the first model is there again, and is not asked."""
    asked: list[str] = []

    async def away(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        asked.append("first")
        if len(asked) == 1:
            raise ModelHTTPError(503, "first")
        return ModelResponse(parts=[TextPart("the first")])

    async def second(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        return ModelResponse(parts=[TextPart("the second")])

    other = FunctionModel(second)
    agent = Agent(
        FunctionModel(away),
        name="two",
        capabilities=[Durability(models={"other": other}), ModelFallback(other)],
    )

    async def body(run: Run) -> str:
        said = (await agent.run("go")).output
        await run.awaiting("later", bool)
        return said

    async with MemoryDurable() as durable:
        await start(durable, "two/1")
        await Worker(durable).settle({"two": body})
        await durable.arrive("two/1", "later", True)
        await Worker(durable).settle({"two": body})
        assert await result(durable, "two/1", str) == Finished("the second")
    assert asked == ["first"]


async def test_outside_a_workflow_an_agent_runs_as_it_does_without() -> None:
    """Also inside a step: there it is part of that step."""
    agent = Agent(FunctionModel(echo), name="echo", capabilities=[Durability()])

    async def whole() -> str:
        return (await agent.run("tea")).output

    async def body(run: Run) -> str:
        return await run.step("whole", whole)

    assert await whole() == "echo of tea"
    survived = await crash_everywhere(body)
    assert survived.value == "echo of tea"
    assert "whole" in survived.keys
    assert not any(key.startswith("echo") for key in survived.keys)


async def test_words_are_told_while_the_model_writes_and_again_after_it_broke_off() -> None:
    """A higher token says that what the step told before is void."""
    broken = [True]

    async def stream(messages: list[ModelMessage], info: AgentInfo) -> AsyncIterator[str]:
        yield "a cup "
        if broken.pop() if broken else False:
            raise ConnectionError("the model went away")
        yield "of tea"

    agent = Agent(
        FunctionModel(stream_function=stream), name="tea", capabilities=[Durability(tells=True)]
    )

    async def body(run: Run) -> str:
        return (await agent.run("tea?")).output

    async with MemoryDurable() as durable:
        await start(durable, "tea/1")
        worker = Worker(durable, retry=Retry(first=timedelta(milliseconds=1)))
        async with worker.running({"tea": body}):
            ended = await result(durable, "tea/1", wait=timedelta(minutes=1))
        assert ended == Finished("a cup of tea")
        entries = [entry async for entry in told(durable, "tea/1")]

    assert [entry.value for entry in entries] == [
        {"text": text} for text in ("a cup ", "a cup ", "of tea")
    ]
    assert {entry.step for entry in entries} == {"tea-df8782b4/1/model"}
    first, second, third = (entry.token for entry in entries)
    assert first < second == third


@pytest.mark.slow
async def test_an_id_that_a_model_repeats_in_its_next_answer_is_another_call() -> None:
    """Some local models do that. Twice in one answer is an error of the framework."""

    async def add(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        if len(messages) < 5:
            return ModelResponse(
                parts=[ToolCallPart("add", {"number": len(messages)}, tool_call_id="same")]
            )
        return ModelResponse(parts=[TextPart(f"{texts(messages[2])}, {texts(messages[4])}")])

    agent = Agent(FunctionModel(add), name="adds", capabilities=[Durability()])

    @agent.tool_plain(name="add")
    async def added(number: int) -> str:
        return f"added {number}"

    async def body(run: Run) -> str:
        return (await agent.run("go")).output

    assert (await crash_everywhere(body)).value == "['added 1'], ['added 3']"


@pytest.mark.slow
async def test_a_pause_between_two_polls_of_a_model_holds_no_process() -> None:
    """Pydantic AI waits so for a provider's background jobs; here a tool that the workflow itself
    runs does.
    """
    agent = Agent(
        calling(ToolCallPart("nap", {}, tool_call_id="a")),
        name="sleepy",
        capabilities=[Durability()],
    )

    @agent.tool_plain(durable=False)
    async def nap() -> str:
        durability = Durability[None].from_agent(agent)
        assert durability is not None
        await durability.durable_sleep(86_400)
        return "a day later"

    async def body(run: Run) -> str:
        return (await agent.run("go")).output

    survived = await crash_everywhere(body)
    assert survived.value == "a day later"


async def test_a_fork_goes_on_with_what_the_agents_have_done() -> None:
    """The names of their steps do not depend on the workflow's id, also where a run continues
    another one.
    """
    asked: list[str] = []

    async def count(messages: list[ModelMessage], info: AgentInfo) -> ModelResponse:
        asked.append(texts(messages[-1])[-1])
        return ModelResponse(parts=[TextPart("yes")])

    agent = Agent(FunctionModel(count), name="chat", capabilities=[Durability()])

    async def body(run: Run) -> str:
        first = await agent.run("tea?")
        second = await agent.run("with milk?", message_history=first.all_messages())
        await run.awaiting("later", bool)
        return second.output

    async with MemoryDurable() as durable:
        await start(durable, "chat/1")
        await Worker(durable).settle({"chat": body})
        await durable.arrive("chat/1", "later", True)
        await Worker(durable).settle({"chat": body})
        await fork(durable, "chat/1", "chat/2", before="later")
        await Worker(durable).settle({"chat": body})
        assert "later" not in await durable.checkpointer.load("chat/2")
    assert asked == ["tea?", "with milk?"]


@pytest.mark.slow
async def test_a_function_that_reads_the_output_can_have_steps() -> None:
    """It runs again on each pass, as the body does, and what it must do once is a step of the
    body.
    """

    async def book(city: str) -> str:
        run = current_run()
        assert run is not None
        return await run.step("book", booked, city)

    async def booked(city: str) -> str:
        return f"booked {city}"

    agent = Agent(
        TestModel(custom_output_args={"city": "Oslo"}),
        output_type=book,
        name="trip",
        capabilities=[Durability()],
    )

    async def body(run: Run) -> str:
        return (await agent.run("a trip")).output

    survived = await crash_everywhere(body)
    assert (survived.value, survived.keys[-1]) == ("booked Oslo", "book")


@pytest.mark.slow
async def test_an_agent_may_summarise_before_each_request_of_another() -> None:
    """It is asked the same again and again, each time in another task that Pydantic AI makes."""
    summary = Agent(FunctionModel(echo), name="summary", capabilities=[Durability()])

    async def shorter(messages: list[ModelMessage]) -> list[ModelMessage]:
        await summary.run("summarise", message_history=messages[:1])
        return messages

    model = calling(ToolCallPart("refund", {"order": 1}, "a"))
    agent = Agent(model, name="support", capabilities=[Durability(), ProcessHistory(shorter)])

    @agent.tool_plain(requires_approval=True)
    async def refund(order: int) -> str:
        return f"refunded {order}"

    survived = await crash_everywhere(
        asking(agent), {"support-2ac15c32/1/refund/a/approval": True}, value="help"
    )

    assert survived.value == "refunded 1"
    assert sum(key.startswith("summary-") for key in survived.keys) == 2
