"""Harnesses, stores and flags of the first release."""

import json
import sys
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

import durable_conformance
from durable_conformance import Harness, check
from durable_conformance.__main__ import main
from durable_conformance._compat.cases import RENAMED, first_cases
from durable_conformance._compat.reports import contradiction
from durable_conformance._runner import gaps
from durable_conformance._runner.discovery import cases
from durable_conformance.memory import MemoryDurable

pytestmark = pytest.mark.filterwarnings("ignore:.* is deprecated:DeprecationWarning")


class FormerCheckpointer:
    def __init__(self, inner):
        self.inner = inner

    def __getattr__(self, name):
        if name == "restart":
            raise AttributeError(name)
        return getattr(self.inner, name)

    async def record(self, holder, key, value, /):
        return await self.inner.record(holder, key, value)


class HalvesHarness(Harness):
    offers = frozenset({"clock"})

    @asynccontextmanager
    async def open(self, at):
        store = MemoryDurable(clock=at.clock, lease=at.lease)
        yield FormerCheckpointer(store.checkpointer), store.scheduler


def test_the_cases_of_the_first_release_keep_their_names():
    assert first_cases() <= {case.name for case in cases()}


@pytest.mark.parametrize(
    ("only", "verdict"),
    [("CKP-LOAD-EMPTY", "held"), ("CKP-RESTART", "not applicable"), ("STR-READ", "not applicable")],
)
def test_a_store_of_the_first_release_is_held_to_its_own_cases(only, verdict):
    assert {result.verdict for result in check(HalvesHarness, only=only).results} == {verdict}


def test_json_is_written_and_a_run_is_compared_with_it(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("sys.path", list(sys.path))
    kept = tmp_path / "report.json"
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        assert (
            main(
                [
                    HalvesHarness.importable(),
                    "--only",
                    "CKP-LOAD-EMPTY",
                    "--json",
                    str(kept),
                    "--power",
                ]
            )
            == 0
        )
    assert "no mutant was run" in capsys.readouterr().err
    assert json.loads(kept.read_text())["stores"][0]["by_clause"]["CKP-LOAD-EMPTY"] == "held"
    result = check(HalvesHarness, only="CKP-LOAD-EMPTY").results[0]
    assert contradiction(kept, "Halves", result) is None
    assert "says held, and it is gap" in contradiction(
        kept, "Halves", replace(result, verdict="gap")
    )


def test_stores_is_a_generic_alias():
    with pytest.warns(DeprecationWarning, match="Stores is deprecated"):
        assert "Checkpointer[int]" in str(durable_conformance.Stores[int])


@pytest.mark.parametrize("old", RENAMED)
def test_a_gaps_file_names_a_case_as_the_first_release_did(tmp_path, old):
    path = tmp_path / "gaps.toml"
    path.write_text(f'[mine]\n{old} = "why"\n')
    with pytest.warns(DeprecationWarning, match=RENAMED[old]):
        assert gaps.read(path, "mine").reasons == {RENAMED[old]: "why"}
    assert RENAMED[old] in {case.name for case in cases()}
