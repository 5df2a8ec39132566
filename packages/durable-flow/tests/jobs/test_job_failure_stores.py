"""`on_failure` and `waiting_key` with a store that refuses a call, or lacks one."""

from datetime import timedelta
from unittest import mock

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import GiveUp
from durable_core.errors import Fenced, SchemaMismatch
from durable_flow.context import carrying, current_step

HOUR = timedelta(hours=1)


@pytest.fixture
def calls():
    return []


@pytest.fixture
def export(bench, calls):
    @bench.declare(on_failure=lambda failed: calls.append(dict(current_step().context)))
    def export() -> None:
        calls.append("export")
        raise GiveUp("no space")

    return export


def test_a_job_whose_failure_is_fenced_after_the_report_does_not_run_again(bench, export, calls):
    """RUN-WORK-BAD-END"""
    handle = export.delay()
    with mock.patch.object(MemoryDurable, "fail", side_effect=Fenced(handle.id, 1)):
        bench.settle(export)
    bench.settle(export, after=HOUR)
    assert calls == ["export", {}]
    assert "no space" in handle.result().reason


def test_the_handler_starts_in_a_store_that_has_no_priorities_yet(bench, export, calls):
    start_many = MemoryDurable.start_many

    async def unmigrated(store, starts):
        if any(start.ahead for start in starts):
            raise SchemaMismatch("it has no priorities")
        return await start_many(store, starts)

    export.delay()
    with mock.patch.object(MemoryDurable, "start_many", unmigrated):
        bench.settle(export)
    assert calls == ["export", {}]


def test_the_handler_has_the_context_in_a_store_without_start_many(bench, export, calls):
    with carrying(lambda: {"tenant": 7}):
        export.delay()
    with mock.patch.object(MemoryDurable, "start_many", None):
        bench.settle(export)
    assert calls == ["export", {"tenant": 7}]
