"""The Redis store under other settings, held to the clauses that each touches."""

from pathlib import Path

import pytest

from conformance.harnesses import redis
from conformance.settings.clauses import HALVES, only
from durable_conformance import Conformance

GAPS = Path(__file__).parents[1] / "gaps.toml"

# Each shape of reply, and the calls that block or subscribe.
REPLIES = (
    "CKP-LOAD-CODEC CKP-HISTORY-SAME CKP-TRANSACT-ONCE CKP-RECORD-REFUSED CKP-EXCERPT "
    "SCH-NEXT-WAIT DUR-RESULT STR-READ STA-ONCE CAT-LIST CAT-COUNTS TAG-FIND LIM-LIST QUE-LIST"
)

# Calls that touch the keys of several workflows, which a cluster may keep in several slots.
ACROSS_WORKFLOWS = (
    "DUR-BEGIN DUR-BEGIN-ALL DUR-WITH DUR-DELETE STA-ATOMIC CAT-SWEEP CAT-NEWEST PLC-MOST LIM-WAKE "
    "QUE-PAUSE"
)

pytestmark = pytest.mark.slow


@only("SCH-* DUR-BEGIN DUR-PAUSE DUR-HAND-BACK DUR-DELETE STA-DELAY QUE-PAUSE QUE-RESUME CAT-DUE")
class TestRedisStream(Conformance):
    harness = redis.RedisStreamHarness
    gaps = GAPS


@only(REPLIES, ACROSS_WORKFLOWS)
class TestValkey(Conformance):
    harness = redis.ValkeyHarness
    gaps = GAPS


@only(REPLIES)
class TestDecodingRedis(Conformance):
    harness = redis.DecodingRedisHarness
    gaps = GAPS


@only(REPLIES)
class TestRawRedis(Conformance):
    harness = redis.RawRedisHarness
    gaps = GAPS


@only(HALVES)
class TestSplitRedis(Conformance):
    harness = redis.SplitRedisHarness
    gaps = GAPS


@only(REPLIES, "DUR-BEGIN-ALL DUR-DELETE")
class TestRedisCluster(Conformance):
    harness = redis.RedisClusterHarness
    gaps = GAPS


@only("SCH-NEXT-WAIT DUR-RESULT")
class TestValkeyCluster(Conformance):
    harness = redis.ValkeyClusterHarness
    gaps = GAPS


@only(REPLIES, ACROSS_WORKFLOWS)
class TestPartitionedRedis(Conformance):
    harness = redis.PartitionedRedisHarness
    gaps = GAPS


@only("SCH-NEXT-WAIT DUR-RESULT STR-READ")
class TestSentinelRedis(Conformance):
    harness = redis.SentinelRedisHarness
    gaps = GAPS
