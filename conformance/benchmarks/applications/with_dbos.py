"""The ORM transaction as a step of DBOS, on the same engine and at the same isolation level.

Its default is SERIALIZABLE. The removal of its checkpoints at the end of a workflow is not timed.
"""

import asyncio
from collections.abc import Generator
from contextlib import contextmanager
from functools import partial

from dbos import DBOS, SQLAlchemyDatasource
from sqlalchemy import Engine

from conformance.benchmarks.applications.workload import Variant, add_credit, timed


@contextmanager
def orm_steps(url: str, engine: Engine) -> Generator[Variant]:
    DBOS(config={"name": "applications", "system_database_url": url, "log_level": "ERROR"})
    datasource = SQLAlchemyDatasource.create(url, engine=engine)

    @datasource.transaction(isolation_level="READ COMMITTED")
    def step() -> int:
        return add_credit(datasource.sql_session())

    @DBOS.workflow()
    def steps(count: int) -> float:
        return timed(count, lambda _: step())

    DBOS.launch()
    try:
        yield partial(asyncio.to_thread, steps)
    finally:
        DBOS.destroy()
