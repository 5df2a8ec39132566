"""Runs the command, and compares a copy with its source."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import psycopg
import pytest
from click.testing import CliRunner

import durable_core
import durable_flow.runtime
from durable_console._cli import main
from durable_flow.runtime import status

NOW, MINUTE, HOUR = timedelta(0), timedelta(minutes=1), timedelta(hours=1)

from_each_store = pytest.mark.parametrize("old", ["sqlite", "postgres", "redis"], indirect=True)
from_redis = pytest.mark.parametrize("old", ["redis"], indirect=True)
from_postgres = pytest.mark.parametrize("old", ["postgres"], indirect=True)


async def cli(*arguments, code=0):
    """Returns all that a command prints."""
    done = await asyncio.to_thread(CliRunner().invoke, main, arguments, catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done.output


async def copy(*arguments):
    return await cli("copy", *arguments)


async def refusal(*arguments):
    return await cli("copy", *arguments, code=1)


async def fill(url, **options):
    async with durable_core.open(url, **options) as store:
        await durable_flow.runtime.start(store, "order/1", "book", tags={"shop": 1}, ahead=HOUR)


def sql(url, statement):
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None


def has_schema(url):
    return bool(sql(url, "SELECT 1 FROM pg_class WHERE relname = 'workflow_schema'"))


def has_workflows(url):
    return has_schema(url) and bool(sql(url, "SELECT 1 FROM workflow_checkpoint"))


async def paused_in(url, **options):
    async with durable_core.open(url, **options) as store:
        return [one.queue for one in await store.queues() if one.paused]


async def answers_of(store):
    """Returns all that the public protocols show of each workflow, limit and queue."""
    answers, after = {}, None
    while page := await store.workflows(after=after):
        after = page[-1].workflow
        for workflow in (one.workflow for one in page):
            listed = await status(store, workflow)
            answers[workflow] = {
                # Stores differ in whether `due` shows the priority, and in what an end leaves.
                "status": replace(listed, due=None, other_queue=""),
                "due": listed.due if listed.state in ("sleeping", "retrying") else None,
                "queue": listed.state != "finished" and listed.other_queue,
                "history": list((await store.checkpointer.history(workflow)).items()),
                "result": await store.result(workflow),
                "failure": await store.failure(workflow) if not listed.other_queue else None,
                "tags": dict(await store.tags_of(workflow)),
                "stream": list(await store.checkpointer.published(workflow, limit=20_000)),
            }
    limits = {
        one.name: (one.taken, sorted(one.holders), one.waiters) for one in await store.limits()
    }
    slots = {name: sorted(map(repr, await store.kept(name))) for name in limits}
    paused = [one.queue for one in await store.queues() if one.paused]
    return {"workflows": answers, "limits": limits, "slots": slots, "paused": paused}


def as_copied(answers, store):
    """Applies the one change of a copy: streams from Redis that may grow lose their gaps."""
    for one in answers["workflows"].values():
        if store == "redis" and one["status"].state != "finished" and one["stream"]:
            first = one["stream"][-1].number - len(one["stream"]) + 1
            one["stream"] = [replace(e, number=n) for n, e in enumerate(one["stream"], first)]
    return answers
