"""`delay` and a plain job call the constructors of arguments outside any event loop."""

import asyncio
import pickle
import threading
from dataclasses import dataclass
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

import durable_core
from durable_core import Finished, Retry
from durable_core.errors import DurableError
from durable_flow._bridge.store_thread import is_in_event_loop
from durable_flow.blocking import BlockingClient
from durable_flow.limit import Limit
from durable_flow.runtime import Worker
from durable_flow.sqlalchemy import transactional

HOUR = timedelta(hours=1)
NOON = datetime(2030, 1, 1, 12, tzinfo=ZoneInfo("Europe/Berlin"))

threads = []
missing = set()


@pytest.fixture(autouse=True)
def _reset():
    threads.clear()
    missing.clear()


@dataclass
class Upload:
    name: str
    at: datetime = NOON

    def __post_init__(self):
        threads.append(threading.current_thread())
        if is_in_event_loop() or self.name in missing:
            raise LookupError


def consume(upload: Upload, tenant: str = "acme") -> str:
    assert threads[-1] is threading.current_thread()
    return f"{upload.name} in {upload.at.tzinfo}"


def consume_in(session, upload: Upload) -> str:
    return consume(upload)


async def settle(url, *jobs):
    async with durable_core.open(url) as store:
        await Worker(store).settle(jobs)


@pytest.mark.parametrize("driver", ["pysqlite", pytest.param("psycopg", marks=pytest.mark.slow)])
@pytest.mark.parametrize("options", [{}, {"key": 1}, {"waiting_key": 1}])
def test_delay_calls_constructors_in_the_callers_thread(url_for, driver, options, caplog):
    with BlockingClient(url := url_for(driver)) as client:
        job = client.job(consume, name="consume")
        handle = job.options(**options).delay(Upload("a"))
        assert set(threads) == {threading.current_thread()}
        asyncio.run(settle(url, job))
        assert handle.result() == Finished("a in Europe/Berlin")
    assert not caplog.messages


def test_a_transactional_job_builds_its_arguments_in_its_thread(url_for):
    sessions = sessionmaker(sa.create_engine(url := url_for("pysqlite"), poolclass=sa.NullPool))
    with BlockingClient(url) as client:
        job = client.job(transactional(sessions)(consume_in), name="consume")
        handles = [job.delay(Upload("a")), job.delay(upload=Upload("a")), job.delay(Upload("b"))]
        missing.add("b")
        asyncio.run(settle(url, job))
        assert [one.result() for one in handles[:2]] == [Finished("a in Europe/Berlin")] * 2
        assert handles[2].status().state == "retrying"


def test_the_stores_codec_still_gets_the_instance(url_for):
    class Pickle:
        def encode(self, value):
            return pickle.dumps(value)

        def decode(self, encoded):
            return pickle.loads(encoded)

    with BlockingClient(url_for("pysqlite"), codec=Pickle()) as client:
        job = client.job(consume, name="consume")
        handle = job.delay(upload := Upload("a"))
        records = client.call(lambda store: store.checkpointer.load(handle.id))
    assert records["input"] == {"upload": upload}


def test_a_value_that_would_come_back_changed_is_still_refused(bench):
    @dataclass
    class Price:
        cents: int

        def __post_init__(self):
            self.cents *= 100

    @bench.declare
    def charge(price: Price) -> None: ...

    with pytest.raises(DurableError, match="cents"):
        charge.delay(Price(1))
    assert not bench.workflows()


def test_a_limit_function_gets_the_other_arguments(bench):
    tenants = []
    job = bench.declare(
        consume, limit=lambda tenant: tenants.append(tenant) or Limit(tenant, at_once=1)
    )
    handle = job.delay(Upload("a"))
    bench.settle(job)
    assert (handle.result(), tenants) == (Finished("a in Europe/Berlin"), ["acme", "acme"])


def test_a_constructor_that_raises_is_named_and_a_deploy_may_repair_it(bench):
    job = bench.declare(consume)
    handle = job.delay(Upload("a"))
    missing.add("a")
    bench.settle(job)
    assert handle.status().state == "retrying"
    assert "Upload.__post_init__" in bench.failure(handle.id).reason
    missing.clear()
    bench.settle(job, after=HOUR)
    assert handle.result() == Finished("a in Europe/Berlin")


def test_each_attempt_and_on_failure_get_arguments_of_their_own(bench):
    seen = []

    def note(upload: Upload, notes: list):
        seen.append((upload.name, list(notes)))

    @bench.declare(retry=Retry(attempts=2), on_failure=note)
    def spoil(upload: Upload, notes: list) -> None:
        note(upload, notes)
        upload.name = "b"
        notes.append(1)
        raise OSError

    spoil.delay(Upload("a"), [])
    for _ in range(2):
        bench.settle(spoil, after=HOUR)
    assert seen == [("a", [])] * 3
