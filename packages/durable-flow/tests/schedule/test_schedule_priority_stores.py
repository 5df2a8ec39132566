"""A schedule that waits behind a backlog gets the priority of its job, on each real store."""

from datetime import timedelta
from urllib.parse import urlsplit
from uuid import uuid4

import psycopg
import pytest

import durable_core
import durable_flow.runtime
from durable_flow.blocking import BlockingClient
from durable_flow.schedule import schedule

pytestmark = pytest.mark.slow

DAY = timedelta(days=1)
unused = BlockingClient("sqlite:///never-opened.db")


def poll(): ...


ordinary = unused.job(poll, name="poll")
urgent = unused.job(poll, name="poll", ahead=DAY)


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path}/store.db"
    if request.param == "postgres":
        return request.getfixturevalue("postgres_database")
    return request.getfixturevalue("own_redis").url


async def test_it_overtakes_now_and_at_its_next_wakeup(url):
    """RUN-SCHEDULE-PRIORITY: it was made without one, as by an earlier release."""
    async with durable_core.open(url) as store:
        await durable_flow.runtime.start_many(
            store, {f"bulk/{number}": None for number in range(5)}
        )
        await schedule(store, ordinary, "@hourly")
        await schedule(store, urgent, "@hourly")
        for _ in range(2):
            (turn,) = await store.begin(DAY, DAY)
            assert turn.holder.workflow == "schedule:poll"
            await store.pause(turn, await store.scheduler.now())


async def test_a_role_that_may_only_execute_changes_it(postgres_database):
    role = f"app_{uuid4().hex}"
    async with durable_core.open(postgres_database) as store:
        await schedule(store, ordinary, "@hourly")
    with psycopg.connect(postgres_database, autocommit=True) as owner:
        owner.execute(f"CREATE ROLE {role} LOGIN PASSWORD 'test'")
        owner.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}")
        owner.execute(f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}")
    parts = urlsplit(postgres_database)
    as_role = parts._replace(netloc=f"{role}:test@{parts.netloc.rpartition('@')[2]}").geturl()
    async with durable_core.open(as_role) as store:
        await durable_flow.runtime.start_many(store, {"bulk/1": None})
        await schedule(store, urgent, "@hourly")
        for _ in range(2):
            (turn,) = await store.begin(DAY, DAY)
            assert turn.holder.workflow == "schedule:poll"
            await store.pause(turn, await store.scheduler.now())
