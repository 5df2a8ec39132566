"""ANY-FORK lets a store fail in a forked child. The repository's own stores must work there."""

import os

import pytest

from conformance.harnesses import postgres, redis, sqlite
from durable_conformance import check

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork"),
]


@pytest.mark.parametrize(
    "harness",
    [
        sqlite.SqliteHarness,
        sqlite.SplitSqliteHarness,
        postgres.PostgresHarness,
        postgres.SplitPostgresHarness,
        redis.RedisHarness,
        redis.SplitRedisHarness,
    ],
)
def test_every_start_of_a_forked_child_returns(harness):
    (result,) = check(harness, only="ANY-FORK").results
    assert (result.verdict, result.left_out) == ("held", ""), str(result)
