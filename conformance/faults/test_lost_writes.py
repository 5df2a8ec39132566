"""The audit allows what lost writes may do and nothing more, and the real stores pass it."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

import durable_core
from conformance.faults.assemblies import LAST_NOTE, STAGES, Assembly, step_for
from conformance.faults.books import Line, Verdict, judge_payouts, judge_purchases, judged
from conformance.faults.drive import ran, right
from conformance.faults.faults import LOSSES, faults_of
from conformance.faults.gaps import judge_assemblies, lost_notes
from conformance.faults.losses import LOSSY
from conformance.faults.operators import free_parted_parents
from conformance.faults.payouts import Payout
from conformance.faults.places import PLACES, RedisPlace
from conformance.faults.plan import Plan
from conformance.faults.sagas import Purchase
from conformance.faults.test_faults import CHARGES, MOVES, PAID, SECOND
from durable_core import Failed, Finished, keys
from durable_flow.runtime import Run, Worker, result, start
from examples.payments.ledger import Charge

NOTE, LAST = f"{keys.INBOX}0", f"{keys.INBOX}1"
RECORDS = {
    **dict.fromkeys(STAGES),
    NOTE: "red",
    step_for(NOTE): "red",
    LAST: LAST_NOTE,
    step_for(LAST): LAST_NOTE,
}
WHOLE = Assembly(
    "assembly/1", {"red": True, LAST_NOTE: True}, False, Finished(["red", LAST_NOTE]), RECORDS
)
CANCELLED = Failed("cancelled", cancelled=True)
WIRE = Charge(f"{SECOND.name} wire", 1, 0)


def lines_of(assembly: Assembly) -> list[Line]:
    return [(assembly.name, key, 1) for key in assembly.history if key.startswith("take ")]


def audit(assembly: Assembly, lines: Sequence[Line] | None = None) -> Verdict:
    verdict = Verdict()
    judge_assemblies(verdict, [assembly], lines_of(assembly) if lines is None else lines)
    return verdict


def without(*lost: str) -> dict[str, object]:
    return {key: value for key, value in RECORDS.items() if key not in lost}


def test_a_whole_history_has_no_gap() -> None:
    assert audit(WHOLE).faults == []


@pytest.mark.parametrize(
    ("history", "gap"),
    [
        (without("take 1"), "'fit 1' is recorded without 'take 1'"),
        ({**without("fit 0"), "fit 0": None}, "'take 1' is recorded before 'fit 0'"),
        (without(step_for(LAST)), f"has succeeded without 'handle {LAST}'"),
        (without(LAST), f"'handle {LAST}' is recorded without its message"),
        ({**without(LAST), LAST: LAST_NOTE}, f"'handle {LAST}' is recorded before its message"),
        ({**RECORDS, NOTE: "blue"}, f"'handle {NOTE}' has handled 'red' in place of 'blue'"),
    ],
)
def test_the_audit_finds_a_gap(history: dict[str, object], gap: str) -> None:
    assert audit(replace(WHOLE, history=history)).faults == [f"assembly/1: {gap}"]


def test_a_cancelled_assembly_may_stop_anywhere_but_not_skip_a_step() -> None:
    cancelled = replace(WHOLE, is_cancelled=True, ended=CANCELLED)
    assert audit(replace(cancelled, history=dict.fromkeys(STAGES[:3]))).faults == []
    assert audit(replace(cancelled, history=dict.fromkeys(STAGES[1:3]))).gaps


def test_the_ledger_has_the_lines_of_the_records_and_no_others() -> None:
    lines = lines_of(WHOLE)
    assert str(audit(WHOLE, lines[1:])) == "lost 1, doubled 0, stuck 0, failed 0"
    assert str(audit(WHOLE, lines + lines[:1])) == "lost 0, doubled 1, stuck 0, failed 0"


@pytest.mark.parametrize(
    ("assembly", "expected"),
    [
        (replace(WHOLE, is_cancelled=True, ended=None), "lost 0, doubled 0, stuck 1, failed 0"),
        (replace(WHOLE, ended=CANCELLED), "lost 0, doubled 0, stuck 0, failed 1"),
        (
            replace(WHOLE, is_cancelled=True, ended=Failed("Fenced")),
            "lost 0, doubled 0, stuck 0, failed 1",
        ),
        (
            replace(WHOLE, notes={"red": False, LAST_NOTE: True}, ended=Finished([LAST_NOTE])),
            "lost 1, doubled 0, stuck 0, failed 0",
        ),
    ],
    ids=["ignores its cancellation", "cancelled unasked", "fails", "skips a note that was kept"],
)
def test_the_audit_judges_the_end_of_an_assembly(assembly: Assembly, expected: str) -> None:
    assert str(audit(assembly)) == expected


@pytest.mark.parametrize(("is_safe", "faults", "excused"), [(False, 0, 1), (True, 1, 0)])
def test_a_note_may_be_missing_only_if_its_server_lost_writes(
    is_safe: bool, faults: int, excused: int
) -> None:
    assembly = replace(WHOLE, notes={**WHOLE.notes, "blue": is_safe})
    assert (len(audit(assembly).faults), lost_notes([assembly])) == (faults, excused)


@pytest.mark.parametrize(
    ("charges", "losses", "is_excused"),
    [
        ([*CHARGES, WIRE, WIRE], {SECOND.workflow: 1}, True),
        ([*CHARGES, WIRE, WIRE], {"another": 1}, False),
        ([*CHARGES, WIRE, WIRE, WIRE], {SECOND.workflow: 1}, False),
        ([CHARGES[0], replace(CHARGES[1], refunds=1)], {SECOND.workflow: 1}, True),
        ([CHARGES[0], replace(CHARGES[1], refunds=1)], {"another": 1}, False),
        ([*CHARGES, CHARGES[1]], {SECOND.workflow: 1}, False),  # it has an idempotency key
    ],
)
def test_the_gateway_may_keep_only_what_a_lost_step_of_the_transfer_did(
    charges: list[Charge], losses: dict[str, int], is_excused: bool
) -> None:
    assert (judged([PAID], MOVES, charges, losses).faults == []) == is_excused


@pytest.mark.parametrize("moves", [MOVES[2:], MOVES + MOVES[:2]])
def test_a_loss_excuses_nothing_in_the_ledger(moves: list[Line]) -> None:
    assert judged([PAID], moves, CHARGES, {SECOND.workflow: 1}).faults


@pytest.mark.parametrize(("payments", "doubled"), [(2, 0), (3, 1)])
def test_a_payout_may_pay_once_more_for_each_loss(payments: int, doubled: int) -> None:
    verdict, payout = Verdict(), Payout("1/1", has_finished=True)
    judge_payouts(verdict, [payout], [Charge(payout.child, 1, 0)] * payments, {payout.child: 1})
    assert len(verdict.doubled) == doubled


@pytest.mark.parametrize(("set_back", "doubled"), [("purchase/1", 0), ("purchase/2", 1)])
def test_only_a_purchase_that_was_set_back_may_go_on_after_its_refund(
    set_back: str, doubled: int
) -> None:
    verdict, purchase = Verdict(), Purchase("purchase/1", "shipped")
    lines = [(f"{member}#1", "shipped", 1) for member in purchase.members]
    judge_purchases(verdict, [purchase], lines, [Charge("purchase/1 refund", 1, 0)], {set_back: 1})
    assert len(verdict.faults) == doubled


def test_a_purchase_that_was_set_back_still_owes_its_refund() -> None:
    verdict, charges = Verdict(), [Charge("purchase/1 charge", 1, 0)]
    judge_purchases(verdict, [Purchase("purchase/1", "cancelled")], [], charges, {"purchase/1": 1})
    assert verdict.faults == ["purchase/1: the refund is missing"]


def test_a_run_loses_writes_by_default_but_only_on_a_single_server() -> None:
    """The audit demands after each loss what only a single server promises."""
    every = [(store, name) for store in PLACES for lane in faults_of(store) for name in lane]
    assert [(store, name) for store, name in every if name in LOSSES] == LOSSY


@pytest.mark.parametrize(
    ("workflow", "set_back", "is_freed"),
    [
        ("parent/1", "parent/1", True),
        ("parent/1", "child/1", True),
        ("parent/1", "parent/2", False),
        ("raffle/1", "raffle/1", False),
    ],
)
async def test_the_operators_free_a_parted_parent_only_if_a_loss_excuses_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, workflow: str, set_back: str, is_freed: bool
) -> None:
    async def parent(run: Run[object]) -> str:
        return await run.child("child", "child/1", returns=str)

    async def child(run: Run[object]) -> str:
        return "done"

    async def lose(*arguments: object) -> None:
        pass

    functions = {"parent": parent, "raffle": parent, "child": child}
    async with durable_core.open(f"sqlite:///{tmp_path}/store.db") as store:
        await start(store, workflow)
        with monkeypatch.context() as patch:
            patch.setattr("durable_flow.runtime.worker._features.parent.report_end", lose)
            await Worker(store).settle(functions)
        assert await free_parted_parents([set_back], store) == ([workflow] if is_freed else [])
        await Worker(store).settle(functions)
        assert await result(store, workflow) == (Finished("done") if is_freed else None)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("store", "losses", "rounds"),
    [("postgres", ["promote-lagging"], 2), ("redis", ["promote-lagging", "snapshot"], 1)],
    ids=["postgres", "redis"],
)
async def test_lost_writes_leave_no_gap_and_no_mismatch(
    tmp_path: Path, store: str, losses: list[str], rounds: int
) -> None:
    plan = Plan(store, seed=1, seconds=0, only=losses, customers=4, rounds=rounds)
    report = await ran(plan, tmp_path)
    assert not report.faults, report
    assert report.losses is not None
    assert report.losses.setbacks, report
    assert report.compared, report


@pytest.mark.slow
async def test_a_loss_that_breaks_off_leaves_only_the_replica_that_can_take_over(
    tmp_path: Path,
) -> None:
    with ExitStack() as exits:
        place = RedisPlace(exits, tmp_path, None)
        await right(place)
        place.fall_behind()
        await right(place)
        assert place.server.info("replication")["connected_slaves"] == "1"
