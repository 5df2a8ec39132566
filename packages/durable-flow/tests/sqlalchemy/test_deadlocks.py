"""A request enqueues the `@transactional` job that has locked its row: "Avoid a deadlock"."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker
from durable_flow.sqlalchemy import transactional

pytestmark = pytest.mark.slow

PATIENCE = 60
BLOCKS_SOMEBODY = sa.text(
    "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))"
)


class Base(DeclarativeBase):
    pass


class Product(Base):
    __tablename__ = "product"
    id: Mapped[int] = mapped_column(primary_key=True)
    edits: Mapped[int] = mapped_column(default=0)


@pytest.mark.parametrize("flushes", [True, False])
def test_a_request_has_to_flush_before_it_enqueues(url_for, postgres_database, caplog, flushes):
    engine = sa.create_engine(url_for("psycopg"), poolclass=sa.NullPool)
    Base.metadata.create_all(engine)
    sessions = sessionmaker(engine)
    has_lock = threading.Event()

    @transactional(sessions)
    def recount(session) -> int:
        product = session.scalars(sa.select(Product).with_for_update(key_share=True)).one()
        if not has_lock.is_set():
            has_lock.set()
            wait_until(lambda: session.scalar(BLOCKS_SOMEBODY), "the request waits", PATIENCE)
        return product.edits

    with BlockingClient(postgres_database) as client, ThreadPoolExecutor() as pool:
        job = client.job(recount, name="recount").options(waiting_key=1)
        with sessions.begin() as session:
            session.add(Product(id=1))
        handle = job.delay()

        def settle():
            client.call(lambda store: Worker(store).settle([job.workflow]))

        working = pool.submit(settle)
        assert has_lock.wait(PATIENCE)
        refusal = ""
        try:
            with sessions.begin() as session:
                session.get_one(Product, 1).edits += 1
                if flushes:
                    session.flush()
                job.options(connection=session).delay()
        except sa.exc.OperationalError as error:
            refusal = str(error)
        working.result()
        if flushes:
            settle()
            assert (refusal, caplog.text, handle.result()) == ("", "", Finished(1))
        else:
            assert "deadlock detected" in refusal + caplog.text  # either may be the victim
