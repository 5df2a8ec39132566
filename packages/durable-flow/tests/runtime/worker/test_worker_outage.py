"""The worker and a store that does not answer, answers late, or refuses one answer only; and names
without a body.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from datetime import datetime, timedelta

import pytest
from polling import until

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core import Failed, Finished
from durable_core.contract import Recorded, Turn, Wait
from durable_core.errors import Misconfigured, NotEncodable
from durable_flow.runtime import Run, answer, result, start, status
from durable_flow.runtime.events import (
    Event,
    GaveUp,
    PassBegan,
    PassEnded,
    PutBack,
    Retried,
    StoreBack,
    StoreLost,
)
from durable_flow.runtime.worker import Retry, Worker
from durable_flow.runtime.worker._controls import end_for_restart
from durable_flow.runtime.worker._loop.outage import Outage

ZERO = timedelta(0)
SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)


class Faulty(MemoryDurable):
    """Raises, hangs, or loses its reply, as often as it is told to, in the methods it is told
    to.
    """

    def __init__(self, *, clock: ManualClock | None = None, lease: timedelta = MINUTE) -> None:
        super().__init__(clock=clock, lease=lease)
        self.faults: dict[str, list[Exception | None]] = {}
        self.lost_replies: dict[str, int] = {}
        self.calls: list[str] = []

    async def _met(self, method: str) -> None:
        self.calls.append(method)
        planned = self.faults.get(method)
        if planned:
            fault = planned.pop(0)
            if fault is None:
                await asyncio.get_running_loop().create_future()
            else:
                raise fault

    def _reply(self, method: str) -> None:
        if self.lost_replies.get(method, 0) > 0:
            self.lost_replies[method] -= 1
            raise ConnectionResetError

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        await self._met("begin")
        return await super().begin(wait, budget, limit=limit)

    async def renew(self, turn: Turn, /, *, waiting: Sequence[Wait] | None = None) -> Turn | None:
        await self._met("renew")
        return await super().renew(turn, waiting=waiting)

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        await self._met("finish")
        recorded = await super().finish(turn, value, seen=seen)
        self._reply("finish")
        return recorded

    async def pause(
        self,
        turn: Turn,
        due: datetime | None,
        /,
        *,
        waiting: Sequence[Wait] = (),
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        await self._met("pause")
        await super().pause(turn, due, waiting=waiting, reason=reason, trace=trace)
        self._reply("pause")

    async def fail(
        self,
        turn: Turn,
        reason: str,
        again_in: timedelta | None,
        /,
        *,
        trace: str = "",
        attempt: int | None = None,
    ) -> None:
        await self._met("fail")
        await super().fail(turn, reason, again_in, trace=trace, attempt=attempt)
        self._reply("fail")


async def one() -> int:
    return 1


async def quick(run: Run) -> int:
    return await run.step("one", one)


async def napping(run: Run) -> None:
    await run.sleep("nap", MINUTE)


async def test_work_survives_an_outage_and_says_so_once(caplog: pytest.LogCaptureFixture) -> None:
    """RUN-WORK: once when the store goes and once when it is back, not once a second; the delay is
    bounded.
    """
    durable = Faulty()
    durable.faults["begin"] = [ConnectionError("refused") for _ in range(3)]
    events: list[Event] = []
    caplog.set_level(logging.WARNING, "durable_core")
    worker = Worker(durable, observer=events.append)
    running = asyncio.create_task(worker.run({"job": quick}))
    await until(lambda: not durable.faults["begin"])
    await start(durable, "job/1")
    assert await result(durable, "job/1", int, wait=MINUTE) == Finished(1)
    worker.drain()
    await running
    assert [event for event in events if isinstance(event, (StoreLost, StoreBack))] == [
        StoreLost("ConnectionError: refused"),
        StoreBack(),
    ]
    away, back = (record.getMessage() for record in caplog.records)
    assert (
        away
        == "the store does not answer (begin): ConnectionError: refused; the worker keeps trying"
    )
    assert back.startswith("the store answers again, ")


def test_work_asks_a_store_that_is_away_ever_less_often_and_at_least_every_other_second() -> None:
    """RUN-WORK: bounded backoff, and quicker where the lease is short."""
    outage = Outage(MINUTE, None)
    delays = [outage.note_failure("begin", ConnectionError()) for _ in range(2_000)]
    assert 0.05 <= delays[0] <= 0.1
    assert all(1 <= delay <= 2 for delay in delays[10:])
    assert Outage(SECOND, None).delay(50) <= 1 / 6


def test_work_the_store_is_back_when_everything_is_answered_again() -> None:
    """RUN-WORK: renewals that are answered say nothing of a queue that is not."""
    events: list[Event] = []
    outage = Outage(MINUTE, events.append)
    outage.note_failure("begin", ConnectionError("x"))
    outage.note_failure("renew", ConnectionError("y"))
    outage.note_success("renew")
    outage.note_failure("begin", ConnectionError("z"))
    assert events == [StoreLost("ConnectionError: x")]
    outage.note_success("begin")
    outage.note_success("begin")
    assert events == [StoreLost("ConnectionError: x"), StoreBack()]


class LogDeleted(OSError):
    durable_needs_restart = True


async def test_work_says_once_that_the_process_needs_a_restart(caplog):
    """RUN-WORK-RESTART: also during an outage. Inside an application the worker goes on trying."""
    store = Faulty(lease=SECOND)
    store.faults["begin"] = [ConnectionError("refused"), LogDeleted("gone"), LogDeleted("gone")]
    events = []
    async with Worker(store, observer=events.append).running({"job": quick}):
        await until(lambda: StoreBack() in events)
    assert [event for event in events if isinstance(event, StoreLost)][1:] == [
        StoreLost(f"{LogDeleted.__name__}: gone", needs_restart=True)
    ]
    errors = [one.getMessage() for one in caplog.records if one.levelno == logging.ERROR]
    assert errors == ["this worker runs nothing until its process is restarted: gone"]


@pytest.mark.parametrize("call", ["begin", "renew"])
async def test_work_of_the_command_ends_for_a_restart(call):
    """RUN-WORK-RESTART: without a grace period, and also while no slot is free."""

    async def hang(run):
        await run.step("hang", asyncio.Event().wait, returns=bool)

    store = Faulty(lease=SECOND / 2)
    store.faults[call] = [LogDeleted("gone")]
    await start(store, "job/1")
    worker = Worker(store, limit=1, grace=60 * MINUTE)
    announced = asyncio.Event()
    end_for_restart(worker, announced.set)
    with pytest.raises(Misconfigured, match="cannot be used any more: gone"):
        await asyncio.wait_for(worker.run({"job": hang}), 30)
    assert announced.is_set()


async def test_work_repeats_no_request_to_a_store_that_needs_a_restart(monkeypatch):
    """RUN-WORK-RESTART: or the command would stay for a lease duration after each step."""
    store, refused = Faulty(), []

    async def refuse(checkpointer, holder, key, *arguments, **options):
        refused.append(key)
        raise LogDeleted("gone")

    async def lose_the_log() -> None:
        monkeypatch.setattr(MemoryCheckpointer, "record", refuse)

    async def job(run):
        await run.step("last", lose_the_log)

    await start(store, "job/1")
    await asyncio.wait_for(Worker(store).settle({"job": job}), 30)
    assert refused.count("last") == 1
    assert len(refused) == len(set(refused))


async def test_work_repeats_no_acknowledgement_to_a_store_that_needs_a_restart():
    """RUN-WORK-RESTART: or an application would wait for the grace period when it stops."""
    store = Faulty()
    store.faults["finish"] = [LogDeleted("gone")]
    await start(store, "job/1")
    await Worker(store).settle({"job": quick})
    assert (store.calls.count("finish"), store.calls.count("fail")) == (1, 0)


async def test_twin_work_of_the_command_outlasts_an_outage():
    store = Faulty(lease=SECOND)
    store.faults["begin"] = [OSError("disk I/O error")]
    await start(store, "job/1")
    worker = Worker(store)
    end_for_restart(worker, pytest.fail)
    async with worker.running({"job": quick}):
        assert await result(store, "job/1", int, wait=MINUTE) == Finished(1)


async def test_work_a_begin_that_never_answers_is_given_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """RUN-WORK: a connection into nothing does not keep the worker from its work."""
    durable = Faulty()
    durable.faults["begin"] = [None]
    events: list[Event] = []
    await start(durable, "job/1")
    worker = Worker(durable, observer=events.append)
    running = asyncio.create_task(worker.run({"job": quick}))
    while "begin" not in durable.calls:  # noqa: ASYNC110
        await asyncio.sleep(0)
    # With a short lease instead, a busy machine would let a later `begin` time out as well.
    loop = asyncio.get_running_loop()
    loop_time = loop.time
    monkeypatch.setattr(loop, "time", lambda: loop_time() + 2 * MINUTE.total_seconds())
    assert await result(durable, "job/1", int, wait=MINUTE) == Finished(1)
    worker.drain()
    await running
    assert [type(event) for event in events if isinstance(event, (StoreLost, StoreBack))] == [
        StoreLost,
        StoreBack,
    ]


async def test_work_a_misconfigured_store_ends_the_worker() -> None:
    """RUN-WORK: it would not heal."""
    durable = Faulty()
    durable.faults["begin"] = [Misconfigured("no such table")]
    with pytest.raises(Misconfigured):
        await Worker(durable).run({})


async def test_settle_raises_what_the_store_raises() -> None:
    """RUN-SETTLE: a test does not wait for a store to come back."""
    durable = Faulty()
    durable.faults["begin"] = [ConnectionError("refused")]
    with pytest.raises(ConnectionError):
        await Worker(durable).settle({})


@pytest.mark.parametrize("method", ["finish", "pause", "fail"])
async def test_work_an_answer_is_repeated_until_it_is_taken_and_the_body_is_not(
    method: str,
) -> None:
    """RUN-WORK: errors of the store while answering cost no second pass."""
    durable = Faulty()
    durable.faults = {
        method: [ConnectionError(), ConnectionError()],
        "renew": [ConnectionError(), ConnectionError()],
    }
    events: list[Event] = []

    async def bad(run: Run) -> None:
        raise ValueError("no")

    await start(durable, "job/1")
    await Worker(durable, observer=events.append).settle(
        {"job": {"finish": quick, "pause": napping, "fail": bad}[method]}
    )
    assert len([event for event in events if isinstance(event, PassBegan)]) == 1
    assert durable.calls.count(method) == 3
    assert [listed.state for listed in await durable.workflows()] == [
        {"finish": "finished", "pause": "sleeping", "fail": "retrying"}[method]
    ]
    assert [type(event) for event in events if isinstance(event, (StoreLost, StoreBack))] == [
        StoreLost,
        StoreBack,
    ]


@pytest.mark.parametrize("method", ["finish", "pause", "fail"])
async def test_work_an_answer_whose_reply_was_lost_is_not_given_twice(method: str) -> None:
    """RUN-WORK: asking again is safe, DUR-TURN-FENCED."""
    durable = Faulty()
    durable.lost_replies[method] = 1
    events: list[Event] = []

    async def bad(run: Run) -> None:
        raise ValueError("no")

    await start(durable, "job/1")
    await Worker(durable, observer=events.append).settle(
        {"job": {"finish": quick, "pause": napping, "fail": bad}[method]}
    )
    assert len([event for event in events if isinstance(event, PassBegan)]) == 1
    (listed,) = await durable.workflows()
    assert listed.state == {"finish": "finished", "pause": "sleeping", "fail": "retrying"}[method]
    assert listed.attempt == {"finish": None, "pause": 1, "fail": 2}[method]
    assert [event.ending for event in events if isinstance(event, PassEnded)] == [
        {"finish": "completed", "pause": "sleeping", "fail": "failed"}[method]
    ]


async def test_an_outcome_that_the_store_does_not_take_is_a_failed_attempt() -> None:
    """RUN-WORK-RETRY: the store is there and refuses this one answer; the reason says why, and it
    has failed at the limit.
    """
    durable = Faulty()
    durable.faults["finish"] = [OSError("value of 600 MB is above the limit of 512 MB")] * 9
    events: list[Event] = []
    await start(durable, "job/1")
    await Worker(durable, observer=events.append, retry=Retry(attempts=1)).settle({"job": quick})
    (failed,) = [event for event in events if isinstance(event, GaveUp)]
    assert "600 MB" in failed.reason
    assert "outcome" in failed.reason
    assert not [event for event in events if isinstance(event, StoreLost)]
    assert await durable.result("job/1") == Failed(failed.reason)


async def test_work_retry_an_outcome_refused_by_finish_gives_up() -> None:
    """RUN-WORK-RETRY: as one that the codec refuses before."""
    durable = Faulty()
    durable.faults["finish"] = [NotEncodable("no", "job/1", "outcome:")]
    await start(durable, "job/1")
    await Worker(durable).settle({"job": quick})
    assert isinstance(await durable.result("job/1"), Failed)


async def test_work_a_store_that_stays_away_while_answering_is_given_up_after_the_lease() -> None:
    """RUN-WORK: the slot is free again; the workflow comes back when its lease is over, with every
    record.
    """
    clock = ManualClock()
    durable = Faulty(clock=clock)
    durable.faults = {"finish": [ConnectionError()] * 1_000, "renew": [ConnectionError()] * 1_000}
    events: list[Event] = []
    await start(durable, "job/1")
    worker = Worker(durable, observer=events.append)
    running = asyncio.create_task(worker.run({"job": quick}))
    await until(lambda: "renew" in durable.calls)
    assert not [event for event in events if isinstance(event, PassEnded)]
    clock.advance(MINUTE)
    await until(lambda: [event for event in events if isinstance(event, PassEnded)])
    durable.faults.clear()
    assert await result(durable, "job/1", int, wait=MINUTE) == Finished(1)
    worker.drain()
    await running
    assert [event.ending for event in events if isinstance(event, PassEnded)] == [
        "lost",
        "completed",
    ]
    assert [event.attempt for event in events if isinstance(event, PassBegan)] == [1, 2]


@pytest.mark.parametrize(
    ("log_messages", "named"), [(True, "(OSError: no space left);"), (False, "(OSError);")]
)
async def test_work_names_the_error_that_refuses_an_acknowledgement(caplog, log_messages, named):
    """RUN-WORK: as on a full disk, where heartbeats need no room and show no outage."""
    store = Faulty(clock=ManualClock(), lease=SECOND / 2)
    store.faults = {method: [OSError("no space left")] * 3 for method in ("finish", "fail")}
    await start(store, "job/1")
    async with Worker(store, log_messages=log_messages).running({"job": quick}):
        await until(lambda: "could not be acknowledged" in caplog.text)
    assert f"job/1: the pass could not be acknowledged {named}" in caplog.text


async def test_work_a_hung_answer_is_sent_again_after_a_lease() -> None:
    """RUN-WORK: no call holds a slot for ever, and the body does not run again."""
    durable = Faulty(lease=timedelta(seconds=0.1))
    durable.faults = {"finish": [None]}
    events: list[Event] = []
    await start(durable, "job/1")
    await Worker(durable, limit=1, observer=events.append).settle({"job": quick})
    assert await result(durable, "job/1", int) == Finished(1)
    assert [event.ending for event in events if isinstance(event, PassEnded)] == ["completed"]


# Names without a body


async def test_work_unknown_is_put_off_for_longer_with_time_and_never_given_up(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-WORK-UNKNOWN: up to a minute, and soon when it was woken; counts unchanged, said once a
    name.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    events: list[Event] = []
    caplog.set_level(logging.WARNING, "durable_core")
    worker = Worker(durable, observer=events.append, retry=Retry(attempts=1))
    await start(durable, "new/1")
    await start(durable, "new/2")
    await start(durable, "job/1")
    for seconds in (1, 5, 60, 60):
        await worker.settle({"job": quick})
        clock.advance(timedelta(seconds=seconds))
    delays = [event.again_in.total_seconds() for event in events if isinstance(event, PutBack)]
    assert all(
        most / 2 <= delay <= most
        for delay, most in zip(delays, [0.25, 0.25, 1, 1, 6, 6, 60, 60], strict=True)
    )
    said = (
        "new/1: this worker has no function called 'new', and leaves the workflow to others; it "
        "has: job"
    )
    assert [record.getMessage() for record in caplog.records] == [said]
    await worker.settle({"job": quick})
    await durable.scheduler.make_due("new/1")  # as a worker does that has the body
    await worker.settle({"job": quick})
    *_, woken = [event for event in events if isinstance(event, PutBack)]
    assert (woken.workflow, woken.again_in.total_seconds() <= 0.25) == ("new/1", True)
    clock.advance(MINUTE)
    turn, _ = await durable.begin(ZERO, MINUTE, limit=2)
    assert (turn.delivery.attempt, turn.delivery.lapses) == (1, 0)
    assert not [event for event in events if isinstance(event, (GaveUp, Retried))]


async def approved(run: Run) -> bool:
    return await run.awaiting("approved", bool)


async def test_work_unknown_is_shown_with_the_reason_and_can_be_answered() -> None:
    """RUN-WORK-UNKNOWN: a name that is misspelled in the worker is no workflow that sleeps."""
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "order/1")
    await Worker(durable).settle({"order": approved})
    await durable.scheduler.make_due("order/1")
    await Worker(durable, name="shop:7").settle({"ordr": approved})
    found = await status(durable, "order/1")
    assert found is not None
    assert (found.state, found.reason) == (
        "retrying",
        "no function called 'order' in the worker shop:7, which has: ordr",
    )
    assert [wait.key for wait in found.waiting] == ["approved"]
    await answer(durable, "order/1", "approved", True)


async def test_work_unknown_leaves_the_reason_of_a_failure() -> None:
    """RUN-WORK-UNKNOWN: another program on the same store knows nothing of the function, and less
    of what went wrong.
    """

    async def order(run: Run) -> None:
        raise ConnectionError("the bank is down")

    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "order/1")
    await Worker(durable).settle({"order": order})
    await durable.scheduler.make_due("order/1")
    await Worker(durable).settle({"report": approved})
    failure = await durable.failure("order/1")
    assert failure is not None
    assert failure.reason == "ConnectionError: the bank is down"


async def test_work_unknown_a_worker_that_begins_has_at_once_what_others_put_off() -> None:
    """RUN-WORK-UNKNOWN: the clock stands still, so no pause ends."""
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "new/1")
    await start(durable, "newer/1")
    await Worker(durable).settle({"job": quick})
    async with asyncio.timeout(20), Worker(durable).running({"new": quick}):
        assert await result(durable, "new/1", int, wait=MINUTE) == Finished(1)
    found = await status(durable, "newer/1")
    assert found is not None
    assert found.state == "retrying"


async def test_work_unknown_an_unknown_workflow_that_lapsed_is_not_given_up() -> None:
    """RUN-WORK-UNKNOWN: whatever killed it was not this program."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    await start(durable, "new/1")
    for _ in range(9):
        assert await durable.begin(ZERO, MINUTE)
        clock.advance(MINUTE)
    await Worker(durable).settle({"job": quick})
    clock.advance(MINUTE)
    (turn,) = await durable.begin(ZERO, MINUTE)
    assert (turn.delivery.attempt, turn.delivery.lapses) == (10, 9)


class Unreadable(MemoryCheckpointer):
    """Does not give the records of a workflow at first."""

    refusals = 2

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        if Unreadable.refusals:
            Unreadable.refusals -= 1
            raise ConnectionError("this part of the store is away")
        return await super().load(workflow, skip=skip)


class Large(MemoryDurable):
    """Leaves it to the pass to load the records, as stores do with a long history."""

    @property
    def checkpointer(self) -> MemoryCheckpointer:
        return Unreadable(self.memory)

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        turns = await super().begin(wait, budget, limit=limit, worker=worker)
        return [Turn(turn.holder, turn.delivery, None) for turn in turns]


async def test_work_records_that_cannot_be_read_are_no_failure_of_the_body() -> None:
    """RUN-WORK: it did not run, and is tried again, though one failure would be the last."""
    clock = ManualClock()
    durable = Large(clock=clock)
    await start(durable, "job/1")
    worker = Worker(durable, retry=Retry(attempts=1))
    for _ in range(3):
        await worker.settle({"job": quick})
        clock.advance(SECOND)
    assert await result(durable, "job/1", int) == Finished(1)
