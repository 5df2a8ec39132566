"""The health of a worker that cannot work: it is stalled, or its process needs a restart."""

from durable_conformance.memory import MemoryDurable
from durable_console.telemetry import Telemetry
from durable_flow.runtime.events import Stalled, StoreLost, Unstalled


async def test_a_stalled_worker_is_unhealthy_and_names_the_workflows():
    telemetry = Telemetry(MemoryDurable())
    telemetry(Stalled(("convert/7",)))
    assert not telemetry.health().is_well
    assert "convert/7" in telemetry.health().said
    telemetry(Unstalled())
    assert telemetry.health().is_well


async def test_a_worker_that_needs_a_restart_is_unhealthy_immediately():
    telemetry = Telemetry(MemoryDurable())
    telemetry(StoreLost("a brief outage"))
    assert telemetry.health().is_well
    telemetry(StoreLost("its log was removed", needs_restart=True))
    assert not telemetry.health().is_well
    assert "its log was removed" in telemetry.health().said
