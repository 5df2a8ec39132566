"""The first release's JSON report, which `--json` writes and `Conformance.report` compares."""

import argparse
import json
import sys
from collections.abc import Sequence
from dataclasses import asdict
from functools import cache
from pathlib import Path

from durable_conformance._compat.cases import first_cases
from durable_conformance._runner.engine import Result
from durable_conformance._runner.report import Report
from durable_core.backend.deprecation import warn


def obey_flags(asked: argparse.Namespace, reports: Sequence[Report]) -> None:
    """Does what `--json` and `--power` ask for."""
    if asked.json is not None:
        warn("--json", "--junit")
        table = {"format": 1, "mutants": None, "stores": [_table_of(report) for report in reports]}
        asked.json.write_text(
            json.dumps(table, ensure_ascii=False, indent=1) + "\n", encoding="utf-8"
        )
    if asked.power:
        warn("--power", "the tests of durable-conformance, in its repository")
        print(
            "--power: no mutant was run: they are tests of durable-conformance, and are not "
            "installed",
            file=sys.stderr,
        )


def _table_of(report: Report) -> dict[str, object]:
    says = asdict(report.said)
    del says["poll"]
    return {
        "store": report.store,
        "says": says,
        "poll": report.said.poll.total_seconds(),
        "held": report.held,
        "clauses": len(report.by_clause),
        "exit_code": report.exit_code,
        "not_tested": list(report.untested),
        "seed": report.seed,
        "long": report.long,
        "seconds": round(report.seconds, 1),
        "by_clause": dict(report.by_clause),
        "results": [_line_of(result) for result in report.results],
    }


def _line_of(result: Result) -> dict[str, object]:
    return {
        "clause": result.case.clause.id,
        "test": result.case.name,
        "verdict": result.verdict,
        "promised": result.promised,
        "seen": result.seen,
        "seconds": round(result.seconds, 3),
    }


def contradiction(path: Path, store: str, result: Result) -> str | None:
    """Says how a result differs from a report that is kept.

    A case that the report does not have cannot differ.
    """
    warn("Conformance.report", "a gaps file")
    verdicts = _verdicts(path).get(store)
    if verdicts is None:
        return f"{path.name} has no results for {store}: regenerate it"
    kept = verdicts.get(result.case.name, result.verdict)
    if result.verdict in (kept, "not covered"):  # the machine may be to blame for that
        return None
    if result.verdict == "not applicable" and result.case.name not in first_cases():
        return None  # the case has outgrown the first release's contract
    return f"{path.name} says {kept}, and it is {result.verdict}: regenerate it"


@cache
def _verdicts(path: Path) -> dict[str, dict[str, str]]:
    stores = json.loads(path.read_text(encoding="utf-8"))["stores"]
    return {
        store["store"]: {line["test"]: line["verdict"] for line in store["results"]}
        for store in stores
    }
