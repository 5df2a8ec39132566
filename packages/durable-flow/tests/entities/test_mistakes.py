"""Wrong declarations and wrong calls of an entity say what to write."""

from dataclasses import dataclass

import pytest
from entity_bench import DAY, START, Alarm, Bank, Bench, Diary
from pydantic import BaseModel
from workbench import split

from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, current_request, entity, workflow
from durable_flow.entities._records.roles import ENDING, skipped_ending
from durable_flow.runtime import Run, start


async def without_message(run: Run) -> None: ...
async def with_too_many(run: Run, message: int, state: list[int], more: int) -> None: ...
async def with_keyword(run: Run, message: int, *, more: int) -> None: ...
async def without_state(run: Run, message: int) -> None: ...
async def with_state(run: Run, message: int, state: list[int]) -> None: ...
async def async_timers(state): ...
async def with_yield(run: Run, message: int):
    yield


@pytest.mark.parametrize(
    ("function", "options", "advice"),
    [
        (without_message, {}, "takes the run, a message and perhaps a state"),
        (with_too_many, {}, "takes the run, a message and perhaps a state"),
        (with_keyword, {}, "takes the run, a message and perhaps a state"),
        (with_yield, {}, "an entity returns its reply"),
        ("account", {}, r"write @entity or @entity\(name=...\)"),
        (without_state, {"timers": list}, "is a function of the state"),
        (with_state, {"timers": async_timers}, "takes a plain function"),
        (with_state, {"timers": [(START, 1)]}, "takes a plain function"),
        (with_state, {"name": "a/b"}, "name"),
        (with_state, {"retry": 3}, "Retry"),
    ],
)
def test_a_wrong_declaration_is_refused(function, options, advice):
    with pytest.raises(Misconfigured, match=advice):
        entity(**options)(function)


@dataclass(frozen=True)
class Frozen:
    count: int = 0


@dataclass
class WithoutDefault:
    count: int


class FrozenModel(BaseModel, frozen=True):
    count: int = 0


@pytest.mark.parametrize(
    "annotation",
    [int, str, tuple[int, ...], object, Frozen, FrozenModel, WithoutDefault, list | None],
)
async def test_a_state_that_cannot_change_in_place_is_refused_at_the_first_send(annotation):
    @entity
    async def counter(run: Run, step: int, state: annotation) -> None: ...

    bench = Bench()
    with pytest.raises(Misconfigured, match="changes its state in place"):
        await counter.send(bench.store, 1, 1, once="e")
    assert await bench.ids() == []


@pytest.mark.parametrize(
    ("key", "once", "error"),
    [
        ("", "e", ValueError),
        ("k" * 960, "e", ValueError),
        (None, "e", TypeError),
        (1.5, "e", TypeError),
        (1, "", Misconfigured),
        (1, None, Misconfigured),
        (1, True, Misconfigured),
        (1, "e" * 2000, ValueError),
    ],
    ids=lambda value: repr(value)[:12],
)
@pytest.mark.parametrize("call", ["send", "ask"])
async def test_a_wrong_key_or_once_is_refused_before_anything_is_written(call, key, once, error):
    bank = Bank()
    with pytest.raises(error):
        await getattr(bank.account, call)(bank.store, key, 5, once=once)
    assert await bank.ids() == []


async def test_the_longest_key_gets_its_timer():
    """RUN-ENTITY-LINE"""
    bench = Diary()
    key = 1000 * "k"
    while True:
        try:
            await bench.diary.send(bench.store, key, Alarm("ring", START + DAY), once="e")
            break
        except ValueError:
            key = key[1:]
    await bench.work(after=DAY)
    assert (await bench.diary.state(bench.store, key)).heard == [("ring", START + DAY)]


async def test_a_call_without_its_store_shows_the_call():
    with pytest.raises(Misconfigured, match=r"write account.send\(store, key"):
        await Bank().account.send(1, 5, 5, once="e")


async def test_a_split_store_is_refused():
    bank = Bank()
    with pytest.raises(Misconfigured, match="not a split store"):
        await bank.account.send(split(bank.store), 1, 5, once="e")


@pytest.mark.parametrize(
    ("method", "advice"), [("start", "call send"), ("result", "call ask"), ("cancel", "delete")]
)
def test_a_method_of_a_workflow_says_what_to_call_instead(method, advice):
    account = Bank().account
    assert not hasattr(account, method)
    with pytest.raises(Misconfigured, match=advice):
        getattr(account, method)


def test_calling_an_entity_like_a_function_says_what_to_write():
    with pytest.raises(Misconfigured, match="only a worker calls it"):
        Bank().account(5)


async def test_an_entity_without_a_state_has_none_to_read():
    with pytest.raises(Misconfigured, match="has no parameter for a state"):
        await entity(without_state).state(Bench().store, 1)


async def test_a_workflow_has_no_current_request():
    @workflow
    async def plain(run: Run) -> None:
        current_request(run)

    bench = Bench(plain)
    await plain.start(bench.store, 1)
    await bench.work()
    assert "takes the run of an @entity" in await bench.failure()


async def test_the_run_of_a_former_workflow_with_the_same_name_says_so():
    bank = Bank()
    await start(bank.store, "account/1", 100)
    await bank.work()
    assert "give the entity a new name" in await bank.failure()
    with pytest.raises(Misconfigured, match="give the entity a new name"):
        await bank.balance()
    assert await bank.account.delete(bank.store, 1) > 0
    assert await bank.reply(5) == 5


async def test_a_workflow_with_the_id_of_a_request_holds_up_the_key_until_it_is_deleted():
    """RUN-ENTITY-LINE: the line does not fail permanently, as it would then refuse senders."""
    bank = Bank()
    await start(bank.store, "account/1/5", 0, queue="elsewhere")
    await bank.handle(5)
    for _ in range(3):
        await bank.work(after=DAY)
    assert "another workflow has that id" in (await bank.status("account/1")).reason
    await bank.send(7)
    await bank.store.in_queue("elsewhere").delete("account/1/5")
    await bank.work(after=DAY)
    assert await bank.balance() == 12


async def test_a_worker_with_a_workflow_of_the_same_name_leaves_the_key_to_others():
    """RUN-ENTITY-COMMIT: as after a rollback."""
    bank = Bank({5: "step"})
    await bank.handle(100, 5)

    @workflow
    async def account(run: Run) -> str:
        return "a result"

    bank.clock.advance(DAY)
    await bank.worker().settle([account])
    assert "give the worker the @entity itself" in (await bank.status("account/1/5")).reason
    bank.faults.clear()
    await bank.work(after=DAY)
    assert await bank.balance() == 105


async def test_a_job_of_the_same_name_gets_no_on_failure_for_a_skipped_request():
    bank = Bank({5: "step"})
    await bank.handle(5)
    # as from a worker that has died before the store had the outcome
    await bank.store.checkpointer.supply("account/1/5", ENDING, skipped_ending("not wanted"))
    alerts = []

    async def alert() -> None:
        alerts.append("failed")

    @BlockingClient("sqlite:///unused.db").job(name="account", on_failure=alert)
    async def account() -> None: ...

    bank.clock.advance(DAY)
    await bank.worker().settle([account])
    assert (await bank.status("account/1/5")).state == "finished"
    assert alerts == []
