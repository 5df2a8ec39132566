"""`durable_core.open` passes each option on to our stores."""

from functools import partial

import pytest

import durable_core
from conformance.harnesses.postgres import PostgresHarness
from conformance.harnesses.redis import RedisHarness
from conformance.harnesses.sqlite import SqliteHarness
from durable_conformance import check

pytestmark = pytest.mark.slow

OFFERS = frozenset({"opener", "codec", "queues"})


class Sqlite(SqliteHarness):
    offers = OFFERS

    def opener(self, at, /):
        return partial(durable_core.open, at.folder / f"{at.name}.db")


class Postgres(PostgresHarness):
    offers = OFFERS

    def opener(self, at, /):
        return partial(durable_core.open, at.address, schema=at.name)


class Redis(RedisHarness):
    offers = OFFERS
    absent = {"create": "it has no schema"}  # noqa: RUF012

    def opener(self, at, /):
        return partial(durable_core.open, at.address, namespace=at.name)


@pytest.mark.parametrize(("harness", "options"), [(Sqlite, 4), (Postgres, 4), (Redis, 3)])
def test_each_option_takes_effect(harness, options):
    results = check(harness, only="ANY-OPENER").results
    assert sum(one.verdict == "held" for one in results) == options, list(map(str, results))
