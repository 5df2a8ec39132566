"""What the workers of both engines promise about retries, logs and shutdowns."""

import asyncio
import logging
from datetime import timedelta

import pytest

import durable_core as core
import durable_flow
from durable_core import Finished, GiveUp, Retry, keys
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_flow.runtime.worker._loop import routing

ZERO = timedelta(0)
DAY = timedelta(days=1)


@pytest.fixture(autouse=True)
async def started(store):
    await core.start(store, "order/1")


async def listed(store):
    (one,) = await store.workflows(prefix="order/1")
    return one


async def echo(value: str) -> str:
    return value


async def refuse() -> None:
    raise ConnectionError("down")


async def fail(run):
    await refuse()


async def test_a_failure_is_retried_up_to_the_limit_with_a_bounded_reason(engine, store, clock):
    """RUN-WORK-RETRY"""

    async def order(run):
        raise ConnectionError("x" * 10_000)

    states = []
    for _ in range(3):
        await engine.Worker(store, retry=Retry(attempts=3)).settle([order])
        states.append((await listed(store)).state)
        clock.advance(DAY)
    assert states == ["retrying", "retrying", "failed"]
    assert 1_000 < len((await core.result(store, "order/1")).reason) <= 4_000


async def test_a_new_record_resets_the_count_of_failures(engine, store, clock):
    """RUN-WORK-RETRY"""
    passes = []

    async def order(run):
        passes.append(None)
        for number in range(len(passes)):
            await run.step(f"page {number}", echo, "page")
        await refuse()

    for _ in range(4):
        await engine.Worker(store, retry=Retry(attempts=2)).settle([order])
        clock.advance(DAY)
    assert (len(passes), (await listed(store)).state) == (4, "due")


@pytest.mark.parametrize("error", [GiveUp("no"), ExceptionGroup("all", [GiveUp("no")])])
async def test_a_final_error_is_not_retried(engine, store, error):
    """RUN-WORK-RETRY"""

    async def order(run):
        raise error

    await engine.Worker(store).settle([order])
    assert (await listed(store)).state == "failed"


async def test_messages_use_up_no_attempts(engine, store):
    """RUN-WORK-ARRIVAL"""
    for number in range(8):
        await engine.Worker(store, retry=Retry(DAY, DAY, attempts=3)).settle({"order": fail})
        await core.send(store, "order/1", number)
    assert await core.result(store, "order/1") is None


async def test_a_message_that_comes_after_an_empty_read_is_read(engine, store):
    """RUN-WORK-UNREAD"""

    async def order(run):
        entries = await run.pending("notes", str, after=None)
        await core.send(store, "order/1", "late", once="late")
        return [entry.value for entry in entries]

    await engine.Worker(store).settle([order])
    assert await core.result(store, "order/1") == Finished(["late"])


async def test_the_log_has_a_failure_and_no_value(engine, store, caplog):
    """RUN-WORK-LOG"""

    async def order(run):
        await run.step("card", echo, "".join(["hunter", "2"]))
        await run.step("charge", refuse)

    await engine.Worker(store).settle([order])
    assert all(text in caplog.text for text in ("order/1", "ConnectionError: down", "in refuse"))
    assert "hunter2" not in caplog.text


@pytest.mark.parametrize("retry", [None, Retry(), Retry(attempts=1)])
async def test_each_failed_attempt_is_logged_with_its_exception(engine, store, caplog, retry):
    """RUN-WORK-TRACKER"""

    async def order(run):
        await run.step("charge", refuse, retry=retry)

    await engine.Worker(store).settle([order])
    errors = [record.exc_info[1] for record in caplog.records if record.exc_info]
    assert ConnectionError in {type(error.__cause__ or error) for error in errors}


async def test_disabling_the_existing_loggers_silences_no_worker(
    engine, store, caplog, monkeypatch
):
    """RUN-WORK-TRACKER"""
    for name in "durable_core", "durable_core.witness":
        monkeypatch.setattr(logging.getLogger(name), "disabled", True)
    await engine.Worker(store).settle({"order": fail})
    assert "ConnectionError: down" in caplog.text


async def test_a_workflow_that_a_later_release_has_marked_is_left_alone(engine, store):
    """RUN-WORK-MARKED"""
    (turn,) = await store.begin(ZERO, DAY)
    mark = {"order": [{"engine": 2, "after": 1}]}
    await store.checkpointer.record(turn.holder, f"{keys.ORDER}1", mark)
    await store.hand_back(turn, ZERO)
    await engine.Worker(store, retry=Retry(attempts=1)).settle({"order": fail})
    left = await listed(store)
    assert (left.state, left.attempt) == ("retrying", 1)
    assert list(await store.checkpointer.load("order/1")) == ["input", f"{keys.ORDER}1"]


async def test_a_run_of_another_version_is_left_alone(engine, store, clock):
    """RUN-WORK-VERSION"""

    @durable_flow.workflow(version=2)
    async def order(run: durable_flow.Run) -> None:
        await run.sleep("cool off", DAY)

    await durable_flow.Worker(store).settle([order])
    clock.advance(2 * DAY)
    await engine.Worker(store, retry=Retry(attempts=1)).settle({"order": fail})
    assert "ConnectionError" not in (await listed(store)).reason
    clock.advance(DAY)
    await durable_flow.Worker(store).settle([order])
    assert await core.result(store, "order/1") == Finished(None)


async def test_a_bare_function_is_refused(engine, tmp_path, monkeypatch):
    """RUN-WORK-BARE"""
    monkeypatch.setattr(routing, "is_test_double", lambda _: False)  # undoes the root conftest.py
    async with core.open(f"sqlite:///{tmp_path}/shop.db") as store:
        with pytest.raises(Misconfigured, match="dict"):
            await engine.Worker(store).settle(fail)


class Slow:
    """A workflow whose step runs until it is allowed to end."""

    def __init__(self):
        self.has_begun = asyncio.Event()
        self.may_end = asyncio.Event()

    async def work(self) -> None:
        self.has_begun.set()
        await self.may_end.wait()

    async def order(self, run):
        await run.step("work", self.work)


async def test_a_running_workflow_may_finish_in_the_grace_period(engine, store):
    """RUN-WORK-DRAIN"""
    slow = Slow()
    async with engine.Worker(store).running([slow.order]):
        await slow.has_begun.wait()
        asyncio.get_running_loop().call_later(0.01, slow.may_end.set)
    assert await core.result(store, "order/1") == Finished(None)


async def test_after_the_grace_period_it_is_requeued_as_the_same_attempt(engine, store):
    """RUN-WORK-DRAIN"""
    slow = Slow()
    async with engine.Worker(store, grace=ZERO).running([slow.order]):
        await slow.has_begun.wait()
    requeued = await listed(store)
    assert (requeued.state, requeued.attempt) == ("due", 1)


async def test_the_error_of_a_worker_ends_the_block_beside_it(engine, store, monkeypatch):
    """RUN-WORK-BESIDE"""

    async def begin(*_arguments, **_options):
        raise SchemaMismatch("the schema is newer")

    monkeypatch.setattr(store, "begin", begin)
    with pytest.raises(SchemaMismatch):
        async with asyncio.timeout(10), engine.Worker(store).running({"order": fail}):
            await asyncio.Event().wait()
