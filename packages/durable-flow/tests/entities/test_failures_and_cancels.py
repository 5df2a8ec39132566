"""What holds up a key, and what `cancel`, `revive` and `delete` do to a request."""

import itertools
from contextlib import nullcontext, suppress

import pytest
from entity_bench import DAY, HOUR, MINUTE, ONE_ATTEMPT, Bank, Bench, Mortal

from durable_core import Fenced
from durable_flow import Refused, entity
from durable_flow.runtime import Run, cancel, delete, revive, signal

REQUEST = "account/1/5"


async def held_up(place, **options):
    """Returns a bank with 100, whose request for 5 has met a fault, with 7 behind it."""
    bank = Bank({5: place}, **options)
    await bank.handle(100, 5, 7)
    assert await bank.balance() == 100
    return bank


async def check_skipped(bank):
    await bank.work()
    assert (await bank.balance(), bank.mailed) == (107, [100, 7])
    with pytest.raises(Refused, match="was skipped") as raised:
        await bank.reply(5)
    assert raised.value.cancelled
    return raised.value


async def check_handled(bank):
    await bank.work(after=HOUR)
    assert (await bank.balance(), sorted(bank.mailed)) == (112, [5, 7, 100])
    assert bank.booked == [100, 5, 7]
    assert await bank.reply(5) == 105


async def test_a_step_is_retried_until_its_outage_ends():
    """RUN-ENTITY-FAILURE"""
    bank = await held_up("step")
    for _ in range(30):
        await bank.work(after=HOUR)
    bank.faults.clear()
    await check_handled(bank)


@pytest.mark.parametrize("place", ["before", "step", "after"])
async def test_a_failure_holds_up_the_key_until_a_retry(place):
    """RUN-ENTITY-FAILURE: and senders are not refused."""
    bank = Bank({5: place}, retry=ONE_ATTEMPT)
    await bank.handle(100, 5)
    await bank.send(7)
    await bank.work(after=30 * DAY)
    assert await bank.ids(state="failed") == [REQUEST]
    assert (await bank.balance(), bank.mailed) == (100, [100])

    bank.faults.clear()
    await revive(bank.store, REQUEST)
    await bank.work()
    assert await bank.balance() == 112
    await check_handled(bank)


async def test_cancel_skips_a_request_that_has_failed_before_any_step():
    """RUN-ENTITY-CANCEL"""
    bank = await held_up("before")
    await cancel(bank.store, REQUEST, "bad data")
    assert (await check_skipped(bank)).reason == "bad data"


async def test_cancel_skips_such_a_request_also_after_a_fix():
    """RUN-ENTITY-CANCEL"""
    bank = await held_up("before")
    bank.faults.clear()
    await cancel(bank.store, REQUEST)
    await check_skipped(bank)


async def test_a_clock_and_a_sleep_do_not_count_as_steps():
    """RUN-ENTITY-CANCEL"""

    @entity
    async def lazy(run: Run, number: int) -> float:
        await run.now("clock")
        await run.sleep("nap", MINUTE)
        return 1 / number

    bench = Bench(lazy)
    await lazy.send(bench.store, 1, 0, once="e")
    await bench.work()
    await bench.work(after=MINUTE)
    await cancel(bench.store, "lazy/1/e")
    await bench.work()
    assert await bench.ids(state="failed") == []


async def test_cancel_is_ignored_while_a_step_is_retried():
    """RUN-ENTITY-CANCEL"""
    bank = await held_up("step")
    await cancel(bank.store, REQUEST)
    await bank.work(after=HOUR)
    assert await bank.balance() == 100
    bank.faults.clear()
    await check_handled(bank)


async def test_cancel_is_ignored_while_a_step_runs():
    """RUN-ENTITY-CANCEL: also by the calls that read the records again."""

    async def charge(request: str) -> None:
        await cancel(bench.store, request)
        await signal(bench.store, request, "approved", True)

    @entity
    async def till(run: Run, cents: int, paid: list[bool]) -> None:
        await run.step("charge", charge, run.workflow)
        paid.append(await run.awaiting("approved", bool))

    bench = Bench(till)
    await till.send(bench.store, 1, 5, once="e")
    await bench.work()
    assert await till.state(bench.store, 1) == [True]


@pytest.mark.parametrize(
    ("place", "retry"), [("step", ONE_ATTEMPT), ("step", None), ("after", ONE_ATTEMPT)]
)
async def test_cancel_leaves_a_request_failed_that_has_begun_a_step(place, retry, caplog):
    """RUN-ENTITY-CANCEL: and a retry still works."""
    bank = await held_up(place, retry=retry)
    await cancel(bank.store, REQUEST)
    await bank.work()
    assert await bank.ids(state="failed") == [REQUEST]
    assert "cancel it with --give-up durable:request" in caplog.text

    bank.faults.clear()
    await revive(bank.store, REQUEST)
    await check_handled(bank)


async def test_cancel_does_not_skip_a_request_that_has_reached_a_step_since_its_first_failure():
    """RUN-ENTITY-CANCEL"""
    bank = await held_up("before")
    bank.faults[5] = "after"
    await revive(bank.store, REQUEST)
    await bank.work()
    await cancel(bank.store, REQUEST)
    await bank.work()
    assert await bank.ids(state="failed") == [REQUEST]


@pytest.mark.parametrize("after_plain_cancel", [False, True])
@pytest.mark.parametrize(
    ("place", "options", "name"),
    [
        ("step", {}, "book"),
        ("step", {"retry": ONE_ATTEMPT}, "book"),
        ("step", {"retry": None}, "book"),
        ("after", {}, "durable:request"),
        ("before", {}, "durable:request"),
        ("step", {}, "durable:request"),
        ("step", {"retry": ONE_ATTEMPT}, "durable:request"),
    ],
)
async def test_giving_up_skips_a_request(place, options, name, after_plain_cancel, caplog):
    """RUN-ENTITY-CANCEL"""
    bank = await held_up(place, **options)
    if after_plain_cancel and place != "before":
        await cancel(bank.store, REQUEST)
        await bank.work()
    await cancel(bank.store, REQUEST, give_up=name)
    await check_skipped(bank)
    assert "has changed nothing" not in caplog.text


@pytest.mark.parametrize("name", ["book", "boko", "start"])
async def test_giving_up_a_step_that_is_not_open_skips_nothing(name):
    """RUN-ENTITY-CANCEL"""
    bank = await held_up("after")
    await cancel(bank.store, REQUEST, give_up=name)
    await bank.work()
    assert await bank.ids(state="failed") == [REQUEST]


async def test_cancelling_a_line_loses_neither_its_state_nor_its_messages(caplog):
    """RUN-ENTITY-CANCEL: whether it is idle or held up."""
    bank = Bank({5: "before"})
    await bank.handle(100)
    await cancel(bank.store, "account/1")
    await bank.work()
    await bank.handle(5, 7)
    await cancel(bank.store, "account/1", give_up="durable:request")
    await bank.work()
    assert await bank.ids(state="failed") == [REQUEST]
    assert caplog.text.count("is an entity, and ignores a cancellation") == 2

    bank.faults.clear()
    await revive(bank.store, REQUEST)
    await bank.work()
    assert await bank.balance() == 112


async def test_cancelling_a_line_that_has_not_run_yet_loses_no_message():
    """RUN-ENTITY-CANCEL"""
    bank = Bank()
    await bank.send(100, 5)
    await cancel(bank.store, "account/1")
    await bank.send(7)
    await check_handled(bank)


@pytest.mark.parametrize("place", ["before", "step", "after"])
async def test_deleting_an_unfinished_request_skips_it(place):
    """RUN-ENTITY-COMMIT"""
    bank = await held_up(place)
    bank.faults.clear()
    await delete(bank.store, REQUEST)
    await bank.work()
    assert (await bank.balance(), bank.mailed) == (107, [100, 7])


@pytest.mark.slow
async def test_an_interrupted_deletion_of_a_request_can_be_repeated():
    """RUN-ENTITY-COMMIT"""
    for calls in itertools.count():
        bank = await held_up("after")
        operator = Mortal(bank.store, calls)
        with suppress(Fenced):
            await delete(operator.store, REQUEST)
        await bank.work()
        await delete(bank.store, REQUEST)
        await bank.work()
        assert (await bank.balance(), bank.mailed) == (107, [100, 7])
        if not operator.is_dead:
            break


async def leave_alone(_bank):
    pass


async def give_up(bank):
    if await bank.store.result(REQUEST) is None:
        await cancel(bank.store, REQUEST, give_up="durable:request")


@pytest.mark.parametrize(
    "operate",
    [leave_alone, Bank.purge, give_up, lambda bank: delete(bank.store, REQUEST)],
    ids=["nothing", "purge", "give up", "delete"],
)
async def test_a_request_counts_as_a_whole_or_not_at_all_after_any_crash(operate):
    """RUN-ENTITY-COMMIT: whatever an operator does before the next worker comes."""
    for calls in itertools.count():
        bank = Bank()
        await bank.send(5)
        if not await bank.work_until_killed(calls):
            break
        was_shown = await bank.balance() == 5
        if await bank.status(REQUEST):
            await operate(bank)
        await bank.work(after=5 * MINUTE)

        counts = await bank.balance() == 5
        assert counts or not (was_shown or operate in (leave_alone, Bank.purge))
        assert set(bank.mailed) == ({5} if counts else set())
        assert len(await bank.ids("receipt/")) <= 1
        if await bank.status(REQUEST):
            with nullcontext() if counts else pytest.raises(Refused):
                assert await bank.reply(5) == 5
    assert calls > 8


async def test_a_retried_request_keeps_its_state_if_it_is_purged_before_its_line_runs():
    """RUN-ENTITY-COMMIT"""
    bank = await held_up("after")
    bank.faults.clear()
    await revive(bank.store, REQUEST)
    await bank.work_until_killed(10_000, before_call=bank.purge)
    assert (await bank.balance(), bank.booked) == (112, [100, 5, 7])


async def test_a_request_that_is_deleted_while_its_line_looks_at_it_does_not_start_again():
    """RUN-ENTITY-COMMIT: it would book and reply what the state does not show."""
    for point in itertools.count():
        bank = await held_up("before")
        bank.faults.clear()
        calls = itertools.count()

        async def delete_at_point(bank=bank, calls=calls, point=point):
            if next(calls) == point:
                await delete(bank.store, REQUEST)

        bank.clock.advance(HOUR)
        await bank.work_until_killed(10_000, delete_at_point)
        if next(calls) <= point:
            break
        assert (await bank.balance(), bank.booked) == (107, [100, 7])
    assert point > 1
