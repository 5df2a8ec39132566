"""What wakes a failing workflow does not use up its attempts."""

import asyncio
import sys
from datetime import timedelta

import pytest
from combining import in_turn
from outages import POLICY, SECOND, Outage, W

from durable_core import Failed, Finished, Retry
from durable_flow.fork import fork
from durable_flow.runtime import Again, answer, cancel, revive, send, signal, start
from durable_flow.runtime.history._backoffs import count_backoffs

EVENTS = 12


def with_answers(outage):
    async def save_vote(run, number):
        await run.awaiting(f"vote {number}", bool)
        await run.step(f"save {number}", outage.save)

    return for_each_event(save_vote)


def with_children(outage):
    async def save_result(run, number):
        await run.child(f"child {number}", f"child/{number}", returns=bool)
        await run.step(f"save {number}", outage.save)

    return for_each_event(save_result)


def for_each_event(branch):
    async def body(run):
        await asyncio.gather(*(branch(run, number) for number in range(EVENTS)))

    return body


ARRIVALS = {
    "message": (None, lambda store, number: send(store, W, number)),
    "signal": (None, lambda store, number: signal(store, W, "other", 1, once=str(number))),
    "answer": (with_answers, lambda store, number: store.arrive(W, f"vote {number}", True)),
    "child": (with_children, lambda store, number: signal(store, f"child/{number}", "go", True)),
}


async def send_each_second(outage, count):
    await outage.repeat(lambda: send(outage.store, W, None), count)


@in_turn(
    pytest.mark.parametrize("is_split", [False, True]), pytest.mark.parametrize("kind", ARRIVALS)
)
async def test_a_step_outlasts_an_outage_beside_arrivals(kind, is_split):
    """RUN-WORK-ARRIVAL"""
    make_body, arrive = ARRIVALS[kind]
    outage = Outage(is_split=is_split)
    outage.bodies["child"] = lambda run: run.awaiting("go", bool)
    if make_body:
        outage.bodies["w"] = make_body(outage)
    await outage.begin()
    for number in range(EVENTS):
        await arrive(outage.store, number)
        await outage.work()
    assert await outage.end() == Finished(None)


async def test_a_bug_fails_in_the_time_of_the_policy_under_steady_messages():
    """RUN-WORK-ARRIVAL: the first message ends one backoff, and three of 8 to 16 seconds follow."""
    outage = await Outage().begin()
    await send_each_second(outage, 60)
    assert isinstance(await outage.result(W), Failed)
    assert 24 <= outage.calls[-1] - outage.calls[0] <= 49
    assert count_backoffs(await outage.store.checkpointer.load(W)) == 3


REPEATS = {
    "signal": lambda store: signal(store, W, "other", 1),
    "signal with an id": lambda store: signal(store, W, "paid", True, once="event"),
    "answer": lambda store: answer(store, W, "paid", True),
}


@pytest.mark.parametrize(
    ("kind", "is_split"), [*((kind, False) for kind in REPEATS), ("signal with an id", True)]
)
async def test_the_retries_last_as_long_under_repeats_of_one_arrival(kind, is_split):
    """RUN-WORK-ARRIVAL"""
    outage = Outage(is_split=is_split)

    async def body(run):
        await run.awaiting("paid", bool)
        await run.step("save", outage.save)

    outage.bodies["w"] = body
    await outage.begin()
    await signal(outage.store, W, "paid", True)
    await outage.repeat(lambda: REPEATS[kind](outage.store), 60)
    assert isinstance(await outage.result(W), Failed)
    assert 24 <= outage.calls[-1] - outage.calls[0] <= 49


async def test_a_revived_workflow_lasts_as_long_again():
    outage = await Outage().begin()
    await send_each_second(outage, 60)
    assert await revive(outage.store, W)
    await send_each_second(outage, 20)
    assert await outage.end() == Finished(None)


async def test_a_fork_copies_no_backoff():
    outage = Outage()

    async def body(run):
        await run.step("save", outage.save)
        await run.now("later")

    outage.bodies["w"] = body
    await outage.begin()
    await send_each_second(outage, 3)
    await outage.end()
    await fork(outage.store, W, "w/2", before="later")
    assert await outage.notes()
    assert not await outage.notes("w/2")


async def test_the_next_iteration_keeps_no_backoff():
    outage = Outage()

    async def body(run):
        if await run.input(bool | None):
            await run.awaiting("never", bool)
        await run.step("save", outage.save)
        return Again(True)

    outage.bodies["w"] = body
    await outage.begin()
    await send_each_second(outage, 3)
    assert await outage.notes()
    await outage.end()
    assert not await outage.notes()


@pytest.mark.parametrize("damaged", [None, {"failures": 2, "due": "soon", "values": 1}])
async def test_a_damaged_note_is_passed_over(damaged):
    outage = await Outage().begin()
    await outage.store.checkpointer.supply(W, "life:backoff:1", damaged)
    await send_each_second(outage, EVENTS)
    assert await outage.end() == Finished(None)


@pytest.mark.parametrize("is_split", [False, True])
async def test_twin_make_due_uses_up_the_attempts_after_an_earlier_message(is_split):
    """RUN-WORK-ARRIVAL"""
    outage = Outage(is_split=is_split)
    await start(outage.store, W)
    await send(outage.store, W, None)
    await outage.repeat(lambda: outage.store.scheduler.make_due(W), EVENTS)
    assert len(outage.calls) == POLICY.attempts


@pytest.mark.parametrize("messages", [0, 1])
async def test_twin_endless_retries_do_not_grow_the_history(messages):
    """RUN-WORK-ARRIVAL"""
    outage = await Outage(Retry(most=SECOND, attempts=sys.maxsize)).begin()
    await send_each_second(outage, messages)
    for _ in range(10):
        await outage.work()
    assert len(await outage.notes()) <= messages


@pytest.mark.parametrize(
    ("act", "ended"), [(send, Finished(None)), (cancel, Failed("now", cancelled=True))]
)
async def test_twin_a_message_or_a_cancel_acts_during_a_backoff(act, ended):
    outage = await Outage().begin()
    await send_each_second(outage, 2)
    outage.is_over = act is send
    await act(outage.store, W, "now")
    await outage.work(after=timedelta(0))
    assert await outage.result(W) == ended
