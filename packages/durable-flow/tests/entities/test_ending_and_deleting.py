"""How a key ends, what an idle one keeps, and what `delete` erases."""

import itertools
from contextlib import suppress

import pytest
from entity_bench import DAY, HOUR, MINUTE, START, Alarm, Bank, Bench, Diary, Mortal

import durable_flow.runtime
from durable_core import Fenced
from durable_core.contract import Recorded
from durable_core.errors import Misconfigured
from durable_flow import current_request, entity, workflow
from durable_flow.fork import fork
from durable_flow.runtime import Run, Worker, cancel
from durable_flow.runtime.events import PassEnded


async def test_an_ended_key_loses_its_state_and_timers_and_retention_deletes_it():
    """RUN-ENTITY-END"""
    diary = Diary()
    await diary.handle("hello", Alarm("ring", START + HOUR), "end")
    await diary.work(after=DAY)
    assert await diary.heard() == []
    await diary.purge()
    assert await diary.ids() == []


@pytest.mark.parametrize("is_waiting", [True, False])
async def test_a_message_after_the_end_gets_a_new_state(is_waiting):
    """RUN-ENTITY-END"""
    diary = Diary()
    await (diary.send if is_waiting else diary.handle)("old", "end")
    await diary.handle("new")
    assert await diary.words() == ["new"]


async def test_a_repeat_after_the_end_runs_nothing():
    """RUN-ENTITY-ONCE"""
    diary = Diary()
    await diary.handle("old", "end")
    await diary.diary.send(diary.store, 1, "old", once=1)
    await diary.work()
    assert await diary.words() == []


async def test_retention_deletes_a_key_whose_state_nobody_has_changed_and_no_other():
    """RUN-ENTITY-END"""

    @entity
    async def counter(run: Run, step: int, steps: list[int]) -> None:
        if step:
            steps.append(step)

    @entity
    async def stateless(run: Run, step: int) -> None: ...

    bench = Bench(counter, stateless)
    await counter.send(bench.store, "looked at", 0, once="e")
    await counter.send(bench.store, "changed", 1, once="e")
    await stateless.send(bench.store, 1, 1, once="e")
    await bench.work()
    await bench.purge()
    assert await bench.ids() == ["counter/changed"]
    assert await counter.state(bench.store, "changed") == [1]


async def test_the_request_that_ends_a_key_still_replies_and_makes_its_calls():
    """RUN-ENTITY-END"""
    bank = Bank()

    @entity
    async def closing(run: Run, cents: int, _state: list[int]) -> str:
        current_request(run).end_entity()
        current_request(run).then(bank.account, 1, cents)
        return "closed"

    bank.functions.append(closing)
    assert await bank.ask(closing, 1, 5, "e") == "closed"
    await bank.work()
    assert await bank.balance() == 5


@pytest.mark.parametrize("by_id", [False, True])
async def test_deleting_a_key_erases_its_state_messages_and_receipts(by_id):
    """RUN-ENTITY-DELETE: and nothing of a key whose id begins alike."""
    bank = Bank({5: "step"})
    await bank.account.send(bank.store, 11, 1, once="e")
    await bank.handle(100, 5, 7)
    if by_id:
        assert await durable_flow.runtime.delete(bank.store, "account/1") > 0
    else:
        assert await bank.account.delete(bank.store, 1) > 0
    bank.faults.clear()
    await bank.work(after=DAY)
    assert await bank.ids("account/") == ["account/11", "account/11/e"]
    assert await bank.account.delete(bank.store, 1) == 0

    await bank.handle(3)
    assert await bank.reply(100) == 103


async def test_deleting_a_key_first_makes_the_calls_that_its_state_shows():
    """RUN-ENTITY-DELETE: wherever its worker has died."""
    for calls in itertools.count():
        bank = Bank()
        await bank.send(5)
        if not await bank.work_until_killed(calls):
            break
        was_shown = await bank.balance() == 5
        await bank.account.delete(bank.store, 1)
        await bank.work(after=HOUR)
        assert await bank.ids("account/") == []
        assert len(await bank.ids("receipt/")) in ({1} if was_shown else {0, 1})


@pytest.mark.slow
async def test_an_interrupted_deletion_can_be_repeated():
    """RUN-ENTITY-DELETE"""
    for calls in itertools.count():
        bank = Bank({5: "before"})
        await bank.handle(100, 5, 7)
        operator = Mortal(bank.store, calls)
        with suppress(Fenced):
            await durable_flow.runtime.delete(operator.store, "account/1")
        await bank.work(after=MINUTE)
        await durable_flow.runtime.delete(bank.store, "account/1")
        await bank.work(after=DAY)
        assert (await bank.ids("account/"), bank.booked) == ([], [100])
        if not operator.is_dead:
            break


async def test_a_key_that_is_deleted_while_its_worker_runs_leaves_nothing():
    """RUN-ENTITY-DELETE"""
    for point in itertools.count():
        bank = Bank()
        calls = itertools.count()

        async def delete_at_point(bank=bank, calls=calls, point=point):
            if next(calls) == point:
                await bank.account.delete(bank.store, 1)

        await bank.send(5)
        await bank.work_until_killed(10_000, delete_at_point)
        if next(calls) <= point:
            break
        await bank.work(after=DAY)
        assert await bank.ids("account/") == [], point


async def test_deleting_a_key_cancels_the_child_of_its_open_request():
    """RUN-ENTITY-DELETE"""

    @workflow
    async def check(run: Run) -> None:
        await run.sleep("nap", DAY)

    @entity
    async def customer(run: Run, name: str, names: list[str]) -> None:
        names.append(name)
        await run.child("check", check, run.idempotency_key("check"))

    bench = Bench(customer, check)
    await customer.send(bench.store, 1, "Ada", once="e")
    await bench.work()
    await customer.delete(bench.store, 1)
    await bench.work()
    (child,) = await bench.ids()
    assert (await durable_flow.runtime.result(bench.store, child)).cancelled


async def test_a_store_that_cannot_list_is_refused_before_anything_is_deleted():
    """RUN-ENTITY-DELETE"""
    bank = Bank()
    await bank.handle(100)

    class WithoutCatalog:
        def __getattr__(self, name):
            if name == "workflows":
                raise AttributeError(name)
            return getattr(bank.store, name)

    with pytest.raises(Misconfigured, match="cannot list its requests"):
        await bank.account.delete(WithoutCatalog(), 1)
    await bank.handle(5)
    assert await bank.balance() == 105


@pytest.mark.parametrize("source", ["account/1", "account/1/100"])
async def test_neither_a_line_nor_a_request_can_be_forked(source):
    bank = Bank()
    await bank.handle(100)
    with pytest.raises(Misconfigured, match="belongs to an entity"):
        await fork(bank.store, source, "account/2", before="book")
    assert await bank.ids("account/2") == []


async def test_an_idle_key_has_no_wakeup_and_a_few_records_after_any_history():
    """RUN-ENTITY-LINE"""
    bank = Bank()
    await bank.handle(1)
    after_one = await bank.status("account/1")
    await cancel(bank.store, "account/1")
    await bank.handle(*range(2, 22), -999)
    after_many = await bank.status("account/1")
    assert (after_many.state, after_many.due) == ("waiting", None)
    assert after_many.records == after_one.records <= 4


async def test_an_idle_key_has_a_wakeup_for_its_first_timer():
    """RUN-ENTITY-LINE"""
    diary = Diary()
    await diary.handle(Alarm("second", START + 90 * DAY), Alarm("first", START + 30 * DAY))
    assert (await diary.status("diary/1")).due == START + 30 * DAY


@pytest.mark.parametrize("begins_anew", [False, True])
async def test_a_request_whose_start_lands_after_the_deletion_does_not_run(begins_anew):
    """RUN-ENTITY-DELETE"""
    bank = Bank()
    await bank.handle(100)
    start_many = bank.store.start_many

    async def start_late(starts):
        del bank.store.start_many
        await bank.account.delete(bank.store, 1)
        if begins_anew:
            await bank.account.send(bank.store, 1, 1, once="new")
        return await start_many(starts)

    bank.store.start_many = start_late
    await bank.account.send(bank.store, 1, 7, once="late")
    await bank.worker().settle(bank.functions)
    assert await bank.ids("account/1/late") == []
    assert (7 in bank.booked, await bank.balance()) == (False, int(begins_anew))


async def test_a_request_that_returns_just_before_the_line_goes_makes_its_calls_and_is_erased():
    """RUN-ENTITY-DELETE"""
    bank = Bank()
    await bank.handle(100)
    await bank.account.send(bank.store, 1, 7, once="late")
    held = []

    async def hold_back(starts):
        held.extend(starts)
        return [Recorded(start.value, True) for start in starts]

    bank.store.start_many = hold_back
    await bank.worker().settle(bank.functions)
    del bank.store.start_many
    delete_records = bank.store.delete

    async def delete_late(workflow):
        if workflow == "account/1":
            await bank.store.start_many(held)
            stop = lambda event: isinstance(event, PassEnded) and worker.drain()  # noqa: E731
            worker = Worker(bank.store, limit=1, observer=stop)
            await worker.run(bank.functions)
        return await delete_records(workflow)

    bank.store.delete = delete_late
    await bank.account.delete(bank.store, 1)
    await bank.work()
    assert await bank.ids("account/") == []
    assert (bank.booked, bank.mailed) == ([100, 7], [100, 7])
