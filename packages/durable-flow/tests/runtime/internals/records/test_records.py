"""Records and values that only an unusual store, codec or history has."""

import threading

from durable_core import Completed, Finished
from durable_core._values.copies import copy_of
from durable_core.errors import NotParsed
from durable_core.history._classes import MissingClasses
from durable_core.history._exception_form import PartlyRecorded, form_of_exception, rebuild
from durable_flow.runtime import history
from durable_flow.runtime._claim import Claim
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.rejections import Rejections
from durable_flow.runtime._engine.records.revival import record_revivable, revive_steps
from durable_flow.runtime.execution import ActivePass, read_ahead, resume
from probe import ALIVE, BUDGET


async def records_of(probe):
    now = probe.clock.monotonic()
    claim = Claim(await probe.take(), BUDGET, ALIVE, probe.clock.monotonic, now, now)
    return Records(probe, claim, await probe.inner.load("w"), None)


def test_a_copy_keeps_repeated_parts_and_handles():
    """RUN-OWN-COPY: a custom codec may decode to both."""
    line, handle = {"item": "tea"}, threading.Lock()
    first, second, kept = copy_of([line, line, handle])
    assert first is second
    assert first is not line
    assert kept is handle


def test_an_exception_with_an_endless_argument_is_recorded_in_part():
    """RUN-CAUGHT-CLASS"""
    endless = []
    endless.append(endless)
    (part,) = rebuild("w", "a", form_of_exception(ValueError(endless)), MissingClasses()).args
    while isinstance(part, list):
        (part,) = part
    assert isinstance(part, PartlyRecorded)


async def test_a_loaded_key_that_is_written_again_keeps_all_positions(probe):
    records = await records_of(probe)
    await records.note("life:old", None)
    records.extend({"life:old": None})
    for key in "life:first", "life:old", "life:last":
        await records.note(key, None)
    assert records.is_after("life:first", "life:old")
    assert records.is_after("life:last", "life:first")


async def test_a_result_is_rejected_only_once(probe):
    """RUN-REJECT"""
    rejections = Rejections(await records_of(probe))
    rejections.add("ask", 1)
    await rejections.record()
    await rejections.record()
    assert await probe.keys() == [history.attempt_key("ask", 1)]


async def test_a_revival_begins_no_round_for_a_step_with_a_result(probe):
    """RUN-CAUGHT-FINAL: such a record would mark the result as failed for tools."""
    await probe.supply_now("ship", "shipped")
    records = await records_of(probe)
    await record_revivable(records, ["ship"])
    await revive_steps(records, is_redelivered=False)
    assert history.attempt_count(records, "ship") == 0


async def test_a_refused_top_up_grants_nothing(probe):
    """RUN-STEP-BUDGET"""
    claim = (await records_of(probe)).claim
    probe.tick(30)
    await claim.ready(probe, "a", None)
    await probe.inner.discard("w")
    probe.tick(BUDGET.total_seconds() - 30)
    await claim.top_up(probe)
    assert probe.count("extend") == 1
    assert claim.spent


async def test_a_pass_that_is_not_kept_cannot_resume(probe):
    """RUN-CACHE-FRESH"""
    records = await records_of(probe)
    assert await ActivePass(records).news(records.claim.holder, {}) is None


async def test_reading_ahead_leaves_doubtful_steps_to_the_run(probe):
    """RUN-READ-AHEAD: a record that cannot be decoded."""

    class Lazy(dict):
        def __getitem__(self, key):
            if key == "broken":
                raise NotParsed("w", key, "?", "it is no JSON")
            return super().__getitem__(key)

    async def count(*_) -> int:
        return 0

    async def total(run):
        ahead = read_ahead(run)
        ahead.take("plain", count, (), None)  # a miss, which has the next records decoded
        ahead.prepare()
        assert ahead.take("broken", count, (), None) is None
        assert ahead.take("plain", count, (), None) == Finished(3)

    records = Lazy(broken=1, plain=3)
    assert await resume(probe, await probe.take(), total, records=records) == Completed(None)
