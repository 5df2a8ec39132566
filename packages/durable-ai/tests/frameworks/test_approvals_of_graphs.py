"""An answer counts only for the question that was shown, and one answer is enough for it."""

import asyncio
import itertools
import operator
import secrets
import time
import uuid
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from typing import Annotated, TypedDict

import pytest
from langchain_core.messages import AIMessage, ToolMessage
from langchain_core.tools import tool
from langgraph.func import entrypoint, task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command, Send, interrupt
from pydantic import ValidationError

from durable_ai.langgraph import questions, run_graph
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow.runtime import Run, Worker, answer, result, start, status

pytestmark = pytest.mark.slow

DESK = "desk/1"


async def converse(graph, reply, given=None, *, store=None):
    """Returns the questions, and the result of the graph after one more replay."""

    async def desk(run: Run) -> object:
        ended = await run_graph(graph, given or {"done": []}, name="desk")
        await run.awaiting("replay", bool)
        return ended["done"] if "done" in ended else [one.text for one in ended["messages"][2:]]

    store, asked = store or MemoryDurable(), []
    await start(store, DESK)
    for _ in range(8):
        await Worker(store, cache=None).settle({"desk": desk})
        if (ended := await result(store, DESK)) is not None:
            return asked, ended.value if isinstance(ended, Finished) else ended
        assert not (await status(store, DESK)).reason
        pending = await questions(store, DESK)
        for question in sorted(pending, key=lambda one: one.key):
            asked.append(question.arguments)
            await answer(store, DESK, question.key, reply(question.arguments))
        if not pending:
            await answer(store, DESK, "replay", True)
    raise AssertionError(f"it keeps asking: {asked}")


class State(TypedDict):
    done: Annotated[list[object], operator.add]


def graph_of(node):
    return StateGraph(State).add_node("ask", node).add_edge(START, "ask").compile()


def in_node(work):
    async def ask(state: State) -> State:
        return {"done": work()}

    return graph_of(ask)


def in_thread(work):
    return graph_of(lambda state: {"done": work()})


def in_subgraph(work):
    return graph_of(in_node(work))


def in_task(work):
    @task
    def ask() -> list[object]:
        return work()

    @entrypoint()
    async def desk(state: State) -> State:
        return {"done": await ask()}

    return desk


def in_entrypoint(work):
    looked_up = []

    @task
    async def look_up() -> None:
        looked_up.append(1)

    @task
    async def keep(done: list[object]) -> list[object]:
        return done

    @entrypoint()
    async def desk(state: State) -> State:
        await look_up()
        assert looked_up == [1]
        return {"done": await keep(work())}

    return desk


PLACES = [in_node, in_thread, in_subgraph, in_task, in_entrypoint]


@dataclass
class Payment:
    amount: int
    id: uuid.UUID


numbers = itertools.count()
WORDINGS = itertools.cycle(["May I pay {}?", "Is it all right to pay {}?", "Pay {} now, or not?"])
QUESTIONS = {
    "plain": lambda amount: amount,
    "id": lambda amount: {"amount": amount, "id": str(uuid.uuid4())},
    "counter": lambda amount: [amount, next(numbers)],
    "time": lambda amount: {"amount": amount, "at": [datetime.now(UTC), time.time()]},
    "text": lambda amount: f"Pay {amount} (id={secrets.token_urlsafe()}, {datetime.now(UTC)})?",
    "class": lambda amount: Payment(amount, uuid.uuid4()),
    "key": lambda amount: {secrets.token_hex(): amount},
    "wording": lambda amount: next(WORDINGS).format(amount),
}
CASES = [(in_node, name) for name in QUESTIONS] + [(place, "id") for place in PLACES[1:]]


@pytest.mark.parametrize(("place", "question"), CASES)
async def test_one_answer_is_enough_for_a_question_that_differs_at_each_run(place, question):
    """A twin."""
    graph = place(lambda: [interrupt(QUESTIONS[question](amount)) for amount in (5, 6)])
    replies = iter(["first", "second"])

    asked, done = await converse(graph, lambda _: next(replies))

    assert (len(asked), done) == (2, ["first", "second"])


@pytest.mark.parametrize(("place", "question"), CASES)
async def test_a_changed_question_is_asked_again(place, question, caplog):
    prices = [5]

    def pay():
        return [prices[-1], interrupt(QUESTIONS[question](prices[-1]))]

    def reply(_):
        prices.append(500)
        return f"answer {len(prices) - 1}"

    asked, done = await converse(place(pay), reply)

    assert (len(asked), done) == (2, [500, "answer 2"])
    assert caplog.text.count("now asks something else") == 1
    assert "make its text in an earlier node" in caplog.text


@pytest.mark.parametrize("place", PLACES)
async def test_the_same_question_twice_gets_two_answers(place):
    """A twin."""
    replies = iter([-1, 30])

    asked, done = await converse(
        place(lambda: [interrupt("age?"), interrupt("age?")]), lambda _: next(replies)
    )

    assert (asked, done) == (["age?", "age?"], [-1, 30])


async def test_one_answer_is_enough_for_a_text_that_a_model_writes():
    """A twin. Two wordings share a word that the shown one lacks, or only their length."""
    texts = ["Is 5 all right?", "May I pay the 5 now?", "Shall we send the 5 today?"]
    wordings = iter(texts)

    asked, done = await converse(in_node(lambda: [interrupt(next(wordings))]), lambda _: True)

    assert (asked, done) == (texts[:1], [True])


async def test_a_question_that_stays_costs_no_extra_run():
    """A twin."""
    runs = []
    await converse(in_node(lambda: [runs.append(1), interrupt("pay?")]), lambda _: True)
    assert len(runs) == 2


@pytest.mark.parametrize(
    "shown",
    [
        lambda now: now.date(),
        lambda now: f"It is {now:%H:%M}.",
        lambda now: (now + timedelta(hours=1)).isoformat(timespec="minutes"),
        lambda now: int(now.timestamp()),
        lambda now: f"REQ-{now:%Y%m%d-%H%M%S} {now:%Y%m%d%H%M%S}",
        lambda now: f"{now:%m/%d/%Y}, {now.hour % 12 or 12}:{now:%M %p}",
        lambda now: now.ctime(),
    ],
    ids=["date", "hour", "expiry", "epoch", "compact", "american", "ctime"],
)
@pytest.mark.parametrize("has_passed", [True, False])
async def test_a_coarse_time_may_move_only_with_the_clock(shown, has_passed, monkeypatch):
    clock = [datetime(2030, 5, 1, 12, tzinfo=UTC)]
    in_question = clock.copy()
    monkeypatch.setattr("durable_ai._langgraph.interrupts._now", lambda: clock[0].timestamp())

    def reply(_):
        in_question[0] = datetime(2030, 5, 4, 15, 30, tzinfo=UTC)
        if has_passed:
            clock[0] = in_question[0]
        return True

    asked, _ = await converse(in_node(lambda: [interrupt(shown(in_question[0]))]), reply)

    assert len(asked) == (1 if has_passed else 2)


@pytest.mark.parametrize("form", ["node", "task"])
async def test_a_text_that_moves_is_answered_once_if_it_is_made_earlier(form):
    now = [datetime(2030, 5, 1, 12, tzinfo=timezone(timedelta(hours=9, minutes=30)))]
    opened = now[0]

    def text() -> str:
        return f"Refund it? Open for {(now[0] - opened).seconds // 60} min, at {now[0]:%I:%M %p}"

    def reply(_):
        now[0] += timedelta(minutes=70)
        return True

    class Refund(State):
        question: str

    @entrypoint()
    async def with_task(state: State) -> State:
        return {"done": [interrupt(await task(text)())]}

    builder = StateGraph(Refund).add_node("word", lambda state: {"question": text()})
    builder.add_node("ask", lambda state: {"done": [interrupt(state["question"])]})
    with_node = builder.add_edge(START, "word").add_edge("word", "ask").compile()

    asked, done = await converse(with_node if form == "node" else with_task, reply)

    assert (asked, done) == (["Refund it? Open for 0 min, at 12:00 PM"], [True])


async def test_a_question_that_a_deploy_puts_in_front_does_not_take_the_answer():
    subjects = ["pay?"]

    def reply(question):
        subjects[:] = ["delete?", "pay?"]
        return question == "pay?"

    asked, done = await converse(in_node(lambda: [interrupt(one) for one in subjects]), reply)

    assert (asked, done) == (["pay?", "delete?"], [False, True])


@pytest.mark.parametrize("is_approved", [False, True])
async def test_a_node_may_skip_a_question_that_is_settled(is_approved, caplog):
    """A twin."""
    open_orders = {"A-7"}

    async def check(state: State) -> Command:
        return Command(goto="pay" if "A-7" in open_orders and interrupt("refund?") else "close")

    def reply(_):
        open_orders.clear()
        return is_approved

    builder = StateGraph(State).add_node(check).add_edge(START, "check")
    builder.add_node("pay", lambda _: {"done": ["paid"]})
    builder.add_node("close", lambda _: {"done": ["closed"]})

    assert await converse(builder.compile(), reply) == (["refund?"], ["closed"])
    assert caplog.text.count(f"{is_approved} under 'desk/1/check/answer' is not used") == 1


async def test_a_denial_outlasts_a_threshold_that_an_edge_reads():
    threshold = [100]

    def reply(_):
        threshold[0] = 1000
        return False

    builder = StateGraph(State)
    builder.add_conditional_edges(START, lambda _: "ask" if threshold[0] < 500 else "pay")
    builder.add_node("ask", lambda _: Command(goto="pay" if interrupt(500) else []))
    builder.add_node("pay", lambda _: {"done": ["paid"]})

    assert await converse(builder.compile(), reply) == ([500], [])


@pytest.mark.parametrize("orders", [[5, 500, 700], [str(uuid.UUID(int=one)) for one in range(3)]])
async def test_branches_that_race_do_not_look_like_a_random_id(orders):
    winners, paid = itertools.cycle(orders), set()

    async def ask(state: State) -> State:
        winner = next(winners)

        async def pay(order: object) -> None:
            for _ in range(0 if order == winner else 3):
                await asyncio.sleep(0)
            if interrupt({"order": order}):
                paid.add(order)

        await asyncio.gather(*map(pay, state["done"]))
        return {"done": []}

    await converse(graph_of(ask), lambda question: question["order"] == orders[0], {"done": orders})

    assert paid == {orders[0]}


async def test_a_branch_may_get_a_random_id_as_its_argument():
    """A twin."""

    def confirm(request: str) -> object:
        return interrupt({"request": request})

    async def ask(state: State) -> State:
        return {"done": [await asyncio.to_thread(confirm, str(uuid.uuid4()))]}

    asked, done = await converse(graph_of(ask), lambda _: True)

    assert (len(asked), done) == (1, [True])


async def test_a_tool_may_fill_in_a_parameter_that_differs_at_each_run():
    """A twin."""

    @tool
    async def pay(amount: int, reference: int | None = None) -> str:
        """Pays an amount."""
        reference = reference or next(numbers)
        return str(interrupt({"amount": amount, "reference": reference}))

    asked, heard = await converse(payments(pay, [5]), lambda _: True, {"messages": ["pay"]})

    assert (len(asked), heard) == (1, ["True"])


def payments(pay, amounts, *, sends=False, has_config=False):
    def model(state: MessagesState) -> MessagesState:
        calls = [{"name": "pay", "args": {"amount": one}, "id": str(one)} for one in amounts]
        return {"messages": [AIMessage("", tool_calls=calls)]}

    def each_call(state: MessagesState):
        calls = state["messages"][-1].tool_calls
        return [Send("tools", [call]) for call in calls] if sends else "tools"

    tools = ToolNode([pay]).with_config(tags=["payments"]) if has_config else ToolNode([pay])
    builder = StateGraph(MessagesState).add_node(model).add_node("tools", tools)
    return builder.add_edge(START, "model").add_conditional_edges("model", each_call).compile()


@pytest.mark.parametrize("question", ["plain", "id", "the same for all"])
@pytest.mark.parametrize("kind", ["async", "thread", "sends", "with_config"])
async def test_each_approved_tool_runs_once(question, kind):
    paid, replies = [], iter([True, False, True])

    def pay(amount: int) -> str:
        """Pays an amount."""
        if amount > 1 and not interrupt(QUESTIONS.get(question, lambda _: "pay?")(amount)):
            return "refused"
        paid.append(amount)
        return "paid"

    @tool("pay")
    async def pay_later(amount: int) -> str:
        """Pays an amount, after a while that differs from run to run."""
        for _ in range(next(numbers) % 5 * 10):
            await asyncio.sleep(0)
        return pay(amount)

    one = tool(pay) if kind == "thread" else pay_later
    graph = payments(one, [1, 5, 500, 700], sends=kind == "sends", has_config=kind == "with_config")
    asked, heard = await converse(graph, lambda _: next(replies), {"messages": ["pay"]})

    assert (len(asked), sorted(paid)) == (3, [1, 5, 700])
    assert heard == ["paid", "paid", "refused", "paid"]


async def test_a_graph_that_is_not_compiled_is_refused(passes):
    async def ask():
        with pytest.raises(Misconfigured, match=r"`compile\(\)` .* not a StateGraph"):
            await run_graph(StateGraph(MessagesState), {})

    assert await passes(ask) == [None, None]


async def test_the_command_of_a_tool_outlasts_the_question_of_its_neighbour():
    """A twin."""

    @tool
    async def pay(amount: int) -> Command:
        """Pays an amount."""
        said = f"{amount}: {amount < 100 or interrupt(amount)}"
        return Command(update={"messages": [ToolMessage(said, tool_call_id=str(amount))]})

    _, heard = await converse(payments(pay, [5, 500]), lambda _: False, {"messages": ["pay"]})

    assert heard == ["5: True", "500: False"]


async def test_the_calls_of_a_tool_node_survive_every_crash():
    @tool
    async def pay(amount: int) -> str:
        """Pays an amount."""
        return f"{amount}: {interrupt(QUESTIONS['id'](amount))}"

    async def desk(run: Run) -> list[str]:
        ended = await run_graph(payments(pay, [5, 500]), {"messages": ["pay"]}, name="desk")
        return [one.text for one in ended["messages"][2:]]

    answers = {"desk/2/tools/answer": True, "desk/2/tools.2/answer": False}
    assert (await crash_everywhere(desk, answers)).value == ["5: True", "500: False"]


async def test_questions_that_were_recorded_without_a_time_keep_their_answers():
    """Their records name neither the call nor the time."""
    paid = []

    @tool
    async def pay(amount: int) -> str:
        """Pays an amount."""
        question = {"amount": amount, "on": "2030-05-04", "id": str(uuid.uuid4())}
        if interrupt(question):
            paid.append(amount)
        return "done"

    store = MemoryDurable()
    await start(store, DESK)
    for step, amount in (("desk/2/tools", 500), ("desk/2/tools.2", 5)):
        shown = {"amount": amount, "on": "2030-05-01", "id": str(uuid.uuid4())}
        await store.arrive(DESK, step, {"interrupt": [shown]})
        await store.arrive(DESK, f"{step}/answer", amount == 5)

    asked, _ = await converse(payments(pay, [5, 500]), None, {"messages": ["pay"]}, store=store)

    assert (asked, paid) == ([], [5])


@pytest.mark.parametrize("place", PLACES)
async def test_an_answer_that_misses_its_schema_is_asked_for_again(place, caplog):
    replies = iter([1, "two", "still two", 2, 3])
    graph = place(lambda: [interrupt(name, response_schema=int) for name in "abc"])

    assert await converse(graph, lambda _: next(replies)) == (list("abbbc"), [1, 2, 3])
    assert ["misses its `response_schema`" in line for line in caplog.messages] == [True] * 2


@pytest.mark.parametrize("place", PLACES)
async def test_a_node_may_catch_the_error_of_such_an_answer(place):
    """A twin."""

    def work():
        try:
            return [interrupt("a", response_schema=int)]
        except ValidationError:
            return ["to a clerk"]

    assert await converse(place(work), lambda _: "one") == (["a"], ["to a clerk"])


async def test_a_tool_s_refused_answer_repeats_no_other_tool():
    paid, replies = [], iter([1, "two", 2])

    @tool
    def pay(to: str) -> int:
        """Pays."""
        paid.append(interrupt(to, response_schema=int))
        return paid[-1]

    calls = [{"name": "pay", "args": {"to": to}, "id": to} for to in "ab"]
    graph = StateGraph(MessagesState).add_node(ToolNode([pay])).add_edge(START, "tools").compile()
    given = {"messages": ["Pay.", AIMessage("", tool_calls=calls)]}

    assert await converse(graph, lambda _: next(replies), given) == (list("abb"), ["1", "2"])
    assert paid == [1, 2]


@pytest.mark.parametrize("place", [in_node, in_entrypoint])
async def test_a_history_that_has_handled_a_refused_answer_keeps_its_path(place, monkeypatch):
    graph, store = place(lambda: [interrupt("a", response_schema=int)]), MemoryDurable()

    async def desk(run: Run) -> object:
        try:
            return await run_graph(graph, {"done": []}, name="desk")
        except ValidationError:
            await run.step("hand over", asyncio.sleep, 0, returns=object)
            return await run.awaiting("clerk", int)

    with monkeypatch.context() as earlier:
        earlier.setattr(
            "durable_ai._langgraph.interrupts.Interrupts.question_behind", lambda *_: None
        )
        await start(store, DESK)
        await Worker(store).settle({"desk": desk})
        [question] = await questions(store, DESK)
        await answer(store, DESK, question.key, "one")
        await Worker(store).settle({"desk": desk})
    await answer(store, DESK, "clerk", 1)
    await Worker(store).settle({"desk": desk})

    assert await result(store, DESK) == Finished(1)
