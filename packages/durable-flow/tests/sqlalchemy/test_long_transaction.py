"""A transactional step that outlasts its budget."""

import asyncio
import threading
from datetime import timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

import durable_core
from durable_core import Finished
from durable_flow.runtime import Worker, result, start
from durable_flow.sqlalchemy import transactional

SECOND = timedelta(seconds=1)


@pytest.mark.slow
async def test_it_commits_though_its_worker_has_got_the_workflow_again(url_for, caplog):
    """RUN-WORK-OVERRUN: on Postgres, where no lock keeps the workflow from being delivered."""
    url = url_for("psycopg")
    engine = sa.create_engine(url)
    with engine.begin() as connection:
        connection.execute(sa.text("CREATE TABLE copies (number integer)"))
    copies, go = [], threading.Event()

    @transactional(sessionmaker(engine))
    def export(session) -> int:
        copies.append(number := len(copies) + 1)
        session.execute(sa.text("INSERT INTO copies VALUES (:number)"), {"number": number})
        go.wait(100)
        return number

    async def report(run):
        return await run.step("export", export)

    async with durable_core.open(url, lease=3 * SECOND) as store:
        await start(store, "report/1")
        async with asyncio.timeout(90), Worker(store, budget=3 * SECOND).running(report):
            try:
                while "still runs here" not in caplog.text:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
            finally:
                go.set()
            outcome = await result(store, "report/1", wait=60 * SECOND)
    with engine.begin() as connection:
        rows = connection.scalars(sa.text("SELECT number FROM copies")).all()
    engine.dispose()
    assert (outcome, rows) == (Finished(1), [1])
