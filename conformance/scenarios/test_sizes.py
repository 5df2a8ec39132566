"""The size limits at every entry point. [RUN-SIZE]"""

import asyncio
import re
from dataclasses import dataclass
from datetime import timedelta

import pytest

from conformance.scenarios.place import Effect
from conformance.scenarios.rotation import in_memory_and_on, mostly_in_memory
from durable_core import Failed, Finished, Retry, SizeLimits, TooLarge, set_limits
from durable_flow import workflow
from durable_flow._bridge.connection import run_here
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import (
    Again,
    Worker,
    answer,
    ask,
    cancel,
    result,
    revive,
    send,
    signal,
    start,
    start_many,
    tell,
)
from durable_flow.runtime.execution.transactional import TransactionalStep

pytestmark = pytest.mark.slow

LARGE = "x" * 2_000
SMALL = SizeLimits(value=1_000)
REFUSAL = r"2,0\d\d bytes, and the limit is 1,000\. Keep the data in a file"


async def waits(run):
    return await run.awaiting("go", str)


async def settled(store, body):
    await Worker(store).settle(body)
    return await result(store, "w/1")


async def ended(store, body, value=None):
    await start(store, "w/1", value)
    return await settled(store, body)


async def histories(store):
    return [await store.checkpointer.load(f"w/{number}") for number in (1, 2, 3)]


# Clients

CALLS = {
    "start": ("'input' of workflow 'w/2'", lambda to: start(to, "w/2", LARGE)),
    "start with options": (
        "'input' of workflow 'w/2'",
        lambda to: start(to, "w/2", LARGE, delay=timedelta(days=1)),
    ),
    "start_many": (
        "'input' of workflow 'w/3'",
        lambda to: start_many(to, {"w/2": "", "w/3": LARGE}),
    ),
    "start_many, in several parts": (
        "'input' of workflow 'w/3'",
        lambda to: start_many(to, {f"w/{n}": "" for n in (2, *range(4, 600))} | {"w/3": LARGE}),
    ),
    "answer": ("'go' of workflow 'w/1'", lambda to: answer(to, "w/1", "go", LARGE)),
    "signal": ("'later' of workflow 'w/1'", lambda to: signal(to, "w/1", "later", LARGE)),
    "signal with an id": (
        "'go' of workflow 'w/1'",
        lambda to: signal(to, "w/1", "go", LARGE, once="1"),
    ),
    "send": ("workflow 'w/1'", lambda to: send(to, "w/1", LARGE)),
    "send that starts": ("workflow 'w/2'", lambda to: send(to, "w/2", LARGE, start=1)),
    "start by a message": ("workflow 'w/2'", lambda to: send(to, "w/2", 1, start=LARGE)),
    "cancel": ("workflow 'w/1'", lambda to: cancel(to, "w/1", LARGE)),
}


async def refuses_all(client):
    for named, call in CALLS.values():
        with pytest.raises(TooLarge, match=f"{named}.*{REFUSAL}"):
            await call(client)


async def test_each_call_of_a_client_is_refused_and_writes_nothing(durable):
    await ended(durable, waits)
    set_limits(durable, SMALL)
    before = await histories(durable)
    await refuses_all(durable)
    with pytest.raises(TooLarge, match=REFUSAL):
        await ask(durable, "w/1", LARGE, returns=str)
    assert await histories(durable) == before


@pytest.fixture
async def application(place, durable):
    if not hasattr(durable, "guest"):
        pytest.skip("the store is not in the application's database")
    with place.harness.blocking_application(place.at) as opened:
        yield opened


async def joined_to(application, store, calls):
    """Makes the calls as a blocking client does, and commits."""
    guest = await store.guest()

    def in_thread():
        run_here(calls(guest.joined(application.connection)))
        application.commit()

    await asyncio.to_thread(in_thread)


async def test_the_checkpointer_declares_the_coding_that_has_the_limits(durable):
    set_limits(durable, SMALL)
    assert durable.checkpointer.coding.limits is SMALL


async def test_a_joined_client_declares_the_coding_of_its_store(durable, application):
    client = (await durable.guest()).joined(application.connection)
    assert client.coding is durable.checkpointer.coding


async def test_each_joined_call_is_refused_and_writes_nothing(durable, application):
    await ended(durable, waits)
    set_limits(durable, SMALL)
    before = await histories(durable)
    await joined_to(application, durable, refuses_all)
    assert await histories(durable) == before


# Inboxes


async def fills_the_inbox(client):
    for number in range(3):
        await send(client, "w/1", number)
        await signal(client, "w/1", f"later {number}", number)
    with pytest.raises(TooLarge, match=r"'w/1'.*3 unread messages, and the limit is 3. Send less"):
        await send(client, "w/1", 3)
    with pytest.raises(TooLarge, match=r"'later 3' of workflow 'w/1'.*3 unread signals"):
        await signal(client, "w/1", "later 3", 3)


async def test_a_full_inbox_still_takes_what_the_workflow_waits_for(durable):
    set_limits(durable, SizeLimits(messages=3))
    await ended(durable, waits)
    await fills_the_inbox(durable)
    assert (await signal(durable, "w/1", "later 0", 0)).first  # a repeat
    await signal(durable, "w/1", "go", "on", once="1")
    assert await settled(durable, waits) == Finished("on")


async def test_a_transaction_counts_its_own_messages(durable, application):
    set_limits(durable, SizeLimits(messages=3))
    await ended(durable, waits)
    await joined_to(application, durable, fills_the_inbox)


async def test_a_signal_that_was_read_makes_room(durable):
    async def body(run):
        return [await run.awaiting(key, int) for key in ("a", "b", "c")]

    set_limits(durable, SizeLimits(messages=1))
    await start(durable, "w/1")
    await signal(durable, "w/1", "a", 1)
    await settled(durable, body)
    await signal(durable, "w/1", "c", 3)
    await answer(durable, "w/1", "b", 2)
    assert await settled(durable, body) == Finished([1, 2, 3])


async def test_the_check_reads_back_only_to_the_last_message_that_was_read(durable, monkeypatch):
    async def body(run):
        await run.each("before", same, range(100))
        await run.receive("first", int, after=None, limit=1)
        await run.each("after", same, range(10))
        await waits(run)

    await ended(durable, body)
    set_limits(durable, SizeLimits(messages=2))
    await send(durable, "w/1", 0)
    await send(durable, "w/1", 1)
    await settled(durable, body)
    load, lengths = durable.checkpointer.load, []

    async def counted(*arguments, **options):
        lengths.append(len(records := await load(*arguments, **options)))
        return records

    monkeypatch.setattr(durable.checkpointer, "load", counted)
    await send(durable, "w/1", 2)
    with pytest.raises(TooLarge, match=r"2 unread messages"):
        await send(durable, "w/1", 3)
    assert max(lengths) < 100


# Workflows


@dataclass
class Page:
    text: str


async def same(value: object) -> object:
    return value


def steps_with(runs):
    """Returns workflows whose step "large" gives too much, each in another way."""
    often = Retry(first=timedelta(microseconds=1))

    def blocking(*_) -> str:
        runs.append(1)
        return LARGE

    async def text() -> str:
        return blocking()

    async def page() -> Page:
        return Page(blocking())

    async def tells() -> None:
        tell(blocking())

    def plain(run: BlockingRun) -> str:
        return run.step("large", blocking)

    return {
        "async": lambda run: run.step("large", text, retry=often),
        "in a thread": lambda run: run.step("large", blocking, retry=often),
        "typed": lambda run: run.step("large", page),
        "at most once": lambda run: run.step("large", text, at_most_once=True),
        "tell": lambda run: run.step("large", tells, retry=often),
        "each": lambda run: run.each("large", blocking, [1]),
        "plain workflow": {"w": workflow(plain)},
    }


async def fails_for_good(store, body):
    set_limits(store, SMALL)
    failed = await ended(store, body)
    assert await revive(store, "w/1")
    assert await settled(store, body) == failed
    assert re.search(f"'large.*'w/1'.*{REFUSAL}", failed.reason)


@mostly_in_memory("kind", steps_with([]))
async def test_a_step_that_gives_too_much_runs_once(durable, kind):
    """RUN-SIZE-STEP"""
    runs = []
    await fails_for_good(durable, steps_with(runs)[kind])
    assert runs == [1]


async def test_a_transaction_that_gives_too_much_is_undone(place, durable):
    if place.harness.title() == "Redis":
        pytest.skip("a script cannot be undone, so the server records whatever it returns")
    effect = place.effects.add("counter", LARGE)
    await fails_for_good(durable, lambda run: run.transact("large", effect, str))
    assert await place.effects.applied("counter") == 0


async def test_the_writes_of_an_orm_step_that_gives_too_much_are_undone(
    place, durable, application
):
    runs = []

    async def add() -> str:
        runs.append(1)
        application.add("counter")
        return LARGE

    class Step(TransactionalStep):
        def __call__(self):
            self.refuse_call_in_workflow()

        async def attempt(self, recorder, args, kwargs, /):
            try:
                await recorder.record(application.connection, add)
                application.commit()
            finally:
                application.rollback()

    await fails_for_good(durable, lambda run: run.step("large", Step(add)))
    assert (runs, await place.effects.applied("counter")) == ([1], 0)


async def returns_too_much(run):
    return LARGE


async def continues_with_too_much(run):
    return Again(LARGE)


@pytest.mark.parametrize(
    ("body", "named"),
    [
        (returns_too_much, "the result of workflow 'w/1'"),
        (continues_with_too_much, "'input' of workflow 'w/1'"),
        (lambda run: run.child("child", "w/2", LARGE, returns=str), "'input' of workflow 'w/2'"),
        (
            lambda run: run.children("part", "w", ["", LARGE], returns=str),
            "'part 1' of workflow 'w/1'",
        ),
        (
            lambda run: run.awaiting("go", str, timeout=timedelta(days=1), default=LARGE),
            "'go' of workflow 'w/1'",
        ),
    ],
    ids=["result", "Again", "child", "children", "default"],
)
@in_memory_and_on("sqlite")
async def test_a_workflow_that_passes_on_too_much_fails_at_once(durable, body, named):
    set_limits(durable, SMALL)
    failed = await ended(durable, body)
    assert re.search(f"{named}.*{REFUSAL}", failed.reason)
    assert await durable.checkpointer.load("w/2") == {}


async def test_a_long_error_is_shortened_and_not_refused(durable):
    set_limits(durable, SMALL)
    effect = Effect(ValueError("x" * 1_000_000))
    failed = await ended(durable, lambda run: run.step("a", effect, failures=(ValueError,)))
    assert isinstance(failed, Failed)
    assert "ValueError: xxx" in failed.reason
    assert effect.runs == 1


@in_memory_and_on("sqlite")
async def test_the_limit_holds_for_each_child_and_not_for_all_together(durable):
    async def parent(run):
        return len(await run.children("part", "part", ["x" * 100] * 60, returns=str))

    set_limits(durable, SMALL)
    bodies = {"w": parent, "part": lambda run: run.input(str)}
    assert await ended(durable, bodies) == Finished(60)


async def test_what_was_accepted_goes_on_under_a_lower_limit(durable):
    async def body(run):
        if await run.input(str) == "second":
            return len(await run.awaiting("kept", str))
        await run.step("step", same, LARGE)
        await run.child("child", "part/1", LARGE, returns=str)
        await run.awaiting("answer", str)
        await run.awaiting("signal", str)
        await run.receive("message", str, after=None)
        return Again("second")

    bodies = {"w": body, "part": lambda run: run.input(str)}
    await ended(durable, bodies, LARGE)
    await answer(durable, "w/1", "answer", LARGE)
    for key in "kept", "signal":
        await signal(durable, "w/1", key, LARGE)
    await send(durable, "w/1", LARGE)
    set_limits(durable, SizeLimits(value=1_000, messages=1))
    assert await settled(durable, bodies) == Finished(len(LARGE))
    assert await result(durable, "part/1") == Finished(LARGE)
