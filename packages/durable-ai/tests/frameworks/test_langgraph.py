"""Graphs of LangGraph in workflows: its own examples of durable execution, crashed everywhere."""

# What LangGraph exports is typed in part.
# pyright: reportMissingTypeStubs=false, reportTypedDictNotRequiredAccess=false, reportUnknownMemberType=false
# pyright: reportUnknownVariableType=false, reportUnknownArgumentType=false

import asyncio
import operator
import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Annotated, Any, Literal, TypedDict

import pytest
from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import AIMessage, HumanMessage, RemoveMessage, ToolMessage
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.config import get_stream_writer
from langgraph.func import entrypoint, task
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import Command, RetryPolicy, Send, interrupt

from durable_ai.langgraph import questions, run_graph
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished, Retry
from durable_core.errors import DuplicateStep, Misconfigured, NotAsked
from durable_flow.runtime import Run, Worker, answer, cancel, result, start, told

pytestmark = pytest.mark.slow


class Subject(TypedDict):
    subject: str


class Jokes(TypedDict, total=False):
    about: list[str]
    jokes: Annotated[list[str], operator.add]
    best: str


def jokes() -> StateGraph[Jokes]:
    """One joke for each subject, at the same time; somebody picks the best one, and is asked
    whether that is sure.
    """

    def subjects(state: Jokes) -> Jokes:
        return {"about": ["cats", "dogs"]}

    def one_each(state: Jokes) -> list[Send]:
        return [Send("joke", Subject(subject=subject)) for subject in state["about"]]

    async def joke(state: Subject) -> Jokes:
        return {"jokes": [f"joke about {state['subject']}"]}

    def pick(state: Jokes) -> Jokes:
        best = interrupt(state["jokes"])
        return {"best": best} if interrupt({"sure": best}) else {}

    builder = StateGraph(Jokes)
    builder.add_node(subjects)
    builder.add_node(joke)
    builder.add_node(pick)
    builder.add_edge(START, "subjects")
    builder.add_conditional_edges("subjects", one_each, ["joke"])
    builder.add_edge("joke", "pick")
    return builder


@pytest.mark.slow
async def test_nodes_at_the_same_time_and_questions_survive_every_crash() -> None:
    """Each node runs once for each answer; the names are pinned here for good."""
    graph = jokes().compile(name="jokes")

    async def body(run: Run) -> object:
        return await run_graph(graph, {"jokes": []})

    survived = await crash_everywhere(
        body, {"jokes/3/pick/answer": "joke about cats", "jokes/3/pick.2/answer": True}
    )

    both = ["joke about cats", "joke about dogs"]
    assert survived.value == {"about": ["cats", "dogs"], "jokes": both, "best": "joke about cats"}
    assert survived.keys == (
        "input",
        "jokes/input",
        "jokes/1/subjects",
        "jokes/2/joke/0",
        "jokes/2/joke/1",
        "jokes/3/pick",
        "jokes/3/pick/answer",
        "jokes/3/pick.2",
        "jokes/3/pick.2/answer",
        "jokes/3/pick.3",
    )


async def test_a_question_is_answered_with_one_call() -> None:
    """The workflow waits meanwhile."""
    graph = jokes().compile(name="jokes")

    async def body(run: Run) -> str:
        return str((await run_graph(graph, {"jokes": []}))["best"])

    async with MemoryDurable() as durable:
        await start(durable, "jokes/1")
        for question, said in (
            (["joke about cats", "joke about dogs"], "neither"),
            ({"sure": "neither"}, True),
        ):
            await Worker(durable).settle({"jokes": body})
            (asked,) = await questions(durable, "jokes/1")
            assert (asked.kind, asked.arguments) == ("interrupt", question)
            await answer(durable, "jokes/1", asked.key, said)
        await Worker(durable).settle({"jokes": body})
        assert await questions(durable, "jokes/1") == []
        assert await result(durable, "jokes/1", str) == Finished("neither")


class Money(TypedDict, total=False):
    said: str


async def test_a_yes_or_no_decides_where_a_graph_goes_on() -> None:
    """With `answers=bool` a text is refused where it is given: Python takes each one for a yes."""

    def approve(state: Money) -> Command[Literal["pay", "__end__"]]:
        return Command(goto="pay") if interrupt("Pay it back?") else Command(goto="__end__")

    def pay(state: Money) -> Money:
        return {"said": "paid"}

    graph = (
        StateGraph(Money)
        .add_node(approve)
        .add_node(pay)
        .add_edge(START, "approve")
        .compile(name="money")
    )

    async def money(run: Run) -> str:
        return str((await run_graph(graph, {"said": "refused"}, answers=bool))["said"])

    async with MemoryDurable() as durable:
        await start(durable, "money/1")
        await Worker(durable).settle({"money": money})
        (question,) = await questions(durable, "money/1")
        with pytest.raises(NotAsked, match="has to be of type bool, and was answered with 'no'"):
            await answer(durable, "money/1", question.key, "no")
        await answer(durable, "money/1", question.key, False)
        await Worker(durable).settle({"money": money})
        assert await result(durable, "money/1", str) == Finished("refused")


@pytest.mark.slow
async def test_the_steps_of_an_entrypoint_are_its_tasks() -> None:
    """LangGraph's functional interface: tasks at the same time, one that asks, and a function that
    asks.
    """

    @task
    async def write(about: str) -> HumanMessage:
        return HumanMessage(f"about {about}")

    @task
    def approve(text: str) -> bool:
        return bool(interrupt({"publish": text}))

    @entrypoint()
    async def essay(about: list[str]) -> tuple[str, str]:
        parts = [write(one) for one in about]
        text = ", ".join([str((await part).content) for part in parts])
        title = interrupt("which title?")
        return (title, text) if await approve(text) else ("", "")

    async def body(run: Run) -> object:
        return await run_graph(essay, ["cats", "dogs"])

    answers = {"essay/question/answer": "Pets", "essay/approve/answer": True}
    survived = await crash_everywhere(body, answers)

    assert survived.value == ["Pets", "about cats, about dogs"]
    assert set(survived.keys) >= {
        "essay/write",
        "essay/write 2",
        "essay/question",
        "essay/approve",
        "essay/approve.2",
    }


async def test_a_task_that_a_node_calls_is_part_of_the_node() -> None:
    """It has no step of its own."""

    @task
    def length(text: str) -> int:
        return len(text)

    def measure(state: Jokes) -> Jokes:
        return {"jokes": [str(one.result()) for one in [length(about) for about in state["about"]]]}

    graph = StateGraph(Jokes).add_node(measure).add_edge(START, "measure").compile(name="lengths")

    async def body(run: Run) -> object:
        return (await run_graph(graph, {"about": ["cats", "a dog"], "jokes": []}))["jokes"]

    survived = await crash_everywhere(body)
    assert survived.value == ["4", "5"]
    assert survived.keys == ("input", "lengths/input", "lengths/1/measure")


class Trip(TypedDict, total=False):
    to: str
    done: Annotated[list[str], operator.add]


def trips() -> StateGraph[Trip]:
    """A graph in a graph, which asks, and then says where the outer one goes on."""

    def look(state: Trip) -> Trip:
        return {"done": ["looked"]}

    def choose(state: Trip) -> Command[Any]:
        to = interrupt("where to?")
        return Command(graph=Command.PARENT, goto="book", update={"to": to, "done": ["chose"]})

    def book(state: Trip) -> Trip:
        return {"done": [f"booked {state['to']}"]}

    inner = StateGraph(Trip)
    inner.add_node(look)
    inner.add_node(choose)
    inner.add_edge(START, "look")
    inner.add_edge("look", "choose")
    outer = StateGraph(Trip)
    outer.add_node("plan", inner.compile())
    outer.add_node(book)
    outer.add_edge(START, "plan")
    return outer


async def test_the_nodes_of_a_graph_in_a_graph_are_steps() -> None:
    """They have the name of the outer node in front."""
    graph = trips().compile(name="trip")

    async def body(run: Run) -> object:
        return await run_graph(graph, {"done": []})

    survived = await crash_everywhere(body, {"trip/1/plan/2/choose/answer": "Oslo"})

    assert survived.value == {"to": "Oslo", "done": ["chose", "booked Oslo"]}
    assert survived.keys == (
        "input",
        "trip/input",
        "trip/1/plan/input",
        "trip/1/plan/1/look",
        "trip/1/plan/2/choose",
        "trip/1/plan/2/choose/answer",
        "trip/1/plan/2/choose.2",
        "trip/2/book",
    )


async def test_an_agent_keeps_its_messages_and_its_way() -> None:
    """A loop of a model and its tools.

    The way on is chosen once, and messages can be removed by the ids that they were given.
    """
    chosen: list[str] = []

    async def model(state: MessagesState) -> dict[str, Any]:
        last = state["messages"][-1]
        if isinstance(last, ToolMessage):
            return {
                "messages": [
                    *[RemoveMessage(str(old.id)) for old in state["messages"]],
                    AIMessage(f"it is {last.content}"),
                ]
            }
        return {
            "messages": [
                AIMessage("", tool_calls=[{"name": "weather", "args": {"city": "Oslo"}, "id": "a"}])
            ]
        }

    def tools(state: MessagesState) -> dict[str, Any]:
        last = state["messages"][-1]
        assert isinstance(last, AIMessage)
        return {
            "messages": [
                {"role": "tool", "content": "cold", "tool_call_id": call["id"]}
                for call in last.tool_calls
            ]
        }

    def way(state: MessagesState) -> str:
        # as a model might, it says something else the next time
        chosen.append("tools" if not chosen else END)
        return chosen[-1]

    builder = StateGraph(MessagesState)
    builder.add_node(model)
    builder.add_node(tools)
    builder.add_edge(START, "model")
    builder.add_conditional_edges("model", way, ["tools", END])
    builder.add_edge("tools", "model")
    graph = builder.compile(name="agent")

    async def body(run: Run) -> list[str]:
        ended = await run_graph(graph, {"messages": [("user", "weather?")]})
        return [str(message.content) for message in ended["messages"]]

    survived = await crash_everywhere(body)
    assert survived.value == ["it is cold"]
    assert survived.keys == (
        "input",
        "agent/input",
        "agent/1/model",
        "agent/2/tools",
        "agent/3/model",
    )


async def test_retries_are_those_of_langgraph_and_then_of_the_worker() -> None:
    """A node that failed has recorded nothing, and those beside it have; what it tells is told."""
    ran: list[str] = []

    async def flaky(state: Trip) -> Trip:
        ran.append("flaky")
        get_stream_writer()({"try": len(ran)})
        if ran.count("flaky") < 4:
            raise ConnectionError("no network")
        return {"done": ["flaky"]}

    async def steady(state: Trip) -> Trip:
        ran.append("steady")
        return {"done": ["steady"]}

    builder = StateGraph(Trip)
    policy = RetryPolicy(max_attempts=2, initial_interval=0, jitter=False)
    builder.add_node(flaky, retry_policy=policy)
    builder.add_node(steady)
    builder.add_edge(START, "steady")
    builder.add_edge("steady", "flaky")
    graph = builder.compile(name="trip")

    async def body(run: Run) -> object:
        return await run_graph(graph, {"done": []})

    async with MemoryDurable() as durable:
        await start(durable, "trip/1")
        worker = Worker(durable, retry=Retry(first=timedelta(milliseconds=1)))
        async with worker.running({"trip": body}):
            ended = await result(durable, "trip/1", wait=timedelta(minutes=1))
        assert ended == Finished({"done": ["steady", "flaky"]})
        entries = [entry async for entry in told(durable, "trip/1")]
    assert ran == ["steady", "flaky", "flaky", "flaky", "flaky"]
    assert [(entry.step, entry.value) for entry in entries] == [
        ("trip/2/flaky", {"try": n}) for n in (2, 3, 4, 5)
    ]


async def test_the_options_of_a_step_stand_in_the_metadata_of_a_node() -> None:
    """Here a retry that the workflow sleeps for, beside a node that goes on."""
    ran: list[str] = []

    async def flaky(state: Trip) -> Trip:
        ran.append("flaky")
        if len(ran) < 3:
            raise ConnectionError("no network")
        return {"done": ["flaky"]}

    async def steady(state: Trip) -> Trip:
        return {"done": ["steady"]}

    builder = StateGraph(Trip)
    builder.add_node(flaky, metadata={"durable": {"retry": Retry(first=timedelta(minutes=5))}})
    builder.add_node(steady)
    builder.add_edge(START, "flaky")
    builder.add_edge(START, "steady")
    graph = builder.compile(name="trip")

    async def body(run: Run) -> object:
        return await run_graph(graph, {"done": []})

    survived = await crash_everywhere(body)
    assert survived.value == {"done": ["flaky", "steady"]}
    assert ran == ["flaky"] * 3


def with_error_handler(builder: Any) -> Any:
    """LangGraph keeps no record of such an error that would last."""
    return builder.add_node("risky", asks, error_handler=asks).compile()


def called_by_a_node(builder: Any) -> Any:
    """A graph with a node that calls another graph itself."""
    inner = builder.compile()

    async def plan(state: Trip) -> Any:
        return await inner.ainvoke(state)

    return StateGraph(Trip).add_node("plan", plan).add_edge(START, "plan").compile()


def asks(state: Trip) -> Trip:
    """A node that asks where to."""
    return {"to": interrupt("where to?")}


@pytest.mark.parametrize(
    ("make", "said"),
    [
        (partial(StateGraph.compile, checkpointer=InMemorySaver()), "has a checkpointer"),
        (partial(StateGraph.compile, interrupt_before=["asks"]), "stops before or after a node"),
        (with_error_handler, "has an error handler"),
        (called_by_a_node, "as a node"),
    ],
)
async def test_what_would_go_wrong_later_is_refused(make: Callable[[Any], Any], said: str) -> None:
    """With what to do instead."""
    graph = make(StateGraph(Trip).add_node(asks).add_edge(START, "asks"))

    async def body(run: Run) -> object:
        return await run_graph(graph, {"done": []})

    with pytest.raises(Misconfigured, match=said):
        await crash_everywhere(body)
    with pytest.raises(Misconfigured, match="ainvoke"):
        await run_graph(graph, {"done": []})


@pytest.mark.slow
async def test_two_runs_of_a_graph_have_two_names(monkeypatch) -> None:
    """At once, too. That needs inline callbacks, as the reference says: Sentry adds a handler."""
    monkeypatch.setattr(BaseCallbackHandler, "run_inline", True)

    async def joke(state: Jokes) -> Jokes:
        return {"jokes": ["joke about cats"]}

    def pick(state: Jokes) -> Jokes:
        return {"best": interrupt(state["jokes"])}

    builder = StateGraph(Jokes).add_sequence([joke, pick]).add_edge(START, "joke")
    graph = builder.compile(name="jokes").with_config(callbacks=[BaseCallbackHandler()])

    async def body(run: Run) -> list[object]:
        async with asyncio.TaskGroup() as group:
            runs = [
                group.create_task(run_graph(graph, {"jokes": []}, name=name)) for name in ("a", "b")
            ]
        return [one.result()["best"] for one in runs]

    answers = {f"{name}/2/pick/answer": name for name in "ab"}
    assert (await crash_everywhere(body, answers)).value == ["a", "b"]

    store = MemoryDurable()
    await start(store, "body/1")
    await Worker(store).settle(body)
    await cancel(store, "body/1")
    await Worker(store).settle(body)
    assert (await result(store, "body/1")).cancelled
    history = str(dict(await store.checkpointer.load("body/1")))
    assert "'event': 'began'" not in history  # no thread has decided the order


@dataclass
class Place:
    """A type of the application."""

    name: str


class Visit(TypedDict, total=False):
    place: Place
    said: Annotated[list[str], operator.add]


@pytest.mark.slow
async def test_a_state_holds_types_of_the_application_and_two_nodes_ask_at_once() -> None:
    """One of them is answered, and asks again, while the other one waits."""

    def choose(state: Visit) -> Visit:
        return {"place": Place("Oslo")}

    def by(state: Visit) -> Visit:
        return {"said": [f"to {state['place'].name} by {interrupt('by?')}"]}

    def when(state: Visit) -> Visit:
        return {"said": [f"on {interrupt('day?')} at {interrupt('time?')}"]}

    builder = StateGraph(Visit).add_node(choose).add_node(by).add_node(when)
    graph = (
        builder.add_edge(START, "choose")
        .add_edge("choose", "by")
        .add_edge("choose", "when")
        .compile(name="visit")
    )

    async def body(run: Run) -> object:
        return (await run_graph(graph, {"said": []}))["said"]

    answers = {
        "visit/2/by/answer": "train",
        "visit/2/when/answer": "Monday",
        "visit/2/when.2/answer": "ten",
    }
    assert (await crash_everywhere(body, answers)).value == ["to Oslo by train", "on Monday at ten"]


@pytest.mark.slow
def test_langgraphs_strict_mode_knows_those_types() -> None:
    """It reads no others."""
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "-p",
        "no:cacheprovider",
        "-m",
        "",
        __file__,
        "-k",
        "types_of_the_application",
    ]
    strict = {**os.environ, "LANGGRAPH_STRICT_MSGPACK": "true"}
    ran = subprocess.run(command, env=strict, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout


async def test_a_question_that_json_does_not_have_is_recorded_as_a_text_too() -> None:
    """The console shows it to whoever answers, and knows nothing of LangGraph."""

    def approve(state: Money) -> Money:
        return {"said": str(interrupt({"pay": "back", "within": timedelta(days=2)}))}

    graph = StateGraph(Money).add_node(approve).add_edge(START, "approve").compile(name="money")

    async def money(run: Run) -> None:
        await run_graph(graph, {"said": ""})

    async with MemoryDurable() as durable:
        await start(durable, "money/1")
        await Worker(durable).settle({"money": money})
        (question,) = await questions(durable, "money/1")
        asked: Any = (await durable.checkpointer.load("money/1"))["money/1/approve"]
    assert question.arguments == {"pay": "back", "within": timedelta(days=2)}
    assert asked["text"] == str(question.arguments)


@pytest.mark.slow
async def test_a_second_run_without_a_name_is_refused() -> None:
    """It would find the steps of the first one."""
    graph = trips().compile(name="trip")

    async def body(run: Run) -> None:
        for _ in range(2):
            await run_graph(graph, {"done": []})

    with pytest.raises(DuplicateStep, match="trip/input"):
        await crash_everywhere(body, {"trip/1/plan/2/choose/answer": "Oslo"})
