"""The suite files with a store only if the engine would, or if the store's author wrote `file`."""

from contextlib import asynccontextmanager

import pytest

from durable_conformance import Harness, check
from durable_conformance._support import protocols
from durable_conformance._support.protocols import can_file
from durable_conformance.memory import MemoryDurable
from durable_core.backend import _wrappers


class Audited(MemoryDurable):
    async def finish(self, turn, value, /, **options):
        return await super().finish(turn, value, **options)


class Filing(Audited):
    async def file(self, holder, records, finished, /):
        return await super().file(holder, records, finished)


def test_a_store_that_only_inherits_filing_and_has_its_own_finish_is_not_tested_for_it():
    assert not can_file(Audited())


def test_a_subclass_that_overrides_nothing_is_tested():
    class Plain(MemoryDurable):
        pass

    assert can_file(Plain())


def test_a_store_with_its_own_file_is_tested():
    assert can_file(Filing())


@pytest.mark.parametrize(
    ("kind", "verdict", "obstacles"),
    [
        (MemoryDurable, "held", None),
        (Audited, "not applicable", "finish"),
        (Filing, "held", "arrive, start_many, restart, pause, record"),
    ],
)
def test_the_report_says_if_no_worker_would_file(kind, verdict, obstacles):
    class Opening(Harness):
        @asynccontextmanager
        async def open(self, at):
            yield kind(queue=at.queue)

    report = check(Opening, only="FIL-ABLE")
    assert report.by_clause["FIL-ABLE"] == verdict
    notes = [one.rpartition(" than ")[2] for one in report.untested if "Filer" in one]
    assert notes == ([obstacles] if obstacles else [])
    assert _wrappers.files(kind()) is (obstacles is None)


def test_the_suite_and_the_engine_know_the_same_methods():
    assert protocols._BYPASSED_BY_FILING == _wrappers._BYPASSED_BY_FILING
