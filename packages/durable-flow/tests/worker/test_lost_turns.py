"""What the supervisor logs while a subprocess holds up a takeover."""

from types import SimpleNamespace

from durable_flow.runtime.worker._processes import lost_turns


def test_only_a_subprocess_that_outlives_the_last_death_is_named(monkeypatch, caplog):
    now = 0
    monkeypatch.setattr(lost_turns, "time", SimpleNamespace(monotonic=lambda: now))
    orphans = SimpleNamespace(outside=lambda _: [4711])
    lost = lost_turns.LostTurns(delay=2)
    lost.add([SimpleNamespace(lease=60)])

    now = 10
    lost.add([])  # the replacement dies too
    lost.hand_over([], orphans)
    assert caplog.messages == []

    now = 11
    lost.hand_over([], orphans)
    assert "waits for pid 4711" in caplog.text
