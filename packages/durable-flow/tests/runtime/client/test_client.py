"""What an application does from outside: start, result, fork and open."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from types import SimpleNamespace
from typing import Literal, assert_type

import pydantic
import pytest

import durable_core
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import keys, optional
from durable_core.contract import Client, Failed, Finished, Recorded, Turn, Wait
from durable_core.errors import (
    GiveUp,
    Misconfigured,
    NotAsked,
    NotEncodable,
    NotParsed,
    ReservedKey,
)
from durable_core.parsing import Parser
from durable_flow.runtime import Again, Run, Worker, ask, cancel, client, result, send, start
from durable_flow.runtime._values.wait_types import split_type
from durable_flow.runtime.client import Store
from durable_flow.runtime.history._calls import cancel_marks
from durable_flow.runtime.history.bad_ends import BadEnd, bad_end_key

ZERO = timedelta(0)
SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)
DAY = timedelta(days=1)


@pytest.fixture
def durable() -> MemoryDurable:
    return MemoryDurable(clock=ManualClock())


async def turn_of(durable: MemoryDurable) -> Turn:
    (turn,) = await durable.begin(ZERO, MINUTE)
    return turn


# -------------------------------------------------------------------------------------------- start


async def test_start_records_the_input_and_wakes_the_workflow(durable: MemoryDurable) -> None:
    """RUN-START: `start` is `arrive` under the key `input`."""
    assert await client.start(durable, "greet/1", {"name": "ada"}) == Recorded(
        {"name": "ada"}, True
    )
    turn = await turn_of(durable)
    assert turn.holder.workflow == "greet/1"
    assert await durable.checkpointer.load("greet/1") == {"input": {"name": "ada"}}


async def test_start_ahead_overtakes_those_that_came_before(durable: MemoryDurable) -> None:
    """RUN-START"""
    await client.start(durable, "a")
    await client.start(durable, "urgent", ahead=MINUTE)
    assert (await turn_of(durable)).holder.workflow == "urgent"


async def test_start_without_a_value_starts_with_none(durable: MemoryDurable) -> None:
    """RUN-START: a workflow that needs no input has one all the same."""
    assert await client.start(durable, "w") == Recorded(None, True)


async def test_a_second_start_learns_what_the_first_one_gave(
    durable: MemoryDurable, caplog: pytest.LogCaptureFixture
) -> None:
    """RUN-START, ANY-REPEAT: the first input stands, which the log says, and an equal one is no
    conflict.
    """
    await client.start(durable, "w", 1)
    assert await client.start(durable, "w", 1) == Recorded(1, True)
    assert not caplog.messages
    assert await client.start(durable, "w", 2) == Recorded(1, False)
    assert caplog.messages == [
        (
            "w was started before with another input, and keeps it: if this is new work and not a "
            "repeat, take another id"
        )
    ]


async def test_a_repeated_start_is_not_blamed_for_the_input_of_again(
    durable: MemoryDurable, caplog: pytest.LogCaptureFixture
) -> None:
    """RUN-START"""

    async def count(run: Run) -> Again[int] | int:
        return await run.input(int) or Again(5)

    await client.start(durable, "w", 0)
    async with Worker(durable).running(count):
        assert await client.result(durable, "w", wait=MINUTE) == Finished(5)
    await client.start(durable, "other", 1)
    assert await client.start(durable, "w", 0) == Recorded(5, False)
    await client.start_many(durable, {"w": 0, "other": 0})
    (warning,) = caplog.messages
    assert warning.startswith("other was started before with another input, and keeps it")


async def test_an_input_that_cannot_be_stored_starts_nothing(durable: MemoryDurable) -> None:
    """CDC-REFUSE: refused by name, and nobody is woken."""
    with pytest.raises(NotEncodable, match="'input' of workflow 'w'"):
        await client.start(durable, "w", {1, 2})
    assert await durable.begin(ZERO, MINUTE) == []


# ------------------------------------------------------------------------------------------- answer


@dataclass
class Approval:
    by: str


class Mood(Enum):
    GOOD = "good"
    BAD = 0


class Share(Enum):
    HALF = 0.5
    ALL = 1.0


class Plan(Enum):
    FREE = {"name": "for all", "price": 0}  # noqa: RUF012 - a member is no default


class Tolerant(Enum):
    GOOD = "good"

    @classmethod
    def _missing_(cls, value: object) -> Tolerant:
        return cls(str(value).lower())


@pytest.mark.parametrize(
    ("parse", "wanted", "fits", "wrong"),
    [
        (bool, "bool", [True], ["yes", 1, None]),
        (int, "int", [3], [True, 3.0, "3"]),
        (float, "float", [3, 3.5], [True, "3"]),
        (Decimal, "str", [Decimal(3), "3"], [3]),
        (list[int], "list", [[1], (1,)], [1]),
        (Approval, "dict", [Approval("ada"), {"by": "ada"}], ["ada", True]),
        (pydantic.create_model("Approved", by=(str, ...)), "dict", [{"by": "ada"}], ["ada", True]),
        (pydantic.RootModel[list[int]], "", [[1]], []),
        (Mood, '"good"|0', [Mood.GOOD, 0], ["bad", False]),
        (Tolerant, "str", ["Good"], [1]),
        (Literal["yes", "not now"], r'"yes"|"not\u0020now"', ["not now"], ["no", True]),
        (Literal["später"], '"später"', ["später"], ["spater"]),
        (Share, "0.5|1.0", [1, 1.0, Share.HALF], [2, True]),
        (
            Plan,
            r'{"name":"for\u0020all","price":0}',
            [{"price": 0, "name": "for all"}],
            [{"price": 0}],
        ),
        (bool | str, "bool|str", [False, "not now"], [1]),
        (int | None, "int|null", [1, None], ["x"]),
        (int | pydantic.RootModel[list[int]], "", [[1]], []),
        (optional(bool), "", [None, True], []),
    ],
    ids=lambda given: getattr(given, "__name__", ""),
)
async def test_an_answer_of_another_type_is_refused(
    durable: MemoryDurable,
    parse: Parser[object],
    wanted: str,
    fits: list[object],
    wrong: list[object],
) -> None:
    """RUN-ANSWER: where the store shows which type is asked for, and nothing is changed."""

    async def body(run: Run) -> None:
        await run.awaiting("a", parse)

    for number, value in enumerate([*wrong, *fits]):
        await client.start(durable, f"w/{number}")
        await Worker(durable).settle(body)
        found = await client.status(durable, f"w/{number}")
        assert found is not None
        assert [split_type(wait.type)[0] for wait in found.waiting] == [wanted]
        if number < len(wrong):
            with pytest.raises(NotAsked, match="and was answered with"):
                await client.answer(durable, f"w/{number}", "a", value)
            assert list(await durable.checkpointer.load(f"w/{number}")) == ["input"]
        else:
            assert (await client.answer(durable, f"w/{number}", "a", value)).first


@pytest.mark.parametrize(
    ("wanted", "said"),
    [
        ("bool", "of type bool"),
        ("bool|str", "of type bool or str"),
        (r'"yes"|"not\u0020now"', '"yes" or "not now"'),
        ("|".join(["1"] * 1_000), "1 or " * 100 + "..."),
    ],
)
def test_the_refusal_of_an_answer_says_what_is_allowed(wanted: str, said: str) -> None:
    """RUN-ANSWER: in words for whoever gave it."""
    refused = NotAsked("w", "a", "waiting", ("a",), wanted, "1")
    assert str(refused) == f"'a' of workflow 'w' has to be {said}, and was answered with 1"


# ------------------------------------------------------------------------------------------- revive


async def test_a_revived_workflow_goes_on_from_its_records(durable: MemoryDurable) -> None:
    """SCH-READY-EVENTUALLY: only a failed one does, and nothing is made of an unknown id."""
    is_mended, charged = False, list[int]()

    async def charge() -> int:
        charged.append(1)
        return len(charged)

    async def body(run: Run) -> int:
        paid = await run.step("charge", charge)
        if not is_mended:
            raise GiveUp("no such item")
        return paid

    assert not await client.revive(durable, "w")
    assert await client.status(durable, "w") is None
    await client.start(durable, "w")
    await Worker(durable).settle(body)
    assert await client.result(durable, "w") == Failed("no such item")
    is_mended = True
    assert await client.revive(durable, "w")
    await Worker(durable).settle(body)
    assert await client.result(durable, "w") == Finished(1)
    assert not await client.revive(durable, "w")


# ------------------------------------------------------------------------------------------- result


async def test_a_result_is_none_while_the_workflow_is_not_finished(durable: MemoryDurable) -> None:
    """DUR-RESULT: unknown, due, at work: `None`, at once."""
    assert await client.result(durable, "w", str) is None
    await client.start(durable, "w")
    assert await client.result(durable, "w", str) is None
    await turn_of(durable)
    assert await client.result(durable, "w", str) is None


async def test_a_result_is_parsed(durable: MemoryDurable) -> None:
    """DUR-RESULT, RUN-PARSE: the outcome crosses the parser, and its refusal names the workflow."""
    await client.start(durable, "w")
    await durable.finish(await turn_of(durable), "hello")
    assert_type(await client.result(durable, "w", str), Finished[str] | Failed | None)
    assert await client.result(durable, "w", str) == Finished("hello")
    with pytest.raises(NotParsed, match="the result of workflow 'w' holds a value that is not"):
        await client.result(durable, "w", int)


async def test_an_outcome_of_none_is_an_outcome(durable: MemoryDurable) -> None:
    """DUR-RESULT: `Finished(None)` is not `None`."""
    await client.start(durable, "w")
    await durable.finish(await turn_of(durable), None)
    assert await client.result(durable, "w", type(None)) == Finished(None)


async def test_a_workflow_that_was_given_up_has_failed(
    durable: MemoryDurable, caplog: pytest.LogCaptureFixture
) -> None:
    """DUR-RESULT: the reason is the result, whatever the parser.

    A program that was mended learns why it still fails.
    """
    await client.start(durable, "w")
    await durable.fail(await turn_of(durable), "no such shop", None)
    assert await client.result(durable, "w", str) == Failed("no such shop")
    assert not caplog.messages
    assert await client.result(durable, "w", str, wait=MINUTE) == Failed("no such shop")
    assert caplog.messages == ["w has failed, and does not run again until revive(store, 'w')"]


async def test_a_waiting_result_comes_when_the_workflow_finishes() -> None:
    """DUR-RESULT: with a wait it returns as soon as there is an outcome."""
    durable = MemoryDurable()
    await client.start(durable, "w")
    turn = await turn_of(durable)
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(client.result(durable, "w", int, wait=timedelta(hours=1)))
        await asyncio.sleep(0)
        await durable.finish(turn, 3)
    assert waiting.result() == Finished(3)


async def test_a_waiting_result_ends_with_the_wait() -> None:
    """DUR-RESULT: when the wait is over there is none, by the store's own clock where it has
    one.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    await client.start(durable, "w")
    waiting = asyncio.create_task(client.result(durable, "w", int, wait=MINUTE))
    while not waiting.done():
        clock.advance(timedelta(seconds=20))
        for _ in range(10):
            await asyncio.sleep(0)
    assert waiting.result() is None
    assert clock.monotonic() >= 60


async def test_a_result_refuses_what_could_not_be_asked(durable: MemoryDurable) -> None:
    """ANY-VALID, RUN-PARSE: a bad id and a bad parser are refused before the store is asked."""
    with pytest.raises(ValueError):
        await client.result(durable, "", str)
    with pytest.raises(Misconfigured):
        await client.result(durable, "w", complex)
    assert await client.result(durable, "w", str, wait=-SECOND) is None


# --------------------------------------------------------------------------------------------- open


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give a folder in which Python looks for modules and distributions."""
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path])
    return tmp_path


def install(folder: Path, name: str, scheme: str, opener: str) -> None:
    """Install a distribution with a store, as an installer would."""
    info = folder / f"{name.replace('-', '_')}-1.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n")
    (info / "entry_points.txt").write_text(f"[durable.stores]\n{scheme} = {opener}\n")


STORE = """
from contextlib import asynccontextmanager
from durable_conformance.memory import MemoryDurable

@asynccontextmanager
async def open(url, /, *, queue="default"):
    yield MemoryDurable(queue=f"{url} {queue}")
"""


async def test_open_finds_the_installed_store_by_its_scheme(folder: Path) -> None:
    """Opening: the entry point of the URL's scheme gets the URL as it is, and the options."""
    (folder / "drawer_store.py").write_text(STORE)
    install(folder, "durable-drawer", "drawer", "drawer_store:open")
    async with client.open("drawer://Desk/2?x=1", queue="slow") as durable:
        assert_type(durable, Store)
        assert "queue='drawer://Desk/2?x=1 slow'" in repr(durable)
        await client.start(durable, "w", 1)
    async with client.open("DRAWER://Desk/2") as durable:
        assert "DRAWER://Desk/2 default" in repr(durable)
    with pytest.raises(TypeError, match="lease"):
        client.open("drawer://Desk/2", lease=SECOND)


async def test_two_stores_for_one_scheme_are_refused(folder: Path) -> None:
    """Opening: nobody guesses which of two is meant."""
    install(folder, "durable-box", "box", "box_store:open")
    install(folder, "durable-chest", "box", "chest_store:open")
    with pytest.raises(Misconfigured, match="box_store:open, chest_store:open"):
        client.open("box://here")


@pytest.mark.parametrize(
    ("scheme", "distribution"),
    [
        ("sqlite", "durable-sqlite"),
        ("postgresql", "durable-postgres"),
        ("postgres", "durable-postgres"),
        ("redis", "durable-redis"),
        ("rediss", "durable-redis"),
    ],
)
def test_open_names_the_distribution_to_install(
    scheme: str, distribution: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Opening: without the store the error says what to type, and does not show the URL's
    password.
    """
    monkeypatch.setattr(sys, "path", [entry for entry in sys.path if "site-packages" not in entry])
    with pytest.raises(
        Misconfigured, match=f": install {distribution} .* not from PyPI"
    ) as refused:
        client.open(f"{scheme}://user:hunter2@host/db")
    assert "hunter2" not in str(refused.value)


@pytest.mark.parametrize("url", ["", "shop", "://x", "carrier-pigeon://roof"])
def test_open_refuses_what_is_no_store(url: str) -> None:
    """Opening: a word or an unknown scheme is told what a URL looks like."""
    with pytest.raises(Misconfigured, match="sqlite"):
        client.open(url)


def test_a_durable_is_a_client(durable: MemoryDurable) -> None:
    """DUR-JOINED: `start` takes a whole durable and a joined client alike, and both refuse reserved
    keys.
    """
    as_client: Client = durable
    with pytest.raises(ReservedKey):
        asyncio.run(as_client.arrive("w", keys.OUTCOME, 1))


async def test_a_store_that_cannot_join_a_transaction_says_so() -> None:
    """DUR-JOINED: and what to do instead."""
    with pytest.raises(
        Misconfigured,
        match="MemoryDurable cannot write in a transaction of yours: start the workflow after",
    ):
        client.joined(MemoryDurable(), object())


async def test_answer_is_taken_beside_a_long_step() -> None:
    """RUN-AWAIT-ASKED: the store hears what the body waits for, though its pass goes on.

    A slow one is told once.
    """
    is_answered, told = asyncio.Event(), list[object]()

    class Slow(MemoryDurable):
        async def renew(
            self, turn: Turn, /, *, waiting: Sequence[Wait] | None = None
        ) -> Turn | None:
            told.append(waiting)
            await asyncio.sleep(0.1)
            return await super().renew(turn, waiting=waiting)

    durable = Slow()

    async def body(run: Run) -> bool:
        async with asyncio.TaskGroup() as group:
            approved = group.create_task(run.awaiting("approved", bool))
            await run.step("print", is_answered.wait, returns=bool)
        return approved.result()

    await client.start(durable, "order/1")
    async with asyncio.timeout(60), Worker(durable).running({"order": body}):
        while (found := await client.status(durable, "order/1")) is None or not found.waiting:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        assert (found.state, len(told)) == ("running", 1)
        await client.answer(durable, "order/1", "approved", True)
        is_answered.set()
        assert await client.result(durable, "order/1", wait=timedelta(minutes=1)) == Finished(True)


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def store(clock):
    return MemoryDurable(clock=clock)


@pytest.fixture
def joined(store):
    """A third party's joined client, which can only write."""
    names = ("arrive", "deliver", "delete", "start_many", "deliver_or_start")
    return SimpleNamespace(**{name: getattr(store, name) for name in names})


async def next_turn(store):
    [turn] = await store.begin(timedelta(0), DAY)
    return turn


async def test_a_joined_client_leaves_the_request_to_cancel(store, joined):
    await start(store, "w")
    await cancel(joined, "w", "why")
    assert (await store.checkpointer.load("w"))[keys.CANCEL] == "why"


async def test_a_joined_client_cannot_ask(joined):
    with pytest.raises(Misconfigured, match="cannot reply to a message in an open transaction"):
        await ask(joined, "w", "question")


async def test_a_joined_client_moves_a_queued_workflow_ahead(store, joined, clock):
    await start(store, "first")
    clock.advance(timedelta(seconds=1))
    await start(store, "second")
    await start(joined, "second", ahead=DAY)
    assert (await next_turn(store)).holder.workflow == "second"


async def test_a_joined_client_allows_that_another_input_is_from_again(store, joined, caplog):
    await start(store, "w", 1)
    assert await start(joined, "w", 2) == Recorded(1, first=False)
    assert "another input, unless that is from Again" in caplog.text


async def test_giving_up_succeeds_if_that_alone_ends_the_workflow(store, monkeypatch):
    await start(store, "w")
    turn, arrive = await next_turn(store), store.arrive

    async def arrive_late(workflow, key, value, **options):
        if key == keys.CANCEL:
            await store.finish(turn, None)
        return await arrive(workflow, key, value, **options)

    monkeypatch.setattr(store, "arrive", arrive_late)
    await cancel(store, "w", give_up="refund")
    assert keys.CANCEL not in await store.checkpointer.load("w")


@pytest.mark.parametrize(("has_failed", "marks"), [(True, ["second"]), (False, [])])
async def test_a_second_cancel_covers_later_calls_until_the_end(store, has_failed, marks):
    await send(store, "w", "early", start=1)
    await cancel(store, "w", "first")
    await send(store, "w", "late", start=2)
    turn = await next_turn(store)
    await (store.fail(turn, "why", None) if has_failed else store.finish(turn, None))
    with suppress(NotAsked):
        await cancel(store, "w", "second")
    assert [mark.value for mark in cancel_marks(await store.checkpointer.load("w"))] == marks


async def test_the_failure_of_an_earlier_call_is_no_result_and_is_not_watched(monkeypatch):
    store, job = MemoryDurable(), "job/waiting:a"
    for number in range(2):
        await send(store, job, None, start=number)
    await store.checkpointer.supply(job, bad_end_key(1), BadEnd("why", False, "").as_record())
    await store.fail(await next_turn(store), "why", None)
    monkeypatch.setattr(store, "watch", None)  # it would return immediately, again and again
    assert await result(store, job, wait=timedelta(milliseconds=50)) is None


def test_a_redis_store_that_has_not_registered_sockets_gets_their_urls(monkeypatch):
    redis = SimpleNamespace(value="redis:open", load=lambda: lambda url: f"opens {url}")
    monkeypatch.setattr(
        "importlib.metadata.entry_points", lambda group, name: [redis] if name == "redis" else []
    )
    assert durable_core.open("unix:///never/opened.sock") == "opens unix:///never/opened.sock"
