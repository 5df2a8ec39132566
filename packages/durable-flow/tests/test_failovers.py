"""A real server loses some writes of a worker, at each point of a story between workflows."""

import asyncio
import itertools
from contextlib import suppress
from datetime import timedelta
from functools import partial
from uuid import uuid4

import pytest
from failover_stories import STORIES
from rollbacks import PostgresBackup, RedisBackup, Rollback

import durable_core
from durable_conformance.servers.fixtures import shared_redis  # noqa: F401
from durable_flow.runtime import Worker

pytestmark = pytest.mark.slow
LEASE = timedelta(seconds=0.5)
PATIENCE = 30  # seconds for a story to end
# The store, and how many writes it loses. Postgres takes longer to set back.
LOSSES = [("redis", 2), ("postgres", 1), ("redis", 2)]


@pytest.fixture
def site(request):
    """Returns how to open one store, and a backup of it."""
    if request.param == "postgres":
        url = request.getfixturevalue("postgres_database")
        return partial(durable_core.open, url, lease=LEASE), partial(PostgresBackup.of, url)
    url, namespace = request.getfixturevalue("shared_redis").url, uuid4().hex
    open_store = partial(durable_core.open, url, lease=LEASE, namespace=namespace, partitions=2)
    return open_store, partial(RedisBackup.of, url, namespace)


async def settle(store, story):
    with suppress(TimeoutError):  # on a busy machine, a request for work can outlast the lease
        await Worker(store, limit=1, crashes=100).settle(story.functions)


async def work_until_over(client, store, story):
    async with asyncio.timeout(PATIENCE):
        while True:
            await settle(store, story)
            if await story.is_over(client):
                return
            await asyncio.sleep(0.05)  # for a claim that the rollback has brought back


# Related stories are neighbours in the list, so each group of them meets both stores.
@pytest.mark.parametrize(
    ("make_story", "site", "count"),
    [(story, *loss) for story, loss in zip(STORIES, itertools.cycle(LOSSES))],
    indirect=["site"],
)
async def test_what_one_workflow_hands_to_another_survives_a_rollback(site, make_story, count):
    """RUN-CROSSING, RUN-CROSSING-NOTICE"""
    open_store, open_backup = site
    async with open_store() as client, open_backup() as begun, open_backup() as standby:
        story = make_story()
        await story.begin(client)
        await settle(client, story)
        await story.go_on(client)
        await begun.save()
        for first in itertools.count():
            story = make_story()
            await begun.restore()
            async with open_store() as store:
                rollback = Rollback(store, standby, first, count)
                try:
                    with rollback.watching():
                        await work_until_over(client, store, story)
                    await story.check(client)
                except (AssertionError, TimeoutError) as error:
                    error.add_note(f"from write {first} on: {rollback.lost}")
                    raise
            if not rollback.has_happened:
                break
    assert first + count > 2
