"""The clients of both engines read only what a call needs. [RUN-SIGNAL-COST]"""

from datetime import timedelta

import pytest

import durable_core as core
import durable_flow
from durable_core import Recorded
from durable_core.codec import JsonCodec

DAY = timedelta(days=1)


@pytest.fixture
def decoded(monkeypatch):
    """The texts that any store decodes."""
    texts, decode = [], JsonCodec.decode

    def note(codec, text):
        texts.append(text)
        return decode(codec, text)

    monkeypatch.setattr(JsonCodec, "decode", note)
    return texts


async def load_page() -> str:
    return "a long page"


async def rollout(run):
    await run.step("page", load_page)
    await run.awaiting("answered", bool)
    for _ in range(3):
        await run.awaiting("timed out", bool, timeout=DAY, default=False)
    if await run.awaiting("give up", bool):
        raise core.GiveUp("no", details=5)


@pytest.fixture(autouse=True)
async def waiting(engine, store, clock):
    await engine.start(store, "rollout/1")
    await engine.signal(store, "rollout/1", "answered", True)
    await engine.signal(store, "rollout/1", "another device", "another signal")
    for _ in range(4):
        await engine.Worker(store).settle([rollout])
        clock.advance(2 * DAY)


@pytest.mark.parametrize(
    ("key", "once", "expected"),
    [
        ("new", None, Recorded(True, True)),
        ("new", "event 1", Recorded(True, True)),
        ("answered", None, Recorded(True, True)),
        ("timed out", None, Recorded(False, False)),
    ],
)
async def test_a_signal_reads_no_step_and_no_other_signal(
    engine, store, decoded, key, once, expected
):
    decoded.clear()
    assert await engine.signal(store, "rollout/1", key, True, once=once) == expected
    assert decoded
    assert not [text for text in decoded if "long page" in text or "another signal" in text]


async def test_the_result_of_a_failed_workflow_reads_no_step(store, decoded):
    await core.signal(store, "rollout/1", "give up", True)
    await durable_flow.Worker(store).settle([rollout])
    decoded.clear()
    failed = await core.result(store, "rollout/1")
    assert (failed.details_as(int), failed.saga) == (5, None)
    assert not [text for text in decoded if "long page" in text]
