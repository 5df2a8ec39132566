"""Steps whose writes commit with their record, on a plain connection to SQLite."""

import asyncio
import functools
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest
from transactional_rows import Row, Writes, insert

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry
from durable_flow.runtime import Worker, checkpoint, last_checkpoint, result, start
from durable_flow.runtime.execution.transactional import TransactionalStep
from durable_split import SplitDurable


@pytest.fixture
def path(tmp_path):
    file = f"{tmp_path}/app.db"
    with closing(sqlite3.connect(file)) as connection:
        connection.execute("CREATE TABLE rows (text)")
    return file


@pytest.fixture
async def store(path):
    async with durable_core.open(f"sqlite:///{path}", synchronous="NORMAL") as opened:
        yield opened


def rows(path):
    with closing(sqlite3.connect(path)) as connection:
        return [text for (text,) in connection.execute("SELECT text FROM rows")]


async def ending(store, step, **options):
    async def body(run):
        return (await run.step("row", step, "a", **options)).text

    await start(store, "w")
    async with Worker(store, retry=Retry(attempts=1)).running(body):
        return await result(store, "w", wait=timedelta(seconds=30))


async def test_it_is_recognized_through_partial(store, path):
    """RUN-STEP-TRANSACTIONAL: with arguments, keywords and a typed result."""
    assert await ending(store, functools.partial(Writes(path, insert), suffix="!")) == Finished(
        "a!"
    )
    assert rows(path) == ["a!"]


async def test_an_exception_after_the_commit_keeps_the_result(store, path, caplog):
    """RUN-STEP-TRANSACTIONAL: although the step would record it as its failure."""

    async def hook():
        raise ConnectionError("private")

    step = Writes(path, insert, hook)
    assert await ending(store, step, failures=(ConnectionError,)) == Finished("a")
    assert rows(path) == ["a"]
    assert "has committed and keeps its result, but then raised ConnectionError" in caplog.text


async def test_a_timeout_after_the_commit_keeps_the_result(store, path):
    step = Writes(path, insert, asyncio.Event().wait)
    options = {"timeout": timedelta(milliseconds=1), "failures": (TimeoutError,)}
    assert await ending(store, step, **options) == Finished("a")
    assert rows(path) == ["a"]


@pytest.mark.parametrize(("attempts", "written"), [(1, []), (2, ["a"])])
async def test_a_lost_attempt_counts_although_it_was_rolled_back(store, path, attempts, written):
    retry = Retry(first=timedelta(milliseconds=1), attempts=attempts, count_lost=True)
    running = asyncio.Event()

    class Hangs(Writes):
        async def attempt(self, recorder, args, kwargs, /):
            with closing(sqlite3.connect(path)) as connection:
                insert(connection, "lost")
                running.set()
                await asyncio.Event().wait()

    async def body(run):
        await run.step("row", Hangs(path, insert), "a", retry=retry)

    await start(store, "w")
    async with Worker(store, grace=timedelta(0)).running(body):
        await running.wait()
    ended = await ending(store, Writes(path, insert), retry=retry)
    assert ended == Finished("a") if written else "AttemptLost" in ended.reason
    assert rows(path) == written


async def test_failed_attempts_leave_no_rows(store, path):
    attempts = iter([ConnectionError, None])

    def flaky(connection, text) -> Row:
        row = insert(connection, text)
        if error := next(attempts):
            raise error
        return row

    retry = Retry(attempts=2, first=timedelta(milliseconds=1))
    assert await ending(store, Writes(path, flaky), retry=retry) == Finished("a")
    assert rows(path) == ["a"]


async def test_a_result_that_cannot_be_stored_undoes_the_writes(store, path):
    def unstorable(connection, text) -> object:
        insert(connection, text)
        return connection

    assert "NotEncodable" in (await ending(store, Writes(path, unstorable))).reason
    assert rows(path) == []


async def test_a_split_store_refuses_it_by_name(store, path):
    """RUN-STEP-TRANSACTIONAL: the function does not run."""
    split = SplitDurable(store.checkpointer, store.scheduler)
    failed = await ending(split, Writes(path, insert), failures=(Exception,))
    assert "which SplitDurable cannot do" in failed.reason
    assert rows(path) == []


async def test_a_decorator_that_hides_it_is_refused(store, path):
    step = Writes(path, insert)

    @functools.wraps(step)
    def logged(*args):
        return step(*args)

    assert "insert was called directly" in (await ending(store, logged)).reason


async def test_the_memory_store_runs_it_as_an_ordinary_transaction(path):
    assert await ending(MemoryDurable(), Writes(path, insert)) == Finished("a")
    assert rows(path) == ["a"]


async def test_a_checkpoint_lasts_only_for_its_attempt(store, path):
    """RUN-STEP-TRANSACTIONAL-ALONE: the next attempt would skip what was rolled back."""
    failures = [ConnectionError()]

    def resumes(connection, text) -> Row:
        for number in range(last_checkpoint(int, 0), 2):
            if number and failures:
                raise failures.pop()
            insert(connection, text, str(number))
            checkpoint(number + 1)
        return Row(str(last_checkpoint(int)))

    retry = Retry(attempts=2, first=timedelta(milliseconds=1))
    assert await ending(store, Writes(path, resumes), retry=retry) == Finished("2")
    assert rows(path) == ["a0", "a1"]


async def test_steps_take_turns_at_the_only_write_lock(store, path):
    """RUN-STEP-TRANSACTIONAL-TURN"""
    running = []
    seen = []

    def counts(connection, text) -> Row:
        running.append(text)
        seen.append(len(running))
        return insert(connection, text)

    async def lingers():
        await store.counts()
        running.pop()

    async def body(run):
        await run.each("row", Writes(path, counts, lingers), ["a", "b", "c"])

    await start(store, "w")
    await Worker(store).settle(body)
    assert seen == [1, 1, 1]


async def test_a_cancellation_does_not_stop_the_search_for_a_commit(store, path, monkeypatch):
    """RUN-STEP-TRANSACTIONAL"""
    tasks = []

    async def hook():
        tasks.append(asyncio.current_task())
        raise ConnectionError

    async def cancel_step(*_):
        tasks[0].cancel()

    monkeypatch.setattr(type(store), "wait_for_guests", cancel_step)
    assert await ending(store, Writes(path, insert, hook)) == Finished("a")


async def test_on_the_memory_store_an_exception_after_the_commit_fails_the_step(path):
    """That store has no record until the attempt has ended."""

    async def hook():
        raise ConnectionError("of the hook")

    assert "of the hook" in (await ending(MemoryDurable(), Writes(path, insert, hook))).reason


async def test_the_store_may_explain_a_failed_commit(store, path, monkeypatch):
    class NeverCommits(Writes):
        async def attempt(self, recorder, args, kwargs, /):
            with closing(sqlite3.connect(self.path, isolation_level=None)) as connection:
                connection.execute("BEGIN")
                await recorder.record(connection, lambda: asyncio.sleep(0, Row("a")))
                raise sqlite3.OperationalError("code 7")

    def explain(_, error, workflow, key):
        return ConnectionError(f"{key} of {workflow} left its node: {error}")

    monkeypatch.setattr(type(await store.guest()), "explain_commit", explain, raising=False)
    failed = await ending(store, NeverCommits(path, insert))
    assert "row of w left its node: code 7" in failed.reason


async def test_a_hook_may_replay_a_step_without_a_warning(path, caplog):
    """RUN-STEP-TRANSACTIONAL-ALONE: that step is outside the transaction."""
    store = MemoryDurable()

    async def body(run):
        def hook():
            return run.step("mail", asyncio.sleep, 0, returns=str)

        return (await run.step("row", Writes(path, insert, hook), "a")).text

    await start(store, "w")
    await store.checkpointer.supply("w", "mail", "sent")
    await Worker(store).settle(body)
    assert await result(store, "w") == Finished("a")
    assert "rolled back" not in caplog.text


def test_a_step_that_is_only_assigned_in_a_class_is_no_method():
    class Steps:
        plain = Writes("app.db", insert)
        built_in = Writes("app.db", min)  # it has no signature

    assert Steps().plain is Steps.plain
    assert Steps().built_in is Steps.built_in
    assert repr(Steps.plain) == "<Writes insert>"


async def test_an_integration_has_to_implement_attempt():
    class Bare(TransactionalStep):
        def __call__(self, *args):
            pass

    assert "NotImplementedError" in (await ending(MemoryDurable(), Bare(insert))).reason


@pytest.mark.parametrize("options", [{}, {"retry": Retry(attempts=1)}, {"failures": (Exception,)}])
async def test_the_details_of_a_failure_outlast_the_rollback(store, path, options):
    def refuse(connection, text) -> Row:
        raise durable_core.DetailedError("refused", details=insert(connection, text))

    failed = await ending(store, Writes(path, refuse), **options)
    assert failed.details_as(Row) == Row("a")
    assert rows(path) == []
