"""The entries that a pass has yet to publish, while its store is slow."""

import asyncio

import pytest

from durable_flow.runtime._functions import step_entries, streams
from durable_flow.runtime._functions.step_entries import StepEntries
from probe import Effect, Held


@pytest.fixture
async def stream(probe, monkeypatch):
    # Entries stay behind, so the stream's timer could start a task while the loop closes.
    monkeypatch.setattr(streams, "_EVERY", 3600)
    return streams.Stream(probe.inner, await probe.take())


async def test_only_the_newest_entries_are_buffered(stream, monkeypatch):
    """RUN-TELL: the store would keep no more."""
    monkeypatch.setattr(streams, "_KEPT", 2)
    for number in range(3):
        stream.add("count", number)
    assert stream.take("count") == [1, 2]


@pytest.mark.parametrize(
    ("blocks", "is_slow", "taken"),
    [(False, False, [["last"]]), (False, True, []), (True, False, [])],
    ids=["sent meanwhile", "too slow", "no loop runs"],
)
async def test_the_entries_of_a_commit_do_not_overtake_earlier_ones(
    stream, monkeypatch, blocks, is_slow, taken
):
    """RUN-TELL-KEPT: they stay in the stream if the earlier ones take too long."""
    sending = Held(None)
    monkeypatch.setattr(stream, "_send", sending)
    monkeypatch.setattr(step_entries, "_PAUSE", 0)
    stream.add("pay", "first")
    flushing = asyncio.create_task(stream.flush())
    await sending.began.wait()
    stream.add("pay", "last")
    if not is_slow:
        sending.go.set()

    class Guest:
        publish_in = Effect(None)

    entries = StepEntries(stream, "pay", blocks=blocks)
    await entries.gather()
    await entries.publish_in(Guest, None, None)
    assert [values for _, _, _, values, _ in Guest.publish_in.calls] == taken
    assert list(stream.entries) == ([] if taken else [("pay", "last")])
    sending.go.set()
    await flushing
