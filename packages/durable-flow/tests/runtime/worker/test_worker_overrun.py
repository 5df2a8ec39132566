"""A step that outlasts its budget: warned of, not doubled by its own worker, and kept."""

import asyncio
import threading
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from polling import until

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, Retry
from durable_core.backend.footing import Footings
from durable_core.errors import StepFailed
from durable_flow.runtime import Run, Worker, cancel, result, send, start, status
from durable_flow.runtime.events import GaveUp, PutBack, Retried
from durable_flow.runtime.hooks._policies import FlowPolicy
from durable_flow.runtime.run._run import trusted_hooks

MINUTE = timedelta(minutes=1)
THIRD = MINUTE / 3
BUDGET = 3 * MINUTE
LONG = timedelta(days=1)


class Store(MemoryDurable):
    """Counts the turns that it gives out, and can keep its worker from getting one."""

    def __init__(self):
        self.manual = ManualClock()
        super().__init__(clock=self.manual)
        self.turns = self.renewals = 0
        self.is_down = False
        self.may_ask, self.may_reply = asyncio.Event(), asyncio.Event()
        self.may_ask.set()
        self.may_reply.set()

    async def begin(self, wait, budget, /, **options):
        await self.may_ask.wait()
        turns = await super().begin(timedelta(0), budget, **options)
        self.turns += len(turns)
        await (self.may_reply.wait() if turns else asyncio.sleep(0.001))
        return turns

    async def renew(self, turn, /, **options):
        if self.is_down:
            raise ConnectionError("nobody there")
        renewed = await super().renew(turn, **options)
        self.renewals += 1
        return renewed

    async def elapse(self, duration):
        """Lets time pass for a healthy worker, which sends each heartbeat."""
        for _ in range(duration // THIRD):
            before = self.renewals
            self.manual.advance(THIRD)
            await until(lambda: self.renewals > before)  # noqa: B023

    async def redeliver(self):
        """Lets the lease expire, and waits until the worker has taken the workflow again."""
        before = self.turns
        self.manual.advance(MINUTE)
        await until(lambda: self.turns > before)
        await asyncio.sleep(0.01)


class Export:
    """A plain step function whose first copy runs until it is let go."""

    def __init__(self, error=None):
        self.copies = 0
        self.go = threading.Event()
        self._error = error

    def run(self) -> int:
        self.copies += 1
        copy = self.copies
        if copy == 1:
            self.go.wait(100)
            if self._error is not None:
                raise self._error
        return copy


@pytest.fixture(autouse=True)
def _quick_heartbeat(monkeypatch):
    monkeypatch.setattr("durable_flow.runtime.worker._loop.loop._MOVED_CLOCK", 0.001)
    monkeypatch.setattr("durable_flow.runtime.worker._turn.turn._STOPPING", 0.01)


def report_of(export, **options):
    async def report(run: Run) -> int:
        return await run.step("export", export.run, **options)

    return report


@asynccontextmanager
async def exporting(store, export, body, **options):
    """Runs a worker, and yields its events once the step has begun."""
    events = []
    await start(store, "report/1", "May")
    async with Worker(store, budget=BUDGET, observer=events.append, **options).running(body):
        try:
            await until(lambda: export.copies)
            yield events
        finally:
            export.go.set()


def failures(events):
    return [event for event in events if isinstance(event, (Retried, GaveUp))]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(("within", "quiet", "warned"), [(None, 2, 1), (9 * MINUTE, 7, 2)])
async def test_the_log_warns_before_the_budget_ends(caplog, is_async, within, quiet, warned):
    """RUN-WORK-OVERRUN: once, with the step's name and the remedy."""
    store, export = Store(), Export()

    async def in_loop() -> int:
        return await asyncio.to_thread(export.run)

    async def report(run: Run) -> int:
        return await run.step("export", in_loop if is_async else export.run, within=within)

    async with exporting(store, export, report):
        await store.elapse(quiet * MINUTE)
        assert caplog.messages == []
        await store.elapse(warned * MINUTE - THIRD)
        [warning] = caplog.messages
        assert all(part in warning for part in ("report/1", "'export'", "timeout=", "within="))
        export.go.set()
        assert await result(store, "report/1", wait=LONG) == Finished(1)


@pytest.mark.parametrize("options", [{}, {"at_most_once": True}, {"retry": Retry()}])
@pytest.mark.parametrize("redeliveries", [0, 1, 8])
async def test_a_late_result_is_kept(caplog, options, redeliveries):
    """RUN-WORK-OVERRUN: however often the same worker has got the workflow meanwhile."""
    store, export = Store(), Export()
    body = report_of(export, **options)
    async with exporting(store, export, body, retry=Retry(attempts=1)) as events:
        await store.elapse(BUDGET)
        for _ in range(redeliveries):
            await send(store, "report/1", "any news?")
            await store.redeliver()
        assert export.copies == 1
        export.go.set()
        assert await result(store, "report/1", wait=LONG) == Finished(1)
    assert failures(events) == []
    warnings = [one for one in caplog.messages if "still runs here" in one]
    assert ["timeout=" in one for one in warnings] == [True] * min(redeliveries, 1)


async def test_it_is_kept_if_it_comes_before_the_reply_with_the_later_turn(monkeypatch):
    """RUN-WORK-OVERRUN: the store has given the worker the workflow, and refuses the old claim."""
    monkeypatch.setattr("durable_flow.runtime._claim._LATER_CLAIM", 60)
    store, export = Store(), Export()
    record = store.checkpointer.record

    async def record_and_reply(*arguments, **options):
        try:
            return await record(*arguments, **options)
        finally:
            store.may_reply.set()

    monkeypatch.setattr(store.checkpointer, "record", record_and_reply)
    async with exporting(store, export, report_of(export)):
        await store.elapse(BUDGET)
        store.may_reply.clear()
        await store.redeliver()
        export.go.set()
        assert await result(store, "report/1", wait=LONG) == Finished(1)


async def test_it_is_kept_after_an_outage():
    """RUN-WORK-OVERRUN: the lease has expired, and not the budget."""
    store, export = Store(), Export()
    async with exporting(store, export, report_of(export)):
        store.is_down = True
        await store.redeliver()
        store.is_down = False
        export.go.set()
        assert await result(store, "report/1", wait=LONG) == Finished(1)


class Undo(FlowPolicy):
    is_undo = True


@pytest.mark.parametrize(
    ("writes", "is_server", "copies"), [(True, True, 2), (False, True, 1), (True, False, 1)]
)
async def test_a_step_runs_again_if_the_outage_may_have_lost_its_crossing(
    writes, is_server, copies
):
    """RUN-CROSSING-OVERRUN"""
    store, export, footings, ended = Store(), Export(), Footings(), []
    if is_server:
        store.checkpointer.footings = footings
    else:
        store.checkpointer.senders = footings.senders

    def write_and_export() -> None:
        if writes:
            assert footings.senders.current()  # as a store asks at each write
        ended.append(export.run())

    async def report(run: Run) -> int:
        trusted_hooks(run).attempts.set_policy("export", Undo())
        await run.step("export", write_and_export)
        return max(ended)

    async def has_ended():
        if (await status(store, "report/1")).state in ("sleeping", "retrying"):  # it was requeued
            store.manual.advance(THIRD)
        return await result(store, "report/1")

    async with exporting(store, export, report):
        store.is_down = True
        await store.redeliver()
        store.is_down = False
        export.go.set()
        await until(has_ended)
        assert await result(store, "report/1") == Finished(copies)


async def test_an_outage_is_not_blamed_on_the_step(caplog):
    """RUN-WORK-OVERRUN: a longer `timeout=` would not have kept the lease."""
    store, export = Store(), Export()
    async with exporting(store, export, report_of(export)):
        store.is_down = True
        await store.redeliver()
        store.is_down = False
        await until(lambda: "still runs here" in caplog.text)
    [warning] = [one for one in caplog.messages if "still runs here" in one]
    assert all(part in warning for part in ("report/1", "'export'", "the store was unavailable"))
    assert "timeout=" not in caplog.text
    assert "outlasted" not in caplog.text


async def test_a_late_failure_is_kept():
    """RUN-WORK-OVERRUN: one of `failures` is a result too."""
    store, export = Store(), Export(LookupError("no such month"))

    async def report(run: Run) -> object:
        try:
            return await run.step("export", export.run, failures=(LookupError,))
        except StepFailed as failed:
            return failed.message

    async with exporting(store, export, report):
        await store.elapse(BUDGET)
        await store.redeliver()
        export.go.set()
        assert await result(store, "report/1", wait=LONG) == Finished("no such month")


async def test_a_late_exception_is_a_failed_attempt():
    """RUN-WORK-OVERRUN: so a step that is always late and always raises comes to an end."""
    store, export = Store(), Export(OSError("disk full"))
    async with exporting(store, export, report_of(export), retry=Retry(attempts=1)):
        await store.elapse(BUDGET)
        await store.redeliver()
        export.go.set()
        outcome = await result(store, "report/1", wait=LONG)
    assert isinstance(outcome, Failed)
    assert "timeout=" in outcome.reason
    assert "within=" in outcome.reason


async def test_a_cancellation_waits_for_the_step():
    """RUN-WORK-OVERRUN: the cleanup then knows its result."""
    store, export, removed = Store(), Export(), []

    async def report(run: Run) -> None:
        file = await run.step("export", export.run)
        try:
            await run.sleep("keep", LONG)
        finally:
            await run.step("remove", removed.append, file, returns=object)

    async with exporting(store, export, report):
        await store.elapse(BUDGET)
        await cancel(store, "report/1")
        await store.redeliver()
        export.go.set()
        await result(store, "report/1", wait=LONG)
    assert removed == [1]


async def test_another_worker_still_takes_a_stuck_step():
    """RUN-WORK-OVERRUN: the first one goes on with the workflow, beside its stuck thread."""
    store, export = Store(), Export()

    async def report(run: Run) -> int:
        copy = await run.step("export", export.run)
        await run.sleep("review", MINUTE)
        return copy

    async with exporting(store, export, report):
        await store.elapse(BUDGET)
        await store.redeliver()
        store.may_ask.clear()
        await store.checkpointer.load("report/1")
        await asyncio.sleep(0.01)
        for _ in range(3):
            store.manual.advance(THIRD)
            await asyncio.sleep(0.01)  # a heartbeat would keep the workflow from others
        await Worker(MemoryDurable(memory=store.memory)).settle(report)
        assert export.copies == 2
        store.may_ask.set()
        store.manual.advance(MINUTE)
        assert await result(store, "report/1", wait=LONG) == Finished(2)


async def test_after_another_worker_the_step_waits_for_its_earlier_copy():
    """RUN-WORK-OVERRUN: whose result is out of date, and is not recorded."""
    store, export = Store(), Export()

    async def refuse() -> int:
        raise OSError("disk full")

    async def elsewhere(run: Run) -> int:
        return await run.step("export", refuse, retry=Retry(first=THIRD, most=THIRD))

    async with exporting(store, export, report_of(export, retry=Retry())) as events:
        store.may_ask.clear()
        await store.elapse(BUDGET)
        store.manual.advance(MINUTE)
        await Worker(MemoryDurable(memory=store.memory)).settle(elsewhere)
        store.may_ask.set()
        await store.redeliver()
        await until(lambda: any(isinstance(event, PutBack) for event in events))
        assert export.copies == 1
        export.go.set()
        await until(lambda: failures(events))
        store.manual.advance(MINUTE)
        assert await result(store, "report/1", wait=LONG) == Finished(2)


async def test_a_new_workflow_with_the_same_id_does_not_get_the_result():
    """RUN-WORK-OVERRUN: it has another input, so its step is another one."""
    store, export = Store(), Export()
    async with exporting(store, export, report_of(export)):
        store.may_ask.clear()
        await store.elapse(BUDGET)
        await store.delete("report/1")
        await start(store, "report/1", "June")
        [_crashed] = await MemoryDurable(memory=store.memory).begin(timedelta(0), BUDGET)
        store.may_ask.set()
        await store.redeliver()
        assert await result(store, "report/1", wait=LONG) == Finished(2)


async def test_a_new_workflow_with_the_same_id_and_input_does_not_get_the_result():
    """RUN-WORK-OVERRUN: its history lacks the step that came before the late one."""
    store, export = Store(), Export()

    async def fetch() -> None:
        pass

    async def report(run: Run) -> int:
        await run.step("fetch", fetch)
        return await run.step("export", export.run)

    async with exporting(store, export, report):
        store.may_ask.clear()
        await store.elapse(BUDGET)
        await store.delete("report/1")
        await start(store, "report/1", "May")
        [_crashed] = await MemoryDurable(memory=store.memory).begin(timedelta(0), BUDGET)
        store.may_ask.set()
        await store.redeliver()
        assert await result(store, "report/1", wait=LONG) == Finished(2)


async def test_a_step_whose_argument_was_lost_and_replaced_does_not_keep_its_result():
    """RUN-WORK-OVERRUN: after a failover, the history has the same keys with another value."""
    store, export = Store(), Export()

    async def report(run: Run) -> int:
        await run.awaiting("pages", int)
        return await run.step("export", export.run)

    await store.checkpointer.supply("report/1", "pages", 100)
    async with exporting(store, export, report):
        store.may_ask.clear()
        await store.elapse(BUDGET)
        await store.delete("report/1")
        await store.checkpointer.supply("report/1", "pages", 7)
        await start(store, "report/1", "May")
        [_crashed] = await MemoryDurable(memory=store.memory).begin(timedelta(0), BUDGET)
        store.may_ask.set()
        await store.redeliver()
        assert await result(store, "report/1", wait=LONG) == Finished(2)
