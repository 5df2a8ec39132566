"""The Postgres store under other settings, held to the clauses that each touches."""

from pathlib import Path

import pytest

from conformance.harnesses import postgres
from conformance.settings.clauses import HALVES, only
from durable_conformance import Conformance

GAPS = Path(__file__).parents[1] / "gaps.toml"

# Calls that meet in one row, and transactions that hold a statement of the application's.
CONFLICTS = "CKP-RECORD-CONCURRENT CKP-CLAIM-ONE CKP-APPEND-DISTINCT SCH-NEXT-ONE STA-ONCE PLC-MOST"
TRANSACTIONS = "CKP-TRANSACT-ONCE CKP-TRANSACT-ATOMIC DUR-CO-COMMIT DUR-JOINED"

# Calls that hold a connection while they wait, or that rely on its session.
WAITS = "SCH-NEXT-WAIT DUR-RESULT STR-READ CKP-RENEW-LIVE CKP-TRANSACT-LIVE"

pytestmark = pytest.mark.slow


@only(HALVES)
class TestSplitPostgres(Conformance):
    harness = postgres.SplitPostgresHarness
    gaps = GAPS


@only(
    "CKP-DISCARD-ALL DUR-DELETE DUR-RESTART CAT-SWEEP",
    "DUR-BEGIN-ALL STA-ONCE TAG-FIND CAT-LIST FIL-FINISHED",
)
class TestPartitioned(Conformance):
    """The statements that delete rows, or that read across workflows."""

    harness = postgres.PartitionedHarness
    gaps = GAPS


@only(TRANSACTIONS, "CKP-RECORD-CONCURRENT")
class TestRepeatableRead(Conformance):
    harness = postgres.RepeatableReadHarness
    gaps = GAPS


@only(CONFLICTS, "CKP-TRANSACT-ONCE CKP-TRANSACT-ATOMIC")
class TestSerializable(Conformance):
    harness = postgres.SerializableHarness
    gaps = GAPS


@only(WAITS, "CKP-TRANSACT-ONCE CKP-RECORD-CONCURRENT")
class TestPoolOfOne(Conformance):
    harness = postgres.PoolOfOneHarness
    gaps = GAPS


@only(WAITS, "CKP-TRANSACT-ONCE CKP-TRANSACT-ATOMIC DUR-JOINED")
class TestPgBouncer(Conformance):
    harness = postgres.PgBouncerHarness
    gaps = GAPS
