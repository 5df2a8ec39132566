"""A run on a store that is broken on purpose names the defect.

A fault has to strike at the right moment, so this needs an idle machine.
"""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from conformance.faults.books import Verdict
from conformance.faults.broken import UNGUARDED
from conformance.faults.drive import ran
from conformance.faults.losses import LOSSY, three_losses
from conformance.faults.plan import Plan


@pytest.mark.parametrize(
    ("broken", "only", "colour"),
    [
        ("forgets effects", (), "lost"),
        ("two commits", (), "doubled"),
        ("reads twice", (), "doubled"),
        ("does not fence", (), "doubled"),
        ("sleeps for ever", (), "stuck"),
        ("impatient", (), "failed"),
        ("flushes late", ("power",), "faults"),
    ],
)
async def test_a_broken_store_is_found(
    tmp_path: Path, broken: str, only: tuple[str, ...], colour: str
) -> None:
    patience = 10 if colour == "stuck" else 60  # a busy machine takes longer for the first end
    report = await ran(
        Plan("sqlite", seed=1, seconds=10, only=only, patience=patience, broken=broken), tmp_path
    )
    assert getattr(report.verdict, colour), report


async def test_a_store_that_fences_refuses_the_late_writes(tmp_path: Path) -> None:
    report = await ran(Plan("sqlite", seed=1, seconds=10, only=(), broken="writes late"), tmp_path)
    assert report.said["LateWriteFenced"]
    assert not report.faults, report


async def test_the_starts_that_a_forked_child_loses_are_found(tmp_path: Path) -> None:
    plan = Plan("sqlite", seed=1, seconds=0, only=("fork",), customers=6, broken="forgets orphans")
    report = await ran(plan, tmp_path)
    assert report.verdict.lost, report
    assert all("-child/" in fault for fault in report.faults), report.faults


async def run_until(has_found: Callable[[Verdict], object], plan: Plan, folder: Path) -> None:
    for seed in range(1, 6):
        room = folder / str(seed)
        room.mkdir()
        report = await ran(replace(plan, seed=seed), room)
        if has_found(report.verdict):
            return
    pytest.fail(f"no run has found the defect, and the last was: {report}")


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("store", "fault"), LOSSY)
async def test_a_store_that_writes_on_after_a_loss_is_found(
    tmp_path: Path, store: str, fault: str
) -> None:
    """A gap needs a pass whose lease outlasts the outage, so a busy machine may need more runs."""
    plan = replace(three_losses(store, fault), patience=5, broken="forgets footing")
    await run_until(lambda verdict: verdict.gaps, plan, tmp_path)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("store", "fault"), LOSSY)
async def test_a_store_that_does_not_guard_writes_to_other_workflows_is_found(
    tmp_path: Path, store: str, fault: str
) -> None:
    """A mismatch needs a loss that meets such a write, so a busy machine may need more runs."""
    plan = replace(three_losses(store, fault), patience=5, broken=UNGUARDED)
    await run_until(lambda verdict: verdict.mismatches, plan, tmp_path)
