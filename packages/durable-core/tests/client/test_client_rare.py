"""The client's functions in races, with unusual values, and with a minimal joined client."""

import asyncio
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from inspect import signature
from types import SimpleNamespace

import pydantic
import pytest

import durable_core
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import (
    NotAsked,
    NotEncodable,
    Recorded,
    SizeLimits,
    TooLarge,
    Worker,
    ask,
    cancel,
    keys,
    result,
    send,
    set_limits,
    signal,
    start,
)
from durable_core._flow import unparsed
from durable_core.errors import Misconfigured
from durable_core.history._calls import cancel_marks
from durable_core.history.bad_ends import BadEnd, bad_end_key
from durable_core.history.signals import signals_in

DAY = timedelta(days=1)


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


def test_the_stand_in_for_no_parser_changes_no_value():
    value = object()
    assert unparsed(value) is value


async def test_a_signal_that_loses_to_a_rival_is_kept_for_a_later_wait(store, monkeypatch):
    await start(store, "w")
    await Worker(store).settle(lambda run: run.awaiting("ok", str))
    arrive = store.arrive

    async def arrive_second(workflow, key, value, **options):
        await arrive(workflow, key, "rival")
        return await arrive(workflow, key, value, **options)

    monkeypatch.setattr(store, "arrive", arrive_second)
    assert await signal(store, "w", "ok", "mine") == Recorded("rival", first=False)
    assert [one.value for one in signals_in(await store.checkpointer.load("w"))] == ["mine"]


async def test_a_late_signal_that_is_too_large_is_refused_only_if_it_is_awaited(store, clock):
    async def body(run):
        await run.awaiting("ok", str, timeout=DAY, default="no")
        await run.sleep("pause", DAY)
        await asyncio.gather(run.awaiting("ok", str), run.awaiting("other", str))

    async def next_day():
        await Worker(store).settle(body)
        clock.advance(DAY)
        await Worker(store).settle(body)

    set_limits(store, SizeLimits(value=200))
    fits_unwrapped = "x" * 190
    await start(store, "w")
    await next_day()
    assert await signal(store, "w", "ok", fits_unwrapped) == Recorded("no", first=False)
    await next_day()
    with pytest.raises(TooLarge) as refused:
        await signal(store, "w", "ok", fits_unwrapped)
    assert refused.value.key == "ok"


async def test_the_error_of_an_answers_serializer_does_not_quote_the_value(store):
    class Card(pydantic.BaseModel):
        number: str

        @pydantic.field_serializer("number")
        def refuse(self, number):
            raise ValueError(f"{number} is secret")

    await start(store, "w")
    await Worker(store).settle(lambda run: run.awaiting("card", dict))
    with pytest.raises(NotEncodable) as refused:
        await signal(store, "w", "card", Card(number="4111-1111"))
    assert (refused.value.workflow, refused.value.key) == ("w", "card")
    assert "4111-1111" not in f"{refused.value} {refused.value.__cause__}"


async def test_a_delay_before_the_year_1_in_utc_is_refused(store):
    moment = datetime.min.replace(tzinfo=timezone(timedelta(hours=1)))
    with pytest.raises(ValueError, match="delay of workflow 'w' is outside the years 1 to 9999"):
        await start(store, "w", delay=moment)


def test_the_signature_of_send_names_the_default_of_start():
    assert "start: object = NO_START" in str(signature(send))


def test_a_redis_store_that_has_not_registered_sockets_gets_their_urls(monkeypatch):
    redis = SimpleNamespace(value="redis:open", load=lambda: lambda url: f"opens {url}")
    monkeypatch.setattr(
        "importlib.metadata.entry_points", lambda group, name: [redis] if name == "redis" else []
    )
    assert durable_core.open("unix:///never/opened.sock") == "opens unix:///never/opened.sock"
