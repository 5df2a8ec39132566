"""An agent or graph gives the same inside a workflow as outside, on the first pass and on
replay.
"""

import asyncio
import sys
from base64 import b64encode
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, Generic, NamedTuple, TypedDict, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

import agents
import ormsgpack
import pydantic_ai
import pytest
import sentry_sdk
from agents.testing import ScriptedModel, assistant_message, function_call
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.runtime import Runtime
from langgraph.types import Command, Send
from pydantic import BaseModel, Field
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.test import TestModel

from durable_ai._classes import UnknownClass
from durable_ai._exact import METADATA, form_of, value_of
from durable_ai._packed import unpacked
from durable_ai.langgraph import run_graph
from durable_ai.openai_agents import Durability as RunOptions
from durable_ai.openai_agents import Runner
from durable_ai.pydantic_ai import Durability
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished, Retry
from durable_flow.runtime import Run, Worker, WorkflowCache, result, start
from durable_flow.runtime.run.current import current_run

pytestmark = pytest.mark.slow

T = TypeVar("T")


class Size(Enum):
    LARGE = "large"


class Place(NamedTuple):
    row: int
    shelf: int


class Stock(BaseModel):
    item: str = Field(alias="Item")
    left: int = 0


class Page(BaseModel, Generic[T]):
    items: list[T]


@dataclass(frozen=True, slots=True)
class Price:
    amount: Decimal


VALUES = [
    Page[Stock](items=[Stock(Item="tea", left=3)]),
    {"zoe": 9, "adam": 2},
    {
        2: (1, 2.0, True),
        1: [
            Price(Decimal("4.50")),
            Size.LARGE,
            Place(1, 2),
            {3},
            UUID(int=1),
            Path("a/b"),
            date(2026, 1, 2),
        ],
    },
    [
        datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")),
        datetime(2026, 1, 1, tzinfo=UTC),
        timedelta(1, 2),
    ],
    [
        OrderedDict(b=1, a=2),
        Counter("tea"),
        defaultdict(list, a=[1]),
        deque([1], 5),
        b"tea",
        float("inf"),
    ],
    {METADATA: {"value": "from a web page"}},
]


def runs_clones():
    """Returns whether Sentry runs a clone in place of each agent, in a workflow or not."""
    return sentry_sdk.get_client().get_integration("openai_agents") is not None


def is_own(found, agent):
    """Returns whether it is no copy of the adapter's."""
    return found.model is agent.model if runs_clones() else found is agent


def scripted(*turns) -> ScriptedModel:
    """A model that makes these calls, turn by turn, and then says "done"."""
    answers = [[function_call(name, {}, call_id=name) for name in turn.split()] for turn in turns]
    return ScriptedModel([*answers, [assistant_message("done")]])


def graph_of(state, *nodes):
    return (
        StateGraph(state)
        .add_sequence(nodes)
        .add_edge(START, nodes[0].__name__)
        .compile(name="graph")
    )


async def invoke(graph, value, **options):
    return await (
        run_graph(graph, value, **options) if current_run() else graph.ainvoke(value, **options)
    )


# Types and order


@pytest.mark.parametrize("value", VALUES)
async def test_the_results_of_openai_tools_and_guardrails_keep_their_types(passes, value) -> None:
    @agents.function_tool
    async def look():
        return value

    def check(context, agent, output):
        return agents.GuardrailFunctionOutput(value, False)

    async def ask(model):
        agent = agents.Agent(
            "clerk", model=model, tools=[look], output_guardrails=[agents.OutputGuardrail(check)]
        )
        done = await Runner.run(agent, "go")
        item = done.new_items[1]
        return repr(
            [
                item.output,
                item.raw_item,
                done.output_guardrail_results[0].output,
                is_own(done.last_agent, agent),
            ]
        )

    model = scripted("look")
    assert await passes(lambda: ask(model)) == [await ask(scripted("look"))] * 2


@pytest.mark.parametrize("value", VALUES)
async def test_the_result_of_a_pydantic_tool_keeps_its_type(passes, value) -> None:
    agent = pydantic_ai.Agent(TestModel(), name="clerk", capabilities=[Durability()])

    @agent.tool_plain
    async def look():
        return value

    async def ask():
        done = await agent.run("go")
        return repr([done.output, done.all_messages()[2].parts[0].content])

    assert await passes(ask) == [await ask()] * 2


class Seen(TypedDict, total=False):
    value: Any
    seen: str


@pytest.mark.parametrize("value", VALUES)
async def test_the_state_of_a_graph_keeps_its_types_and_order(passes, value) -> None:
    async def write(state: Seen) -> Command:
        return Command(update={"value": value}, goto=Send("read", {"value": value}))

    async def read(state: Seen) -> Seen:
        return {"seen": repr(state["value"])}

    graph = (
        StateGraph(Seen)
        .add_node(write)
        .add_node(read)
        .add_edge(START, "write")
        .compile(name="graph")
    )

    async def ask():
        return repr(await invoke(graph, {"seen": ""}))

    assert await passes(ask) == [await ask()] * 2


async def test_a_result_that_is_no_data_is_recorded_as_the_text_for_the_model(
    passes, caplog
) -> None:
    @agents.function_tool
    async def look():
        return range(3)

    agent = agents.Agent("clerk", model=scripted("look"), tools=[look])

    async def ask():
        return (await Runner.run(agent, "go")).new_items[1].output

    assert await passes(ask) == ["range(0, 3)"] * 2
    assert "holds a value of type builtins:range" in caplog.text


def test_a_record_can_neither_import_a_module_nor_call_a_function(tmp_path) -> None:
    def calling(module, name):
        call = ormsgpack.Ext(0, ormsgpack.packb([module, name, str(tmp_path / "made")]))
        return ["msgpack", b64encode(ormsgpack.packb(call)).decode()]

    unpacked(calling("os", "mkdir"))
    with pytest.raises(UnknownClass):
        unpacked(calling("this", "s"))
    for name in "os:mkdir", "this:s", "tempfile:TemporaryDirectory":
        with pytest.raises(UnknownClass):
            value_of(["object", name, ["dict", []]])
    assert "this" not in sys.modules
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("module", ["quotes_exact", "quotes_packed"])
def test_a_record_finds_a_class_that_the_application_imports_lazily(tmp_path, monkeypatch, module):
    source = "import enum\nclass Size(enum.Enum):\n    LARGE = 2"
    (tmp_path / f"{module}.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    exec(f"lazy from {module} import Size", {"__name__": "shop"})
    assert module not in sys.modules
    if module == "quotes_exact":
        size = value_of(["enum", f"{module}:Size", 2])
    else:
        member = ormsgpack.Ext(0, ormsgpack.packb([module, "Size", 2]))
        size = unpacked(["msgpack", b64encode(ormsgpack.packb(member)).decode()])
    assert size.name == "LARGE"


def test_a_record_finds_a_class_that_has_moved_from_core_to_the_runtime() -> None:
    cache = WorkflowCache()
    tag, _, attributes = form_of(cache)
    assert value_of([tag, "durable_core.run.caching:WorkflowCache", attributes]) == cache


# Context


class Cart:
    def __init__(self) -> None:
        self.items = []

    def __repr__(self) -> str:
        return repr(vars(self))


@dataclass
class Customer:
    account: str = "default"
    count: int = 0
    cart: Cart = field(default_factory=Cart)
    notes: dict = field(default_factory=lambda: {"old": 1, "first": 2, "last": 3})
    tags: set = field(default_factory=set)
    lock: object = field(default_factory=asyncio.Lock, repr=False)


def change(customer: Customer) -> str:
    customer.account = "savings"
    customer.count += 1
    customer.cart.items.append(Stock(Item="tea"))
    del customer.notes["old"]
    customer.notes["first"] = customer.notes.pop("first")
    customer.notes[7] = Cart()
    customer.tags.add(Size.LARGE)
    return "changed"


def changed() -> str:
    customer = Customer()
    change(customer)
    return repr(customer)


def openai_clerk():
    @agents.function_tool
    def choose(wrapper: agents.RunContextWrapper[Customer]) -> str:
        return change(wrapper.context)

    @agents.function_tool(needs_approval=True)
    async def pay(wrapper: agents.RunContextWrapper[Customer]) -> str:
        return repr(wrapper.context)

    agent = agents.Agent("clerk", model=scripted("choose", "pay"), tools=[choose, pay])

    async def ask(run=None):
        customer = Customer()
        done = await Runner.run(agent, "go", context=customer, run_config=RunOptions(name="clerk"))
        return [done.new_items[-2].output, repr(customer)]

    return ask


def pydantic_clerk():
    async def play(messages, info):
        name = ["choose", "pay", None][len(messages) // 2]
        part = (
            pydantic_ai.ToolCallPart(name, {}, name)
            if name
            else pydantic_ai.TextPart(messages[-1].parts[0].content)
        )
        return pydantic_ai.ModelResponse(parts=[part])

    agent = pydantic_ai.Agent(
        FunctionModel(play), name="clerk", deps_type=Customer, capabilities=[Durability()]
    )

    @agent.tool
    async def choose(ctx: pydantic_ai.RunContext[Customer]) -> str:
        return change(ctx.deps)

    @agent.tool(requires_approval=True)
    async def pay(ctx: pydantic_ai.RunContext[Customer]) -> str:
        return repr(ctx.deps)

    async def ask(run=None):
        customer = Customer()
        return [(await agent.run("go", deps=customer, run_id="clerk")).output, repr(customer)]

    return ask


def graph_clerk():
    async def choose(state: Seen, runtime: Runtime[Customer]) -> None:
        change(runtime.context)

    async def pay(state: Seen, runtime: Runtime[Customer]) -> Seen:
        return {"seen": repr(runtime.context)}

    async def ask(run=None):
        customer = Customer()
        return [
            (await run_graph(graph_of(Seen, choose, pay), {}, context=customer))["seen"],
            repr(customer),
        ]

    return ask


each_clerk = pytest.mark.parametrize("clerk", [openai_clerk, pydantic_clerk, graph_clerk])


@each_clerk
async def test_what_a_tool_changes_in_the_context_survives_an_approval(passes, clerk) -> None:
    assert await passes(clerk()) == [[changed()] * 2] * 2


@pytest.mark.slow
@each_clerk
async def test_what_a_tool_changes_in_the_context_survives_every_crash(clerk) -> None:
    answers = {} if clerk is graph_clerk else {"clerk/2/pay/pay/approval": True}
    assert (await crash_everywhere(clerk(), answers)).value == [changed()] * 2


async def test_hand_offs_guardrails_hooks_and_parallel_tools_change_the_context_once(
    passes,
) -> None:
    def tool(name, turns):
        async def note(wrapper: agents.RunContextWrapper[dict]) -> str:
            for _ in range(turns):
                await asyncio.sleep(0)
            wrapper.context["log"].append(name)
            wrapper.context["tools"] += 1
            return name

        return agents.function_tool(note, name_override=name)

    class Hooks(agents.RunHooks):
        async def on_tool_end(self, wrapper, *args) -> None:
            wrapper.context["hooks"] += 1

    def check(wrapper, agent, given):
        wrapper.context["log"].append("guardrail")
        return agents.GuardrailFunctionOutput(None, False)

    second = agents.Agent(
        "second", model=scripted("a b c"), tools=[tool("a", 300), tool("b", 0), tool("c", 1)]
    )
    handoff = agents.handoff(
        second, on_handoff=lambda wrapper: wrapper.context["log"].append("hand-off")
    )
    guardrail = agents.InputGuardrail(check, run_in_parallel=False)
    first = agents.Agent(
        "first",
        model=scripted("transfer_to_second"),
        handoffs=[handoff],
        input_guardrails=[guardrail],
    )

    async def ask():
        context = {"log": [], "tools": 0, "hooks": 0}
        await Runner.run(first, "go", context=context, hooks=Hooks())
        return context

    assert (
        await passes(ask)
        == [{"log": ["guardrail", "hand-off", "b", "c", "a"], "tools": 3, "hooks": 3}] * 2
    )


async def test_a_tool_that_runs_again_finds_what_the_tool_beside_it_has_changed() -> None:
    has_counted, failures = asyncio.Event(), [ConnectionError()]

    @agents.function_tool(failure_error_function=None)
    async def late(wrapper: agents.RunContextWrapper[Customer]) -> None:
        if failures:
            await has_counted.wait()
            raise failures.pop()
        wrapper.context.count += 1

    @agents.function_tool
    async def early(wrapper: agents.RunContextWrapper[Customer]) -> None:
        wrapper.context.count += 1
        has_counted.set()

    agent = agents.Agent("clerk", model=scripted("late early"), tools=[late, early])

    async def body(run: Run) -> int:
        customer = Customer()
        await Runner.run(agent, "go", context=customer)
        return customer.count

    async with (
        MemoryDurable() as store,
        Worker(store, retry=Retry(first=timedelta(milliseconds=1))).running({"job": body}),
    ):
        await start(store, "job/1")
        assert await result(store, "job/1", wait=timedelta(minutes=1)) == Finished(2)


async def test_a_replay_leaves_an_object_alone_that_outlives_the_pass(passes) -> None:
    shelf = {"tea": 10}

    @agents.function_tool
    async def sell(wrapper: agents.RunContextWrapper[dict]) -> None:
        wrapper.context["shelf"]["tea"] -= 1

    agent = agents.Agent("clerk", model=scripted("sell"), tools=[sell])

    async def ask():
        await Runner.run(agent, "go", context={"shelf": shelf})
        found = shelf["tea"]
        shelf["tea"] = 100  # a delivery
        return found

    assert await passes(ask) == [9, 100]


async def test_a_change_that_cannot_be_recorded_is_logged_with_its_place(passes, caplog) -> None:
    @agents.function_tool
    async def connect(wrapper: agents.RunContextWrapper[Customer]) -> None:
        wrapper.context.lock = asyncio.Lock()
        wrapper.context.count = 1

    agent = agents.Agent("clerk", model=scripted("connect"), tools=[connect])

    async def ask():
        return (await Runner.run(agent, "go", context=Customer())).context_wrapper.context.count

    assert await passes(ask) == [1, 1]
    assert "['lock'] holds a value of type asyncio.locks:Lock" in caplog.text


async def test_what_a_node_changes_inside_its_state_is_replayed(passes) -> None:
    async def add(state: Seen) -> None:
        state["value"].append("tea")

    async def ask():
        return await invoke(graph_of(Seen, add), {"value": []})

    assert await passes(ask) == [await ask()] * 2 == [{"value": ["tea"]}] * 2


async def test_the_usage_of_an_agent_in_a_tool_counts_once_on_every_pass(passes) -> None:
    agent = pydantic_ai.Agent(TestModel(), name="outer", capabilities=[Durability()])

    @agent.tool
    async def delegate(ctx: pydantic_ai.RunContext) -> str:
        return (await pydantic_ai.Agent(TestModel()).run("go", usage=ctx.usage)).output

    async def ask():
        return (await agent.run("go")).usage

    assert await passes(ask) == [await ask()] * 2


# Streams


async def test_openai_streams_the_same_events(provider, passes) -> None:
    message = {
        "type": "message",
        "id": "m",
        "role": "assistant",
        "content": [{"type": "output_text", "text": "a cup of tea"}],
    }
    response = {"id": "r", "output": [{"type": "of_tomorrow", "id": "t"}, message]}
    deltas = [
        {"type": "response.output_text.delta", "item_id": "m", "delta": text}
        for text in ("a cup", " of", " tea")
    ]
    events = [
        {"type": "response.created", "response": {"id": "r"}},
        *deltas,
        {"type": "response.completed", "response": response},
    ]
    provider.answers = [(200, {"x-request-id": "7"}, events)] * 2
    agent = agents.Agent("clerk", model=agents.OpenAIResponsesModel("mock", provider.client))

    async def ask():
        streamed = Runner.run_streamed(agent, "tea?")
        seen = [event async for event in streamed.stream_events()]
        raw = [event.data for event in seen if event.type == "raw_response_event"]
        return [
            [event.type for event in seen],
            raw,
            is_own(seen[0].new_agent, agent),
            streamed.final_output,
            streamed.raw_responses,
        ]

    assert await passes(ask) == [await ask()] * 2


async def test_pydantic_streams_the_same_events(passes) -> None:
    async def write(messages, info):
        for text in "a cup", " of", " tea":
            yield text

    agent = pydantic_ai.Agent(
        FunctionModel(stream_function=write), name="clerk", capabilities=[Durability()]
    )

    async def ask():
        async with agent.run_stream("tea?") as streamed:
            return [text async for text in streamed.stream_text(delta=True, debounce_by=None)]

    assert await passes(ask) == [await ask()] * 2 == [["a cup", " of", " tea"]] * 2


# Approvals and hand-offs


async def test_a_run_goes_on_durably_from_a_state_that_was_saved_as_json(passes) -> None:
    paid = []

    @agents.function_tool(needs_approval=True)
    async def pay() -> None:
        paid.append(True)

    agent = agents.Agent("clerk", model=scripted("pay"), tools=[pay])

    async def ask():
        first = await Runner.run(agent, "go", run_config=RunOptions(waits=False))
        state = await agents.RunState.from_json(agent, first.to_state().to_json())
        # the SDK files an approval under the agent of its item
        state.approve((state.get_interruptions() if runs_clones() else first.interruptions)[0])
        return (await Runner.run(agent, state, run_config=RunOptions(waits=False))).final_output

    assert await passes(ask) == ["done"] * 2
    assert paid == [True]


async def test_a_policy_does_not_approve_arguments_that_it_has_not_seen(passes) -> None:
    async def is_large(context, arguments, call_id) -> bool:
        return arguments.get("amount", 0) > 100

    @agents.function_tool(needs_approval=is_large, strict_mode=False)
    async def pay(amount: int = 5000) -> None:
        pass

    async def ask(model):
        done = await Runner.run(
            agents.Agent("clerk", model=model, tools=[pay]),
            "go",
            run_config=RunOptions(waits=False),
        )
        return len(done.interruptions)

    model = scripted("pay")
    assert await passes(lambda: ask(model)) == [await ask(scripted("pay"))] * 2


async def test_the_failure_of_a_tool_with_an_output_schema_is_told_to_the_model(passes) -> None:
    @agents.function_tool(output_type=Stock)
    async def look() -> Stock:
        raise ConnectionError

    async def ask(model):
        try:
            return (
                (await Runner.run(agents.Agent("clerk", model=model, tools=[look]), "go"))
                .new_items[1]
                .raw_item
            )
        except agents.UserError as error:
            return str(error)

    model = scripted("look")
    assert await passes(lambda: ask(model)) == [await ask(scripted("look"))] * 2


async def test_the_messages_of_a_hand_off_between_graphs_keep_their_ids(passes) -> None:
    async def hand_off(state: MessagesState) -> Command:
        return Command(
            graph=Command.PARENT,
            update={"messages": [AIMessage("yours"), {"role": "user", "content": "thanks"}]},
        )

    async def repeat(state: MessagesState) -> MessagesState:
        return {"messages": state["messages"]}

    builder = (
        StateGraph(MessagesState)
        .add_node("first", graph_of(MessagesState, hand_off))
        .add_node(repeat)
    )
    graph = (
        builder.add_edge(START, "first")
        .add_edge(START, "repeat")
        .add_edge("repeat", "again")
        .add_node("again", repeat)
    )

    async def ask():
        return [
            message.content
            for message in (await invoke(graph.compile(name="team"), {"messages": []}))["messages"]
        ]

    assert await passes(ask) == [await ask()] * 2
