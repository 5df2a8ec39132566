"""What the engine writes stays readable forever, and costs no more than the other engine's."""

import asyncio
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest
from services import HOUR, ID, Services

from durable_core import Finished, start
from durable_core.history import _engine_events as events

DUE = datetime(2030, 1, 2, tzinfo=UTC)
FAILURE = {"kind": "Failed", "message": "no"}

FORMS = [
    (events.Returned("a"), {"event": "returned", "call": "a"}),
    (events.FailedWith("a", FAILURE), {"event": "failed", "call": "a", "failure": FAILURE}),
    (events.WasCancelled("a"), {"event": "cancelled", "call": "a"}),
    (events.WasInterrupted("a"), {"event": "interrupted", "call": "a"}),
    (events.Unknown("a"), {"event": "unknown", "call": "a"}),
    (events.Cancellation("why", "a"), {"event": "cancellation", "reason": "why", "waiting": "a"}),
    (events.Void(("a",), DUE), {"event": "void", "calls": ["a"], "due": DUE.isoformat()}),
    (events.Stop(("a",), "no"), {"event": "stop", "calls": ["a"], "refusal": "no"}),
    (events.Kept("a"), {"event": "kept", "call": "a"}),
    (events.Acted("a"), {"event": "acted", "call": "a"}),
    (events.Added("a"), {"event": "added", "call": "a"}),
    (
        events.Deadline("a", DUE, "b", timedelta(seconds=2)),
        {"event": "deadline", "call": "a", "due": DUE.isoformat(), "around": "b", "delay": 2.0},
    ),
]


@pytest.mark.parametrize(("event", "form"), FORMS, ids=[form["event"] for _, form in FORMS])
def test_the_form_of_an_event(event, form):
    assert events.events_record([event]) == [form]
    assert events.read_events([form]) == [event]


async def ten_steps(w, run):
    for number in range(10):
        await w.step(run, f"step {number}")


async def gather(w, run):
    await asyncio.gather(*(w.step(run, f"step {number}") for number in range(10)))


async def sleep(w, run):
    await run.sleep("pause", HOUR)


async def signal(w, run):
    await run.awaiting("ok", bool)


async def child(w, run):
    await run.child("part", "part/1", returns=object)


async def records_of(shape):
    """Returns the keys that a workflow has once it has done some work."""
    w = Services()

    async def main(run):
        await shape(w, run)
        await run.awaiting("never", bool)

    w.functions["part"] = lambda run: w.step(run, "part")
    await w.start(main)
    await w.signal("ok")
    await w.work(1)
    return await w.keys()


@pytest.mark.parametrize("shape", [ten_steps, sleep, signal, child])
async def test_one_call_after_another_leaves_the_records_of_the_other_engine(shape, monkeypatch):
    own = await records_of(shape)
    monkeypatch.setattr("durable_core._seam.new_engine", None)
    assert own == await records_of(shape)


async def test_parallel_steps_need_only_the_mark(monkeypatch):
    own = await records_of(gather)
    assert [key for key in own if key.startswith("life:")] == ["life:order:1"]
    assert own.index("life:order:1") < own.index("step 0")
    monkeypatch.setattr("durable_core._seam.new_engine", None)
    assert len(own) <= len(await records_of(gather))


async def test_a_worker_without_this_engine_hands_a_marked_workflow_back(w, monkeypatch):
    async def main(run):
        await gather(w, run)
        await run.awaiting("ok", bool)

    await w.start(main)
    await w.signal("ok")
    before = await w.keys()
    with monkeypatch.context() as patch:
        patch.setattr("durable_core._seam.new_engine", None)
        assert await w.work(1) is None
    assert await w.keys() == before
    assert await w.work(1) == Finished(None)


async def test_a_history_with_an_order_of_the_other_engine_goes_on(w, monkeypatch):
    async def main(run):
        with suppress(ConnectionError):
            await w.step(run, "use")
        await w.step(run, "fallback")
        await run.awaiting("ok", bool)

    with monkeypatch.context() as patch:
        patch.setattr("durable_core._seam.new_engine", None)
        await w.start(main, use=1)
    await w.signal("ok")
    assert await w.work(1) == Finished(None)


async def test_a_plain_history_of_the_other_engine_goes_on(w, monkeypatch):
    async def main(run):
        await w.step(run, "charge")
        await run.sleep("pause", timedelta(minutes=1))
        await w.step(run, "ship")

    w.functions["main"] = main
    await start(w.store, ID)
    with monkeypatch.context() as patch:
        patch.setattr("durable_core._seam.new_engine", None)
        await w.work()
    assert await w.work(1) == Finished(None)
    assert w.done == ["charge", "ship"]
