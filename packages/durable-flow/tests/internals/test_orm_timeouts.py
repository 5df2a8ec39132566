"""A step of SQLAlchemy whose timeout fires once its function has begun."""

import asyncio
import threading
from datetime import timedelta

import pytest
import sqlalchemy as sa
from orm_database import add_row, database, url  # noqa: F401

from durable_core import Finished
from durable_flow.runtime import Worker, result, start
from durable_flow.runtime._engine.steps.attempt import StepAttempt

# ruff: noqa: F811 (the imported fixtures)

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("url", ["psycopg", "asyncpg"], indirect=True)
async def test_after_a_timeout_rows_and_outcome_agree(database, monkeypatch):
    """A thread cannot be stopped, and commits. An async function is cancelled, and rolls back."""
    began, expired, expire = threading.Event(), threading.Event(), StepAttempt._expire

    def expire_once_begun(attempt) -> None:
        """A function that has not begun by its timeout would never run."""
        if began.is_set():
            expire(attempt)
            expired.set()
        else:
            asyncio.get_running_loop().call_later(0.1, expire_once_begun, attempt)

    monkeypatch.setattr(StepAttempt, "_expire", expire_once_begun)

    def slow(session) -> None:
        add_row(session)
        began.set()
        if database.is_async:
            session.execute(sa.text("SELECT pg_sleep(60)"))
        else:
            assert expired.wait(60)

    async def body(run):
        timeout = timedelta(seconds=0.5)
        await run.step("row", database.step(slow), timeout=timeout, failures=(TimeoutError,))

    await start(database.store, "w")
    await Worker(database.store).settle(body)
    has_finished = await result(database.store, "w") == Finished(None)
    assert has_finished != database.is_async
    assert len(database.rows()) == has_finished
