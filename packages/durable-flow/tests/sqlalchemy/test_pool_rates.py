"""Jobs under a rate limit that wait for a connection of SQLAlchemy's pool."""

import subprocess
import sys
import time
from contextlib import ExitStack
from datetime import timedelta

import pytest

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow.blocking import BlockingClient

pytestmark = pytest.mark.slow

PATIENCE = 90
TASKS = """
import asyncio, contextvars, time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sqlalchemy import create_engine
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import sessionmaker

from durable_flow import BlockingClient, Limit
from durable_flow.sqlalchemy import transactional

RATE = Limit("mail", per_second=2)
client = BlockingClient(URL)
engine = create_engine(URL, pool_size=1, max_overflow=0, pool_timeout=300)
async_engine = create_async_engine(URL, pool_size=1, max_overflow=0, pool_timeout=300)

@client.job(name="hold")
async def hold():
    async with async_engine.connect():
        with engine.connect():
            Path("held").touch()
            while not Path("go on").exists():
                await asyncio.sleep(0.02)

def note_beginning():
    with open("began", "a") as file:
        file.write(".")

@client.job(name="plain", limit=RATE)
def plain() -> float:
    note_beginning()
    with engine.connect() as connection:
        connection.exec_driver_sql("SELECT 1")
        return time.time()

@client.job(name="async", limit=RATE)
async def awaited() -> float:
    note_beginning()
    async with async_engine.connect() as connection:
        await connection.exec_driver_sql("SELECT 1")
        return time.time()

def make_session():
    note_beginning()
    return sessionmaker(engine)()

@client.job(name="transactional", limit=RATE)
@transactional(make_session)
def once(session) -> float:
    return time.time()

overflowing = create_engine(URL, pool_size=1)
kept = overflowing.connect()

def query():
    with overflowing.connect() as connection:
        return connection.exec_driver_sql("SELECT 1").scalar()

@client.job(name="blocking", limit=RATE)
async def blocking(in_thread: bool):
    if not in_thread:
        return query()
    with ThreadPoolExecutor() as threads:
        return threads.submit(contextvars.copy_context().run, query).result()
"""


@pytest.fixture
def client(postgres_database, tmp_path):
    url = postgres_database.replace("postgresql://", "postgresql+psycopg://")
    (tmp_path / "tasks.py").write_text(f"URL = {url!r}{TASKS}")
    command = [sys.executable, "-m", "durable_flow.worker", "tasks", "--store", url]
    with BlockingClient(url) as client, ExitStack() as stack:
        worker = stack.enter_context(subprocess.Popen(command, cwd=tmp_path))
        stack.callback(worker.kill)
        yield client


@pytest.mark.parametrize("kind", ["plain", "async", "transactional"])
def test_jobs_keep_their_rate_after_a_wait_for_the_pool(client, tmp_path, kind):
    """Eight jobs need three more seconds after the first two. A busy machine only adds to that."""
    began = tmp_path / "began"
    began.touch()
    client.start("hold/1", {})
    wait_until((tmp_path / "held").exists, "the pools are empty", PATIENCE)
    mails = {f"{kind}/{number}": {} for number in range(8)}
    client.start_many(mails)
    wait_until(lambda: len(began.read_text()) == 8, "all wait", PATIENCE)
    freed = time.time()
    (tmp_path / "go on").touch()
    sent = [client.result(mail, wait=timedelta(seconds=PATIENCE)).value for mail in mails]
    assert max(sent) - freed > 2


def test_twin_an_async_job_may_block_the_loop_with_its_query(client):
    jobs = {f"blocking/{in_thread}": {"in_thread": in_thread} for in_thread in (False, True)}
    client.start_many(jobs)
    for job in jobs:
        assert client.result(job, wait=timedelta(seconds=PATIENCE)) == Finished(1)
