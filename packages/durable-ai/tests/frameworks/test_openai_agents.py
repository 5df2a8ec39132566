"""Agents of the OpenAI Agents SDK in workflows, with a model that only plays one."""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from agents import (
    Agent,
    GuardrailFunctionOutput,
    InputGuardrail,
    InputGuardrailTripwireTriggered,
    MaxTurnsExceeded,
    Model,
    ModelResponse,
    OutputGuardrail,
    RunContextWrapper,
    SessionSettings,
    SQLiteSession,
    ToolOutputText,
    Usage,
    UserError,
    function_tool,
    handoff,
    set_trace_processors,
    set_tracing_disabled,
)
from agents.testing import ScriptedModel, assistant_message, function_call
from agents.tool_context import ToolContext
from agents.tracing import Span, Trace, TracingProcessor, generation_span
from openai.types.responses import ResponseCompletedEvent, ResponseTextDeltaEvent
from pydantic import BaseModel

import durable_sqlite
from durable_ai.openai_agents import (
    NON_RETRYABLE_ERRORS,
    Durability,
    Runner,
    idempotency_key,
    questions,
)
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import Messages, crash_everywhere
from durable_core import Failed, Finished, Retry
from durable_core.errors import Misconfigured, NotAsked
from durable_flow.runtime import Run, Worker, answer, result, start, told

pytestmark = pytest.mark.slow


class Recorder(TracingProcessor):
    """Keeps the spans, and sends them nowhere."""

    def __init__(self) -> None:
        self.traces: list[str] = []
        self.spans: list[str] = []

    def on_trace_start(self, trace: Trace) -> None:
        self.traces.append(trace.trace_id)

    def on_trace_end(self, trace: Trace) -> None: ...
    def on_span_start(self, span: Span[Any]) -> None: ...

    def on_span_end(self, span: Span[Any]) -> None:
        self.spans.append(f"{span.span_data.type} {getattr(span.span_data, 'name', '')}".strip())
        assert span.trace_id == self.traces[-1]

    def shutdown(self) -> None: ...
    def force_flush(self) -> None: ...


@pytest.fixture(autouse=True)
def recorder() -> Iterator[Recorder]:
    """In place of the processor that exports to OpenAI."""
    recorder = Recorder()
    set_trace_processors([recorder])
    set_tracing_disabled(False)
    yield recorder
    set_tracing_disabled(True)
    set_trace_processors([])


class Actor(Model):
    """A model whose answer is a function of what it is sent."""

    def __init__(self, play: Callable[[list[Any]], Sequence[Any]]) -> None:
        self.play = play

    async def get_response(
        self, system_instructions: Any, input: Any, *args: Any, **rest: Any
    ) -> ModelResponse:
        items = [{"role": "user", "content": input}] if isinstance(input, str) else list(input)
        with generation_span():
            return ModelResponse(
                output=list(self.play(items)), usage=Usage(requests=1), response_id=None
            )

    def stream_response(self, *args: Any, **rest: Any) -> AsyncIterator[Any]:
        raise NotImplementedError


def texts(items: list[Any]) -> list[str]:
    """What people and models said."""
    return [
        part if isinstance(part, str) else part[0]["text"]
        for item in items
        if (part := item.get("content"))
    ]


def outputs(items: list[Any]) -> list[str]:
    """What the tools gave, without the hand-offs."""
    given = [str(item["output"]) for item in items if item.get("type") == "function_call_output"]
    return [output for output in given if "assistant" not in output]


def calling(*calls: Any) -> Actor:
    """A model that calls these tools at once, and then says what they gave."""
    return Actor(
        lambda items: [assistant_message(", ".join(said))] if (said := outputs(items)) else calls
    )


echo = Actor(lambda items: [assistant_message(f"echo of {' and '.join(texts(items))}")])


@function_tool
async def look_up(order: int) -> str:
    return f"order {order}"


@function_tool(needs_approval=True)
async def refund(order: int) -> str:
    return f"refunded {order}"


support = Agent(
    "support",
    model=calling(
        function_call("look_up", {"order": 1}, call_id="a"),
        function_call("look_up", {"order": 2}, call_id="b"),
        function_call("refund", {"order": 1}, call_id="c"),
    ),
    tools=[look_up, refund],
)
APPROVAL = "support-309cd0b7/1/refund/c/approval"


async def answered(run: Run) -> str:
    return str((await Runner.run(support, await run.input(str))).final_output)


@pytest.mark.slow
async def test_an_agent_with_parallel_tools_and_an_approval_survives_every_crash() -> None:
    """Each model call and each tool call happens once, wherever the process dies; the names are
    pinned here for good.
    """
    survived = await crash_everywhere(answered, {APPROVAL: True}, value="help")

    assert survived.value == "order 1, order 2, refunded 1"
    assert set(survived.keys) == {
        "input",
        "support-309cd0b7/1/model",
        "support-309cd0b7/1/look_up/a",
        "support-309cd0b7/1/look_up/b",
        f"{APPROVAL}/asked",
        APPROVAL,
        "support-309cd0b7/1/refund/c",
        "support-309cd0b7/2/model",
    }


async def test_an_approval_is_answered_with_one_call_and_leaves_no_spans_of_what_was_replayed(
    recorder: Recorder,
) -> None:
    """The workflow waits meanwhile, and nothing that it did is done again.

    What it does is one trace, on every pass.
    """
    async with MemoryDurable() as durable:
        await start(durable, "support/1", "help")
        await Worker(durable).settle({"support": answered})
        (question,) = await questions(durable, "support/1")
        assert (question.kind, question.tool, question.arguments) == (
            "approval",
            "refund",
            {"order": 1},
        )

        await answer(durable, "support/1", question.key, "not before Monday")
        await Worker(durable).settle({"support": answered})

        assert await questions(durable, "support/1") == []
        assert await result(durable, "support/1", str) == Finished(
            "order 1, order 2, not before Monday"
        )
    assert sorted(recorder.spans) == [
        "function look_up",
        "function look_up",
        "generation",
        "generation",
    ]
    assert len(set(recorder.traces)) == 1


@pytest.mark.slow
async def test_an_agent_hands_off_and_has_agents_as_tools() -> None:
    """Each has steps of its own, also for an approval inside a tool; what a hand-off does happens
    once.
    """
    called: list[str] = []
    clerk = Agent(
        "clerk", model=calling(function_call("refund", {"order": 1}, call_id="r")), tools=[refund]
    )
    billing = Agent(
        "billing",
        model=calling(
            function_call("clerk", {"input": "first"}, call_id="a"),
            function_call("clerk", {"input": "second"}, call_id="b"),
        ),
        tools=[clerk.as_tool("clerk", "Pays back.")],
    )

    def note(context: RunContextWrapper[Any]) -> None:
        called.append("note")

    triage = Agent(
        "triage",
        model=Actor(lambda items: [function_call("transfer_to_billing", {}, call_id="h")]),
        handoffs=[handoff(billing, on_handoff=note)],
    )
    # It gives back to the first agent, so that the two refer to each other.
    billing.handoffs = [triage]

    async def body(run: Run) -> str:
        first = await Runner.run(triage, "money!")
        assert first.last_agent.name == "billing"
        return str(first.final_output)

    async with MemoryDurable() as durable:
        await start(durable, "triage/1")
        await Worker(durable).settle({"triage": body})
        asked = await questions(durable, "triage/1")
        assert [question.tool for question in asked] == ["refund", "refund"]
    survived = await crash_everywhere(
        body, {question.key: True for question in asked}, ignore=[called]
    )
    assert survived.value == "refunded 1, refunded 1"
    assert called == ["note"] * 2


@pytest.mark.slow
async def test_two_runs_of_one_agent_at_once_keep_their_answers() -> None:
    """Whichever begins first on the next pass. Where both are asked the same, they need names."""
    agent = Agent("echo", model=echo)

    async def body(run: Run) -> list[str]:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(Runner.run(agent, f"page {page}")) for page in range(2)]
            named = [
                group.create_task(
                    Runner.run(agent, "tea?", run_config=Durability(name=f"tea {number}"))
                )
                for number in range(2)
            ]
        return [str(task.result().final_output) for task in tasks + named]

    async def unnamed(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            for _ in range(2):
                group.create_task(Runner.run(agent, "tea?"))

    survived = await crash_everywhere(body)
    assert survived.value == ["echo of page 0", "echo of page 1", "echo of tea?", "echo of tea?"]
    assert {"tea 0/1/model", "tea 1/1/model"} < set(survived.keys)
    with pytest.raises(ExceptionGroup) as raised:
        await crash_everywhere(unnamed)
    assert raised.group_contains(Misconfigured, match="name=")


async def test_guardrails_are_asked_once() -> None:
    """What they do is one step, also beside the model and with an agent in it."""

    async def no_homework(context: Any, agent: Any, given: Any) -> GuardrailFunctionOutput:
        checked = await Runner.run(Agent("checker", model=echo), given)
        return GuardrailFunctionOutput(checked.final_output, "homework" in checked.final_output)

    def short(context: Any, agent: Any, given: str) -> GuardrailFunctionOutput:
        return GuardrailFunctionOutput(None, len(given) > 100)

    beside = Agent("beside", model=echo, input_guardrails=[InputGuardrail(no_homework)])
    before = Agent(
        "before",
        model=echo,
        input_guardrails=[InputGuardrail(no_homework, run_in_parallel=False)],
        output_guardrails=[OutputGuardrail(short)],
    )

    async def body(run: Run) -> str:
        said = [(await Runner.run(agent, "tea?")).final_output for agent in (beside, before)]
        try:
            await Runner.run(before, "my homework")
        except InputGuardrailTripwireTriggered as tripped:
            return ", ".join([*said, tripped.guardrail_result.output.output_info])
        return "not guarded"

    survived = await crash_everywhere(body)
    assert survived.value == "echo of tea?, echo of tea?, echo of my homework"
    assert [key.partition("/")[2] for key in survived.keys if "guardrail" in key] == [
        "guardrail no_homework",
        "guardrail no_homework",
        "guardrail short",
        "guardrail no_homework",
    ]


class Torn(SQLiteSession):
    """A session whose every write arrives, and then the connection is lost."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.lost: set[str] = set()

    async def add_items(self, items: list[Any], **rest: Any) -> None:
        await super().add_items(items, **rest)
        if (what := str(await self.get_items())) not in self.lost:
            self.lost.add(what)
            raise ConnectionError("lost")


async def test_what_a_session_writes_is_written_once(tmp_path: Path) -> None:
    """Also when nobody knows whether a write arrived, as after a crash between it and its
    record.
    """
    agent = Agent("echo", model=echo)
    said = ["hello", "echo of hello", "hello", "echo of hello and echo of hello and hello"]

    def chat(session: SQLiteSession) -> Callable[[Run], Awaitable[str]]:
        async def body(run: Run) -> str:
            await Runner.run(agent, "hello", session=session)
            return str((await Runner.run(agent, "hello", session=session)).final_output)

        return body

    whole, torn = SQLiteSession("whole", tmp_path / "chats.db"), Torn("torn", tmp_path / "chats.db")
    assert (await crash_everywhere(chat(whole))).value == said[-1]
    async with MemoryDurable() as durable:
        await start(durable, "chat/1")
        async with Worker(durable, retry=Retry(first=timedelta(milliseconds=1))).running(
            {"chat": chat(torn)}
        ):
            assert await result(durable, "chat/1", str, wait=timedelta(seconds=60)) == Finished(
                said[-1]
            )
    assert len(torn.lost) == 4
    for session in (whole, torn):
        assert texts(await session.get_items()) == said
        session.close()


class Conversation(Torn):
    """A session that gives each item an id and another form, and takes one item at a time."""

    async def add_items(self, items: list[Any], **rest: Any) -> None:
        for item in items:
            content = item["content"]
            parts = [{"type": "input_text", "text": content}] if type(content) is str else content
            stored = {"type": "message", "id": f"msg_{len(self.lost)}", "content": parts}
            await super().add_items([item | stored], **rest)


async def test_a_session_that_rewrites_its_items_gets_each_once(tmp_path: Path) -> None:
    agent = Agent("clerk", model=ScriptedModel([[assistant_message("done")]]))
    session = Conversation("chat", tmp_path / "chats.db")

    async def body(run: Run) -> None:
        asked: Any = [{"role": "user", "content": text} for text in ("tea", "tea", "cake")]
        await Runner.run(agent, asked, session=session)

    async with MemoryDurable() as durable:
        await start(durable, "chat/1")
        worker = Worker(durable, retry=Retry(first=timedelta(milliseconds=1)))
        async with worker.running({"chat": body}):
            assert await result(durable, "chat/1", wait=timedelta(seconds=60)) == Finished(None)
    stored: Any = await session.get_items()
    session.close()
    assert [item["content"][0]["text"] for item in stored] == ["tea", "tea", "cake", "done"]


@pytest.mark.parametrize("earlier", [["https://example.com/cat.png"], []], ids=["another", "none"])
async def test_the_same_question_about_a_new_image_is_added(earlier: list[str]) -> None:
    """The earlier question has no answer, and the run reads too little to know of it."""

    def question(*urls: str) -> Any:
        images = [{"type": "input_image", "image_url": url, "detail": "auto"} for url in urls]
        return {"role": "user", "content": [{"type": "input_text", "text": "What?"}, *images]}

    agent = Agent("clerk", model=ScriptedModel([[assistant_message("a dog")]]))
    session = SQLiteSession("chat", session_settings=SessionSettings(limit=0))
    await session.add_items([question(*earlier)])
    asked = question("https://example.com/dog.png")

    async def body(run: Run) -> None:
        await Runner.run(agent, [asked], session=session)

    async with MemoryDurable() as durable:
        await start(durable, "chat/1")
        await Worker(durable).settle({"chat": body})
    stored = await session.get_items(10)
    session.close()
    assert stored[:-1] == [question(*earlier), asked]


async def test_an_approval_takes_yes_no_or_a_text_and_refuses_the_rest_where_it_is_given() -> None:
    """A `1` was taken for a no."""
    async with MemoryDurable() as durable:
        await start(durable, "support/1", "help")
        await Worker(durable).settle({"support": answered})
        (question,) = await questions(durable, "support/1")
        with pytest.raises(
            NotAsked, match="has to be of type bool or str, and was answered with 1"
        ):
            await answer(durable, "support/1", question.key, 1)
        assert [one.key for one in await questions(durable, "support/1")] == [APPROVAL]


@pytest.mark.slow
async def test_an_approval_that_nobody_gives_in_time_is_refused() -> None:
    """The model is told, and the workflow goes on."""

    async def body(run: Run) -> str:
        return str(
            (
                await Runner.run(support, "help", run_config=Durability(waits=timedelta(days=2)))
            ).final_output
        )

    assert (
        await crash_everywhere(body)
    ).value == "order 1, order 2, nobody answered within 2 days, 0:00:00"


async def test_a_tool_has_an_idempotency_key_that_stays_when_it_runs_again() -> None:
    """Each call has its own. A tool of an agent that runs inside another tool has none."""
    keys: list[str] = []

    @function_tool(failure_error_function=None)
    async def pay(context: ToolContext[Any], order: int) -> str:
        keys.append(idempotency_key(context))
        if len(keys) == 1:
            raise ConnectionError("nobody knows whether it was paid")
        return "paid"

    @function_tool(failure_error_function=None)
    async def ask() -> str:
        return str(
            (await Runner.run(Agent("inner", model=calling(first), tools=[pay]), "go")).final_output
        )

    first, second = (
        function_call("pay", {"order": order}, call_id=f"pay {order}") for order in (1, 2)
    )

    async def body(run: Run) -> str:
        said = str(
            (await Runner.run(Agent("pays", model=calling(first), tools=[pay]), "go")).final_output
        )
        return said + str(
            (
                await Runner.run(Agent("pays too", model=calling(second), tools=[pay]), "go")
            ).final_output
        )

    async def within(run: Run) -> None:
        await Runner.run(
            Agent("outer", model=calling(function_call("ask", {}, call_id="a")), tools=[ask]), "go"
        )

    async with MemoryDurable() as durable:
        await start(durable, "pays/1")
        async with Worker(durable, retry=Retry(first=timedelta(milliseconds=1))).running(
            {"pays": body}
        ):
            assert await result(durable, "pays/1", str, wait=timedelta(seconds=60)) == Finished(
                "paidpaid"
            )
    assert keys[0] == keys[1] != keys[2]
    with pytest.raises(UserError, match="no step of its own"):  # the SDK's, around ours
        await crash_everywhere(within)


@pytest.mark.slow
async def test_limits_and_errors_are_those_of_the_framework() -> None:
    """What a tool says of its failure is recorded, a timeout too; `max_turns` holds on every
    pass.
    """
    model = calling(
        function_call("slow", {}, call_id="a"), function_call("broken", {}, call_id="b")
    )

    @function_tool(timeout=0.01)
    async def slow() -> None:
        await asyncio.sleep(60)

    @function_tool
    async def broken() -> None:
        raise ValueError("no such order")

    agent = Agent("limits", model=model, tools=[slow, broken])

    async def body(run: Run) -> str:
        said = str((await Runner.run(agent, "go")).final_output)
        try:
            await Runner.run(agent, "go", max_turns=1)
        except MaxTurnsExceeded:
            return said
        return "no limit"

    said = (await crash_everywhere(body)).value
    assert "timed out" in said
    assert "An error occurred" in said


@pytest.mark.slow
async def test_the_model_is_told_what_it_is_told_without_a_workflow() -> None:
    """Also where JSON cannot carry what a tool gave."""

    class Weather(BaseModel):
        degrees: int

    @function_tool
    async def weather() -> Weather:
        return Weather(degrees=20)

    @function_tool
    async def place() -> tuple[int, int]:
        return 1, 2

    @function_tool
    async def picture() -> list[ToolOutputText]:
        return [ToolOutputText(text="a tree")]

    tools = [weather, place, picture]
    agent = Agent(
        "tells",
        model=calling(*(function_call(tool.name, {}, call_id=tool.name) for tool in tools)),
        tools=[*tools],
    )

    async def body(run: Run | None) -> str:
        return str((await Runner.run(agent, "go")).final_output)

    said = await body(None)
    assert "degrees=20, (1, 2), " in said
    assert "a tree" in said
    assert (await crash_everywhere(body)).value == said


@pytest.mark.slow
async def test_approvals_can_be_left_to_the_body() -> None:
    """Then the run ends with `interruptions`, and goes on from its state, as the SDK's
    documentation shows.
    """

    async def body(run: Run) -> str:
        first = await Runner.run(support, "help", run_config=Durability(waits=False))
        state = first.to_state()
        for item in first.interruptions:
            assert await run.awaiting("may I", bool)
            state.approve(item)
        return str((await Runner.run(support, state)).final_output)

    assert (await crash_everywhere(body, {"may I": True})).value == "order 1, order 2, refunded 1"


async def test_an_id_that_a_model_repeats_for_another_call_is_the_error_of_the_framework() -> None:
    """Some local models do that. The answer is recorded, so the worker can give up at once."""

    async def body(run: Run) -> str:
        calls = [function_call("look_up", {"order": order}, call_id="a") for order in range(2)]
        return str(
            (
                await Runner.run(Agent("repeats", model=calling(*calls), tools=[look_up]), "go")
            ).final_output
        )

    async with MemoryDurable() as durable:
        await start(durable, "repeats/1")
        await Worker(durable, give_up_on=NON_RETRYABLE_ERRORS).settle({"repeats": body})
        ended = await result(durable, "repeats/1", str)
    assert isinstance(ended, Failed)
    assert "reused a tool call ID" in str(ended)


@pytest.mark.parametrize("streamed", [False, True])
async def test_words_are_told_while_the_model_writes_and_again_after_it_broke_off(
    streamed: bool,
) -> None:
    """A higher token says that what the step told before is void.

    `run_streamed` tells them without being asked to.
    """
    broken = [True]

    class Writer(Model):
        async def get_response(self, *args: Any, **rest: Any) -> ModelResponse:
            raise NotImplementedError

        async def stream_response(self, *args: Any, **rest: Any) -> AsyncIterator[Any]:
            for text in ("a cup ", "of tea"):
                yield ResponseTextDeltaEvent(
                    content_index=0,
                    delta=text,
                    item_id="1",
                    logprobs=[],
                    output_index=0,
                    sequence_number=0,
                    type="response.output_text.delta",
                )
                if broken.pop() if broken else False:
                    raise ConnectionError("the model went away")
            async for event in ScriptedModel([[assistant_message("a cup of tea")]]).stream_response(
                *args, **rest
            ):
                if isinstance(event, ResponseCompletedEvent):
                    yield event

    agent = Agent("tea", model=Writer())

    async def body(run: Run) -> str:
        if not streamed:
            return str(
                (await Runner.run(agent, "tea?", run_config=Durability(tells=True))).final_output
            )
        answer = Runner.run_streamed(agent, "tea?")
        items = [
            event.name
            async for event in answer.stream_events()
            if event.type == "run_item_stream_event"
        ]
        assert items == ["message_output_created"]
        return str(answer.final_output)

    async with MemoryDurable() as durable:
        await start(durable, "tea/1")
        async with Worker(durable, retry=Retry(first=timedelta(milliseconds=1))).running(
            {"tea": body}
        ):
            assert await result(durable, "tea/1", str, wait=timedelta(seconds=60)) == Finished(
                "a cup of tea"
            )
        entries = [entry async for entry in told(durable, "tea/1")]

    assert [entry.value for entry in entries] == [
        {"text": text} for text in ("a cup ", "a cup ", "of tea")
    ]
    assert len({entry.step for entry in entries}) == 1
    first, second, third = (entry.token for entry in entries)
    assert first < second == third


@pytest.mark.slow
async def test_a_tool_that_was_killed_before_its_record_is_all_that_another_process_repeats(
    tmp_path: Path,
) -> None:
    """With SIGKILL, on a file."""
    url, ledger = f"sqlite:///{tmp_path}/support.db", tmp_path / "ledger"

    async def work(*die: str) -> int:
        program = Path(__file__).parent / "support" / "dying_agent.py"
        process = await asyncio.create_subprocess_exec(
            sys.executable, str(program), url, str(ledger), *die
        )
        async with asyncio.timeout(180):  # with the imports, on a busy machine
            return await process.wait()

    async with durable_sqlite.open(url) as durable:
        await start(durable, "support/1")
        assert await work("die") == -9
        before = ledger.read_text().split()
        assert await work() == 0
        assert await result(durable, "support/1", str) == Finished("You have your money back.")
    assert sorted(before) == ["look_up", "model", "pay"]
    assert ledger.read_text().split()[3:] == ["pay", "model"]


@pytest.mark.slow
async def test_the_tools_of_an_mcp_server_are_steps() -> None:
    """A real server, in a process of its own. What it offers is recorded, too."""
    from agents.mcp import MCPServerStdio

    program = Path(__file__).parent / "support" / "price_server.py"
    model = calling(
        *(function_call("price", {"what": what}, call_id=what) for what in ("tea", "cake"))
    )
    started: Any = {"command": sys.executable, "args": [str(program)]}
    asked_for = []

    def admits(context: Any, tool: Any) -> bool:
        asked_for.append(context.agent)
        return True

    def needs_approval(context: Any, agent: Any, tool: Any) -> bool:
        asked_for.append(agent)
        return False

    async with MCPServerStdio(
        started,
        name="shop",
        client_session_timeout_seconds=60,
        tool_filter=admits,
        require_approval=needs_approval,
    ) as shop:
        agent = Agent("buyer", model=model, mcp_servers=[shop])

        async def body(run: Run) -> str:
            return str((await Runner.run(agent, "go")).final_output)

        survived = await crash_everywhere(body)

    assert "tea is 4.50" in survived.value
    assert "cake is 4.50" in survived.value
    steps = {key.partition("/")[2] for key in survived.keys}
    assert steps >= {"1/tools of shop", "1/model", "1/price/tea", "1/price/cake", "2/model"}
    assert {id(one) for one in asked_for} == {id(agent)}


class Plan(BaseModel):
    """What to look for."""

    searches: list[str]


@pytest.mark.slow
async def test_research_with_a_plan_and_searches_at_once() -> None:
    """An example of Temporal's: one agent plans, one searches, several at a time, and one
    writes.
    """
    planner = Agent(
        "planner",
        output_type=Plan,
        model=Actor(lambda _: [assistant_message('{"searches": ["tea", "cake"]}')]),
    )
    searcher, writer = Agent("searcher", model=echo), Agent("writer", model=echo)

    async def research(run: Run) -> str:
        plan = (await Runner.run(planner, "snacks")).final_output_as(Plan)
        async with asyncio.TaskGroup() as group:
            found = [group.create_task(Runner.run(searcher, search)) for search in plan.searches]
        return str(
            (
                await Runner.run(writer, ", ".join(str(one.result().final_output) for one in found))
            ).final_output
        )

    assert (await crash_everywhere(research)).value == "echo of echo of tea, echo of cake"


@pytest.mark.slow
async def test_a_conversation_with_hand_offs() -> None:
    """An example of Temporal's: customer service.

    Whoever has the customer goes on with the next message.
    """
    billing = Agent("billing", model=echo)
    triage = Agent(
        "triage",
        model=Actor(lambda _: [function_call("transfer_to_billing", {}, call_id="h")]),
        handoffs=[billing],
    )

    async def service(run: Run) -> list[str]:
        agent: Agent[Any] = triage
        items: list[Any] = []
        spoke: list[str] = []
        last = None
        while len(spoke) < 2:
            for message in await run.receive(f"after {last}", str, after=last):
                done = await Runner.run(agent, [*items, {"role": "user", "content": message.value}])
                agent, items, last = done.last_agent, done.to_input_list(), message.key
                spoke.append(f"{agent.name}: {str(done.final_output)[-6:]}")
        return spoke

    survived = await crash_everywhere(service, {"after None": Messages("my bill", "thanks")})
    assert survived.value == ["billing: y bill", "billing: thanks"]


async def test_instructions_may_ask_another_agent_at_each_turn() -> None:
    """The SDK makes another task for each turn, and the question is the same."""

    async def instructions(context: Any, agent: Agent[Any]) -> str:
        return str((await Runner.run(Agent("tone", model=echo), "how?")).final_output)

    asks = Agent(
        "support",
        instructions=instructions,
        model=calling(function_call("refund", {"order": 1}, call_id="c")),
        tools=[refund],
    )

    async def body(run: Run) -> str:
        return str((await Runner.run(asks, await run.input(str))).final_output)

    survived = await crash_everywhere(body, {APPROVAL: True}, value="help")

    assert survived.value == "refunded 1"
    assert sum(key.startswith("tone-") for key in survived.keys) == 2


async def test_what_the_model_calls_again_after_an_error_has_another_idempotency_key() -> None:
    """The SDK tells the model of errors, unless the tool is made without `failure_error_function`,
    as the documentation says.
    """
    keys: list[str] = []

    @function_tool
    async def pay(context: ToolContext[Any], order: int) -> str:
        keys.append(idempotency_key(context))
        if len(keys) == 1:
            raise ConnectionError("nobody knows whether it was paid")
        return "paid"

    def play(items: list[Any]) -> Sequence[Any]:
        said = outputs(items)
        return (
            [assistant_message("done")]
            if "paid" in said
            else [function_call("pay", {"order": 1}, call_id=f"try {len(said)}")]
        )

    async def body(run: Run) -> str:
        return str(
            (await Runner.run(Agent("pays", model=Actor(play), tools=[pay]), "go")).final_output
        )

    async with MemoryDurable() as durable:
        await start(durable, "pays/1")
        await Worker(durable).settle({"pays": body})
        assert await result(durable, "pays/1", str) == Finished("done")
    assert len(set(keys)) == 2
