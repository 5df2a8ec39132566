"""Our stores need none of the excuses that the suite has for the clauses of `Affinity`.

The suite accepts a store that ignores hints, or that is late by its poll interval.
"""

import pytest

from conformance.harnesses.postgres import PostgresHarness
from conformance.harnesses.redis import PartitionedRedisHarness, RedisHarness
from conformance.harnesses.sqlite import SqliteHarness
from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Session
from durable_conformance.harness import AnyHarness

CLAUSES = ("AFF-FIRST", "AFF-GRACE", "AFF-ABSENT")
TRIES = 10  # a busy machine may really need the excuse, but not every time


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "harness", [SqliteHarness, PostgresHarness, RedisHarness, PartitionedRedisHarness]
)
def test_hints_work_and_end_on_time(harness: type[AnyHarness]) -> None:
    with Session(harness()) as session:
        for case in (one for one in cases() if one.clause.id in CLAUSES):
            for _ in range(TRIES):
                result = session.run(case)
                if result.verdict != "not applicable":
                    break
            assert result.verdict == "held", str(result)
