"""The audit finds what is wrong, and short runs with faults find nothing."""

import sqlite3
from collections.abc import Sequence
from contextlib import ExitStack, closing
from itertools import chain
from pathlib import Path

import pytest

from conformance.faults.books import (
    Seen,
    Verdict,
    judge_exports,
    judge_payouts,
    judge_purchases,
    judge_writers,
    judged,
)
from conformance.faults.drive import Corrupt, ran, right
from conformance.faults.exports import Export
from conformance.faults.faults import LOSSES, faults_of
from conformance.faults.payouts import Payout
from conformance.faults.places import RedisPlace, SqlitePlace
from conformance.faults.plan import Plan
from conformance.faults.sagas import Purchase
from conformance.faults.workload import FULL_CARD, Ended, Transfer
from conformance.faults.writers import Writer
from durable_core import Failed, Finished
from examples.payments.ledger import Charge

FIRST = Transfer("transfer/1/1", 1, 5, FULL_CARD, "yes", 1, last=False)
SECOND = Transfer("transfer/1/1", 2, 5, FULL_CARD, "yes", 1, last=True)
PAID = Seen(SECOND, "yes", Ended("yes", "unknown", [0], "quote"))
MOVES = [
    (SECOND.name, *line)
    for line in (
        ("customer", -5),
        ("held", 5),
        ("held", -5),
        ("shop", 5),
        ("prize", -5),
        ("quote", 5),
    )
]
CHARGES = [Charge(f"{SECOND.name} fee", 5, 0), Charge(f"{SECOND.name} charge", 5, 0)]

# Each fault strikes one store, and `power` all three. This folder's command gives a store all.
FAULTS = {
    "sqlite": ("kill", "power", "lock", "fork"),
    "postgres": ("deploy", "power", "crash", "silence", "reply", "disk", "promote"),
    "redis": ("freeze", "clock", "power", "restart", "hang", "slow", "cut", "hour", "memory"),
}


def test_the_count_finds_nothing_where_nothing_is_wrong() -> None:
    assert judged([PAID], MOVES, CHARGES).faults == []


@pytest.mark.parametrize(
    ("seen", "moves", "charges", "verdict"),
    [
        (PAID, MOVES[:-1], CHARGES, "lost 1, doubled 0, stuck 0, failed 0"),
        (PAID, MOVES, CHARGES[1:], "lost 1, doubled 0, stuck 0, failed 0"),
        (PAID, [*MOVES, *MOVES[:2]], CHARGES, "lost 0, doubled 2, stuck 0, failed 0"),
        # a race with two winners
        (
            PAID,
            [*MOVES, (SECOND.name, "timer", 5)],
            CHARGES,
            "lost 0, doubled 1, stuck 0, failed 0",
        ),
        (PAID, MOVES, [*CHARGES, CHARGES[1]], "lost 0, doubled 1, stuck 0, failed 0"),
        # after its deletion
        (
            PAID,
            [*MOVES, (FIRST.name, "customer", -5)],
            CHARGES,
            "lost 0, doubled 1, stuck 0, failed 0",
        ),
        (
            Seen(SECOND, "yes", Ended("yes", "unknown", [0, 0], "quote")),
            MOVES,
            CHARGES,
            "lost 0, doubled 1, stuck 0, failed 0",
        ),
        (Seen(SECOND, "no", PAID.ended), MOVES, CHARGES, "lost 1, doubled 0, stuck 0, failed 0"),
        (Seen(SECOND), MOVES, CHARGES, "lost 0, doubled 0, stuck 1, failed 0"),
        (Seen(SECOND, "yes", "no reason"), MOVES, CHARGES, "lost 0, doubled 0, stuck 0, failed 1"),
        (Seen(FIRST), [(FIRST.name, "customer", -5)], [], "lost 1, doubled 0, stuck 0, failed 0"),
    ],
)
def test_the_count_finds(
    seen: Seen, moves: Sequence[tuple[str, str, int]], charges: Sequence[Charge], verdict: str
) -> None:
    assert str(judged([seen], moves, charges)) == verdict


@pytest.mark.parametrize(
    ("payments", "has_finished", "expected"),
    [
        (2, True, "lost 0, doubled 0, stuck 0, failed 0"),
        (0, True, "lost 1, doubled 0, stuck 0, failed 0"),
        (3, True, "lost 0, doubled 1, stuck 0, failed 0"),
        (2, False, "lost 0, doubled 0, stuck 1, failed 0"),
    ],
)
def test_the_count_judges_a_payout_that_was_revived_once(
    payments: int, has_finished: bool, expected: str
) -> None:
    verdict = Verdict()
    payout = Payout("1/1", revivals=1, has_finished=has_finished)
    judge_payouts(verdict, [payout], [Charge(payout.child, 1, 0)] * payments)
    assert str(verdict) == expected


@pytest.mark.parametrize(
    ("end", "shipped", "shipped_at_refund", "fault"),
    [
        ("shipped", 3, None, None),
        ("cancelled", 1, 1, None),
        ("shipped", 2, None, "a parcel is missing"),
        ("shipped", 3, 3, "has gone on after its refund"),
        ("cancelled", 2, 1, "has gone on after its refund"),
        ("cancelled", 0, None, "the refund is missing"),
        ("", 0, None, "has not ended"),
    ],
)
def test_the_count_judges_a_purchase(
    end: str, shipped: int, shipped_at_refund: int | None, fault: str | None
) -> None:
    verdict = Verdict()
    purchase = Purchase("purchase/1", end)
    lines = [(f"{member}#1", "shipped", 1) for member in purchase.members[:shipped]]
    charges = [Charge("purchase/1 charge", 1, 0)]
    if shipped_at_refund is not None:
        charges.append(Charge("purchase/1 refund", 1 + shipped_at_refund, 0))
    judge_purchases(verdict, [purchase], lines, charges)
    assert verdict.faults == ([f"purchase/1: {fault}"] if fault else [])


@pytest.mark.parametrize(
    ("ended", "paid_from", "expected"),
    [
        (Finished(""), ["mail"], "lost 0, doubled 0, stuck 0, failed 0"),
        (Finished(""), [], "lost 1, doubled 0, stuck 0, failed 0"),
        (Finished(""), ["mail", "default"], "lost 0, doubled 1, stuck 0, failed 0"),
        (None, [], "lost 0, doubled 0, stuck 1, failed 0"),
        (Failed("Snooze"), [], "lost 0, doubled 0, stuck 0, failed 1"),
    ],
)
def test_the_count_judges_an_export(
    ended: Finished[object] | Failed | None, paid_from: list[str], expected: str
) -> None:
    verdict = Verdict()
    charges = [Charge(Export("export/1", queue).reference, 1, 0) for queue in paid_from]
    judge_exports(verdict, [Export("export/1", "mail", ended)], charges)
    assert str(verdict) == expected


@pytest.mark.parametrize(
    ("writer", "expected"),
    [
        (Writer("child", ["a"], has_closed=True), "lost 0, doubled 0, stuck 0, failed 0"),
        (Writer("child", ["a"], is_killed=True), "lost 0, doubled 0, stuck 0, failed 0"),
        (Writer("child", ["a", "b"], is_killed=True), "lost 1, doubled 0, stuck 0, failed 0"),
        (Writer("child", hangs=True, is_killed=True), "lost 0, doubled 0, stuck 1, failed 0"),
        (Writer("child", error="database is locked"), "lost 0, doubled 0, stuck 0, failed 1"),
        (Writer("child", ["a"]), "lost 0, doubled 0, stuck 0, failed 1"),
    ],
)
def test_the_count_judges_a_forked_child(writer: Writer, expected: str) -> None:
    verdict = Verdict()
    judge_writers(verdict, [writer], stored={"a"})
    assert str(verdict) == expected


def test_a_file_that_sqlite_cannot_read_is_damaged(tmp_path: Path) -> None:
    place = SqlitePlace(ExitStack(), tmp_path, None)
    place.path.write_bytes(b"no database" * 100)
    assert "not a database" in place.damage()[0]


@pytest.mark.slow
async def test_damage_that_no_workflow_meets_turns_the_run_red(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "store.db")) as connection:
        connection.executescript("""
            CREATE TABLE notes (text TEXT);
            INSERT INTO notes VALUES (NULL);
            PRAGMA writable_schema = ON;
            UPDATE sqlite_schema SET sql = 'CREATE TABLE notes (text TEXT NOT NULL)';
        """)
    report = await ran(Plan("sqlite", seed=1, seconds=1, only=(), customers=1), tmp_path)
    assert report.faults == ["integrity_check: NULL value in notes.text"]


@pytest.mark.slow
async def test_damage_that_breaks_the_run_off_is_named(tmp_path: Path, monkeypatch) -> None:
    async def overwrite(place: SqlitePlace) -> None:
        place.path.write_bytes(b"no database" * 100)

    monkeypatch.setattr("conformance.faults.drive.right", overwrite)  # before any store is open
    with pytest.raises(Corrupt, match="not a database"):
        await ran(Plan("sqlite", seed=1, seconds=0, only=()), tmp_path)


@pytest.mark.slow
async def test_a_replica_takes_over_only_when_it_has_everything(tmp_path: Path) -> None:
    """However soon after the last time: a new replica needs a while to copy this much."""
    with ExitStack() as exits:
        place = RedisPlace(exits, tmp_path, None)
        for number in range(5):
            place.server.call(
                "EVAL",
                "for i = 1, 10000 do redis.call('SET', ARGV[1] .. i, string.rep('x', 600)) end",
                0,
                f"{number}/",
            )
        for _ in range(2):
            await right(place)
            place.promote()
        await right(place)
        assert place.server.call("DBSIZE") == 50_000


def test_each_fault_strikes_a_store() -> None:
    """`test_lost_writes.py` has those that lose writes."""
    known = {name for store in FAULTS for lane in faults_of(store) for name in lane}
    assert {*chain(*FAULTS.values()), *LOSSES} == known


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("store", FAULTS)
async def test_nothing_is_lost_or_doubled_whatever_breaks(tmp_path: Path, store: str) -> None:
    report = await ran(Plan(store, seed=1, seconds=0, only=FAULTS[store], customers=4), tmp_path)
    assert not report.faults, report
    assert report.transfers
    assert report.sagas
    assert report.exports
    assert report.compared
    if store == "sqlite":
        assert report.struck["fork"], report
        assert report.said["Stayed"]
        assert report.damage == []
