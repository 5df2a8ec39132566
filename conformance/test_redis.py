"""The Redis store held to the contract, on one node; `settings/` has everything else that it is
for.
"""

from pathlib import Path

import pytest

from conformance.harnesses import redis
from durable_conformance import Conformance

pytestmark = pytest.mark.slow

GAPS = Path(__file__).with_name("gaps.toml")


class TestRedis(Conformance):
    harness = redis.RedisHarness
    gaps = GAPS
