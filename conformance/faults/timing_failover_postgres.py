"""An application goes on when a synchronous standby takes over. `pytest -s` prints the tallies."""

from pathlib import Path

import pytest

from conformance.faults.exports import QUEUES
from conformance.faults.failover import SLOTS, run_through
from durable_conformance import servers

RECOVERY = 30.0  # seconds after the promotion
LEASE = 60.0  # for which a run that was in flight may wait too, such as the schedule's own


@pytest.mark.parametrize("fault", ["killed", "silent", "planned"])
async def test_a_failover_loses_nothing(fault: str) -> None:
    with servers.postgres() as primary, servers.postgres_standby(primary) as standby:
        folder = Path(str(primary.query("SHOW data_directory")[0][0]))

        def fail_over() -> None:
            {"killed": primary.kill, "silent": primary.pause, "planned": primary.stop}[fault]()
            standby.query("SELECT pg_promote()")
            if fault == "planned":  # the first host of the URL comes back read-only
                (folder / "standby.signal").touch()
                primary.start()

        hosts = f"127.0.0.1:{primary.port},127.0.0.1:{standby.port}"
        url = f"postgresql://postgres@{hosts}/postgres?target_session_attrs=read-write"
        report = await run_through(url, fail_over)
    print(f"\n{fault}: {report}")
    assert report.is_complete, str(report)
    assert report.most_slots <= SLOTS
    for kind, standstill in report.standstills.items():
        allowed = RECOVERY if kind in (*QUEUES, "saga") else RECOVERY + LEASE
        assert standstill < report.failover + allowed, str(report)
