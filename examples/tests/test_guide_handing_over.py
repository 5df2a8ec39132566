"""What the guide's step hands to other workflows arrives once, even if the server loses writes."""

import asyncio
import itertools
from contextlib import suppress
from datetime import timedelta

import pytest
from rollbacks import PostgresBackup, Rollback
from sqlalchemy import NullPool, create_engine
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine

import durable_core
import durable_flow.runtime
from durable_conformance.testing import simulate
from durable_flow import Finished, Run, Worker, current_store, joined, workflow
from durable_flow.sqlalchemy import transactional
from examples.tests.pages import Page

LEASE = timedelta(seconds=2)
READ = Finished("the text of page 1")


@workflow
async def album(run: Run) -> int:
    await run.sleep("collect", timedelta(hours=2))
    return len(await run.pending("uploads", str, after=None))


def page_on(url):
    page = Page("steps")
    page["Session"].configure(bind=create_engine(url, poolclass=NullPool))
    return page


async def handed_over(store, page):
    """Returns the results of the documents, and the number of the album's messages."""
    documents = await durable_flow.runtime.workflows(store, prefix="document/")
    results = [await durable_flow.runtime.result(store, one.workflow) for one in documents]
    records = await store.checkpointer.load("album/7")
    return results, sum(key.startswith("inbox:") for key in records)


async def test_a_workflow_that_a_step_starts_outlives_its_caller(store):
    page = page_on(store)
    async with durable_core.open(store) as opened:
        await album.start(opened, 7, queue="albums")
        await page["upload"].start(opened, 1)
        await Worker(opened).settle([page["upload"], page["document"]])
        assert await page["upload"].result(opened, 1) == Finished(None)
        assert await handed_over(opened, page) == ([READ], 1)


@pytest.mark.slow
async def test_a_repeated_step_starts_and_reports_once(store):
    page = page_on(store)

    async def scenario(sim):
        await album.start(sim.store, 7)
        await page["upload"].start(sim.store, 1)
        await sim.run(until=timedelta(hours=4))
        assert await album.result(sim.store, 7) == Finished(1)
        assert len(await page["document"].runs(sim.store)) == 1

    await simulate(scenario, [page["upload"], page["document"], album], skip=["outage", "cancel"])


def as_in_the_guide(page, url):
    return page["hand_over"]


def in_async_code(page, url):
    @transactional(async_sessionmaker(create_async_engine(url, poolclass=NullPool)))
    async def hand_over(session: AsyncSession, key: str) -> None:
        client = joined(current_store(), session)
        await page["document"].start(client, key)
        await durable_flow.runtime.send(client, "album/7", key)

    return hand_over


def in_a_plain_step(page, url):
    def hand_over(key: str) -> None:
        current_store().start(page["document"], key)
        current_store().send("album/7", key, once=key)

    return hand_over


async def work_until_ended(store, functions):
    async with asyncio.timeout(60):
        while not await durable_flow.runtime.result(store, "caller/1"):
            with suppress(TimeoutError):  # on a busy machine, a request for work can be that slow
                await Worker(store, limit=1, crashes=100).settle(functions)
            await asyncio.sleep(0.05)  # for a claim that the rollback has brought back


@pytest.mark.slow
@pytest.mark.parametrize(
    ("form", "outcomes"),
    [
        (as_in_the_guide, {(1, 1)}),
        (in_async_code, {(1, 1)}),
        (in_a_plain_step, {(1, 1), (0, 1), (1, 0)}),
    ],
)
async def test_only_a_plain_step_loses_a_call_in_a_failover(postgres_database, form, outcomes):
    """Loses each write of the worker in turn, with all that is committed before its next one."""
    url = postgres_database.replace(":", "+psycopg:", 1)
    page = page_on(url)
    page["hand_over"] = form(page, url)

    @workflow(name="caller")
    async def caller(run: Run) -> None:
        await run.now("a write before the step")
        await page["upload"](run)

    seen = set()
    async with (
        durable_core.open(url, lease=LEASE) as client,
        PostgresBackup.of(postgres_database) as begun,
        PostgresBackup.of(postgres_database) as standby,
    ):
        await album.start(client, 7, queue="albums")
        await caller.start(client, 1)
        await begun.save()
        for first in itertools.count():
            await begun.restore()
            async with durable_core.open(url, lease=LEASE) as store:
                rollback = Rollback(store, standby, first, count=1)
                with rollback.watching():
                    await work_until_ended(store, [caller, page["document"]])
            if not rollback.has_happened:
                break
            documents, messages = await handed_over(client, page)
            seen.add((len(documents), messages))
    assert seen == outcomes
