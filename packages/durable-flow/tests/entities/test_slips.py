"""Ordinary slips in an entity's code, and deploys under way, change no result in silence."""

import asyncio
import typing
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime
from functools import cached_property
from uuid import uuid4

import pydantic
import pytest
from entity_bench import DAY, HOUR, START, Bench

from durable_core import GiveUp, NotParsed, Retry, SizeLimits, set_limits
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, BlockingRun, current_request, entity
from durable_flow.entities import _current
from durable_flow.entities._request import calls as _calls
from durable_flow.runtime import Run, cancel


async def test_a_timer_fires_once_if_the_function_changes_its_message():
    """RUN-ENTITY-TIMER"""

    @entity(timers=lambda _: [(START + HOUR, {"type": "ring"})])
    async def bell(run: Run, message: dict, heard: list[str]) -> None:
        heard.append(message.pop("type"))

    bench = Bench(bell)
    await bell.send(bench.store, 1, {"type": "open"}, once="open")
    await bench.work(after=DAY)
    assert await bell.state(bench.store, 1) == ["open", "ring"]


async def test_what_timers_does_to_its_argument_is_not_saved():
    """RUN-ENTITY-TIMER"""

    def timers(heard):
        heard.append("listed")
        yield START + HOUR, "ring"

    @entity(timers=timers)
    async def bell(run: Run, word: str, heard: list) -> None:
        heard.append(word)

    bench = Bench(bell)
    await bell.send(bench.store, 1, "open", once="open")
    await bench.work(after=DAY)
    assert await bell.state(bench.store, 1) == ["open", "ring"]


@pytest.mark.parametrize("before_rollback", [HOUR / 2, 2 * HOUR], ids=["pending", "fired"])
async def test_a_request_on_an_old_worker_neither_loses_nor_repeats_a_timer(before_rollback):
    """RUN-ENTITY-DEPLOY"""

    async def bell(run: Run, word: str, heard: list[str]) -> None:
        heard.append(word)

    old, new = entity(bell), entity(bell, timers=lambda _: [(START + HOUR, "ring")])
    bench = Bench(new)
    await new.send(bench.store, 1, "open", once="open")
    await bench.work(after=before_rollback)
    bench.functions = [old]
    await old.send(bench.store, 1, "old", once="old")
    await bench.work()
    bench.functions = [new]
    await bench.work(after=DAY)
    assert (await new.state(bench.store, 1)).count("ring") == 1
    await new.send(bench.store, 1, "new", once="new")
    await bench.work(after=DAY)
    assert (await new.state(bench.store, 1)).count("ring") == 1


@dataclass
class Deposit:
    cents: int


@dataclass
class Withdraw:
    cents: int


@dataclass
class Bonus(Deposit): ...


@pytest.mark.parametrize("message", [Withdraw(5), Bonus(5)], ids=["same fields", "subclass"])
@pytest.mark.parametrize("declared", [Deposit, Deposit | str, typing.Annotated[Deposit | str, 1]])
async def test_a_class_that_the_annotation_lacks_is_refused(declared, message):
    """RUN-ENTITY-MESSAGE"""

    @entity
    async def account(run: Run, message: declared) -> None: ...

    bench = Bench(account)
    with pytest.raises(Misconfigured, match=f"class {type(message).__name__}: add the class"):
        await account.send(bench.store, 1, message, once="e")
    assert await bench.ids() == []


async def test_a_base_class_is_not_read_as_its_subclass():
    """RUN-ENTITY-MESSAGE"""

    @entity
    async def account(run: Run, message: Bonus) -> None: ...

    with pytest.raises(Misconfigured, match="class Deposit: add the class"):
        await account.send(Bench().store, 1, Deposit(5), once="e")


@dataclass
class Reminder:
    heard: int = field(compare=False)
    token: str = field(default_factory=lambda: uuid4().hex, compare=False)


async def test_a_timer_fires_once_with_the_latest_values_of_uncompared_fields():
    """RUN-ENTITY-TIMER"""

    @entity(timers=lambda heard: [(START + HOUR, Reminder(len(heard)))])
    async def bell(run: Run, message: Reminder | int, heard: list[int]) -> None:
        heard.append(message.heard if isinstance(message, Reminder) else message)

    bench = Bench(bell)
    for number in 10, 20:
        await bell.send(bench.store, 1, number, once=number)
    await bench.work(after=DAY)
    assert await bell.state(bench.store, 1) == [10, 20, 2]


async def test_cancel_skips_a_request_that_has_awaited_a_cancelled_task():
    """RUN-ENTITY-CANCEL"""

    @entity
    async def racer(run: Run, word: str, heard: list[str]) -> None:
        if word == "bad":
            task = asyncio.create_task(asyncio.Event().wait())
            task.cancel()
            await task
        heard.append(word)

    bench = Bench(racer)
    for word in "bad", "good":
        await racer.send(bench.store, 1, word, once=word)
    await bench.work()
    await cancel(bench.store, racer.id(1, "bad"))
    await bench.work()
    assert await racer.state(bench.store, 1) == ["good"]


async def test_named_tuples_with_the_same_fields_keep_their_class():
    """RUN-ENTITY-MESSAGE"""
    add = typing.NamedTuple("Add", [("item", str)])  # noqa: UP014
    remove = typing.NamedTuple("Remove", [("item", str)])  # noqa: UP014

    @entity
    async def basket(run: Run, message: add | remove) -> str:
        return type(message).__name__

    assert await Bench(basket).ask(basket, 1, remove("tea"), "e") == "Remove"


async def test_a_worker_warns_of_a_field_of_a_message_that_its_class_lacks(caplog):
    def version(kind):
        @entity
        async def account(run: Run, message: kind) -> None: ...

        return account

    later = make_dataclass("Deposit", [("cents", int), ("currency", str)])
    bench = Bench(version(Deposit))
    for once in 1, 2:
        await version(later).send(bench.store, 1, later(1, "JPY"), once=once)
    await bench.work()
    assert caplog.text.count("ignores the field 'currency' of a message") == 1


@dataclass
class Unannotated:
    count = 0


@dataclass
class SetLater:
    def __post_init__(self):
        self.count = 0


class Excluded(pydantic.BaseModel):
    count: int = pydantic.Field(0, exclude=True)


@dataclass
class Shared:
    count = []  # noqa: RUF012


async def test_a_change_of_a_list_that_all_keys_share_fails_the_request():
    """RUN-ENTITY-WHOLE"""

    @entity
    async def counter(run: Run, word: str, state: Shared) -> None:
        state.count.append(word)

    bench = Bench(counter)
    await counter.send(bench.store, 1, "tick", once="e")
    await bench.work()
    assert "a change of Shared.count, which all keys share" in await bench.failure()


@pytest.mark.parametrize("kind", [Unannotated, SetLater, Excluded])
async def test_a_change_of_an_attribute_that_is_not_stored_fails_the_request(kind):
    """RUN-ENTITY-WHOLE"""

    @entity
    async def counter(run: Run, word: str, state: kind) -> None:
        state.count += 1

    bench = Bench(counter)
    await counter.send(bench.store, 1, "tick", once="e")
    await bench.work()
    assert "entity 'counter/1' would lose state.count: " in await bench.failure()


@dataclass
class Derived:
    prices: list[int] = field(default_factory=list)

    def __post_init__(self):
        self.first_count, self.guard = len(self.prices), object()

    @cached_property
    def total(self):
        return sum(self.prices)


async def test_twin_attributes_that_a_state_derives_from_its_fields_are_no_change():
    """RUN-ENTITY-WHOLE"""

    @entity
    async def cart(run: Run, price: int, state: Derived) -> int:
        before = state.total
        state.prices.append(price)
        return before + price

    bench = Bench(cart)
    assert [await bench.ask(cart, 1, price, price) for price in (1, 2)] == [1, 3]


async def test_a_state_may_be_annotated_with_a_generic_of_typing():
    @entity
    async def cart(run: Run, item: str, state: typing.Dict[str, int]) -> None:  # noqa: UP006
        state[item] = 1

    bench = Bench(cart)
    await bench.ask(cart, 1, "tea", "e")
    assert await cart.state(bench.store, 1) == {"tea": 1}


@pytest.mark.parametrize("listed", [START, [(datetime.max.replace(tzinfo=START.tzinfo),)]])
async def test_timers_that_are_no_pairs_fail_the_request_with_the_form_to_write(listed):
    @entity(timers=lambda _: listed)
    async def bell(run: Run, word: str, heard: list[str]) -> None: ...

    bench = Bench(bell)
    await bell.send(bench.store, 1, "open", once="open")
    await bench.work()
    assert "each timer is a pair" in await bench.failure()


async def test_a_returned_give_up_fails_the_request():
    @entity
    async def account(run: Run, cents: int, state: list[int]):
        state.append(cents)
        return GiveUp("not covered")

    bench = Bench(account)
    await account.send(bench.store, 1, 5, once="e")
    await bench.work()
    assert "raise GiveUp" in await bench.failure()


async def test_a_reply_that_does_not_fit_says_that_the_message_was_handled():
    @entity
    async def account(run: Run, cents: int, state: list[int]) -> int:
        state.append(cents)

    with pytest.raises(NotParsed, match="was handled all the same"):
        await Bench(account).ask(account, 1, 5, "e")


async def test_a_full_inbox_does_not_keep_a_key_from_sending_to_itself():
    """RUN-ENTITY-LINE"""

    @entity
    async def echo(run: Run, times: int, heard: list[int]) -> None:
        heard.append(times)
        for _ in range(times):
            current_request(run).then(echo, 1, 0)

    bench = Bench(echo)
    set_limits(bench.store, SizeLimits(messages=2))
    await echo.send(bench.store, 1, 4, once="e")
    await bench.work()
    assert await echo.state(bench.store, 1) == [4, 0, 0, 0, 0]


async def test_a_job_with_a_waiting_key_runs_once_after_a_lost_reply(monkeypatch):
    """RUN-ENTITY-THEN"""
    runs = []

    @BlockingClient("memory://").job(name="reindex", retry=Retry())
    async def reindex() -> None:
        runs.append(None)

    @entity
    async def page(run: Run, text: str) -> None:
        current_request(run).then(reindex.options(waiting_key=1))

    write = _calls.Request.write

    async def lose_reply(*arguments):
        monkeypatch.undo()
        await write(*arguments)
        raise ConnectionError

    monkeypatch.setattr(_calls.Request, "write", lose_reply)
    bench = Bench(page, reindex)
    await page.send(bench.store, 1, "new", once="e")
    await bench.work()
    await bench.work(after=HOUR)
    assert len(runs) == 1


async def test_a_plain_function_that_fails_leaves_no_request_in_memory():
    @entity
    def broken(run: BlockingRun, word: str) -> None:
        raise KeyError(current_request(run).key)

    bench = Bench(broken)
    await broken.send(bench.store, 1, "go", once="e")
    await bench.work()
    assert (await bench.failure(), _current.requests) == ("KeyError: '1'", {})
