"""A run on a store that is broken on purpose names the defect.

A fault has to strike at the right moment, so this needs an idle machine.
"""

from pathlib import Path

import pytest

from conformance.faults.drive import ran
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
