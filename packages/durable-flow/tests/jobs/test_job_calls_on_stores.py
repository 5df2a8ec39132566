"""How the decorators of a job are called when SQL has started it."""

import asyncio
import functools

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

import durable_core
from durable_core import Finished
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker
from durable_flow.sqlalchemy import transactional

pytestmark = pytest.mark.slow


def in_schema_of_tenant(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        function(*args, **kwargs)
        return kwargs.get("tenant", "public")

    return wrapper


def export(month: int, tenant: str = "public"): ...


def export_in(session, month: int, tenant: str = "public"):
    return tenant


def test_a_job_from_sql_works_for_its_tenant_or_warns(url_for, caplog):
    url = url_for("psycopg")
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    with BlockingClient(url) as client:
        client.connect()
        jobs = [
            client.job(in_schema_of_tenant(export), name="keywords", keywords=True),
            client.job(in_schema_of_tenant(export), name="unchosen"),
            client.job(transactional(sessionmaker(engine))(export_in), name="transactional"),
        ]
        with engine.begin() as connection:
            for job in jobs:
                start = sa.text("SELECT durable_start(:id, CAST(:input AS jsonb))")
                values = {"id": f"{job.workflow_name}/1", "input": '{"month": 3, "tenant": "acme"}'}
                connection.execute(start, values)

        async def work():
            async with durable_core.open(url) as store:
                await Worker(store).settle(jobs)

        asyncio.run(work())
        results = [job.handle(1).result() for job in jobs]
    assert results == [Finished("acme"), Finished("public"), Finished("acme")]
    warned = [line.split()[0] for line in caplog.messages if "keywords=True" in line]
    assert warned == ["unchosen/1"]
