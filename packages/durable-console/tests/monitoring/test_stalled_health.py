"""The health of a worker whose slots are all held by steps past their timeout."""

from durable_conformance.memory import MemoryDurable
from durable_console.telemetry import Telemetry
from durable_core.events import Stalled, Unstalled


async def test_a_stalled_worker_is_unhealthy_and_names_the_workflows():
    telemetry = Telemetry(MemoryDurable())
    telemetry(Stalled(("convert/7",)))
    assert not telemetry.health().is_well
    assert "convert/7" in telemetry.health().said
    telemetry(Unstalled())
    assert telemetry.health().is_well
