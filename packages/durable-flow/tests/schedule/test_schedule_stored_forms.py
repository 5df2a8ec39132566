"""What a schedule writes, and the other forms in which a store may hold one."""

import pickle
from datetime import UTC, datetime

import pytest
from shop import HOUR, SECOND, Shop

from durable_core import keys
from durable_core._values.notes import with_metadata
from durable_flow.runtime import send, start
from durable_flow.schedule import (
    Scheduled,
    backfill,
    pause,
    schedule,
    schedules,
    stop_backfill,
    trigger,
)
from durable_flow.schedule._overlap import LastRun, Span
from durable_flow.schedule._plan import Plan
from durable_flow.schedule._state import Change, State

DUE = datetime(2030, 1, 1, 9, tzinfo=UTC)
PLAN = Plan("0 9 * * *", "UTC", "last")


async def poll(run):
    await run.sleep("work", 10 * HOUR)


async def test_a_codec_is_given_no_class_of_ours(monkeypatch):
    shop, pickles = Shop(), []
    coding = shop.store.checkpointer.coding
    encode = coding.encode

    def spy(workflow, key, value):
        pickles.append(pickle.dumps(value))
        return encode(workflow, key, value)

    monkeypatch.setattr(coding, "encode", spy)
    await schedule(shop.store, "poll", every=HOUR, zone="Europe/Berlin", overlap="queue", input=1)
    await trigger(shop.store, "poll")
    await backfill(shop.store, "poll", shop.clock.now() - 2 * HOUR, shop.clock.now())
    await shop.settle({"poll": poll}, 2 * HOUR)
    await pause(shop.store, "poll")
    await shop.settle({"poll": poll}, SECOND)
    (listed,) = await schedules(shop.store)
    assert all([listed.paused, listed.last_run, listed.queued])
    assert any(b"is_backfill" in one for one in pickles)
    assert not [one for one in pickles if b"durable_flow" in one or b"durable_core" in one]


async def test_a_sealed_input_and_a_message_with_a_newer_plan_are_read():
    shop = Shop()
    hourly = {"cron": "", "zone": "UTC", "missed": "last", "every": 3600.0}
    state = {"plan": hourly, "due": DUE.isoformat()}
    refusal = {"reason": "needs a worker", "parser": "object", "is_lost": True}
    sealed = {"state": state, "due": DUE.isoformat(), "paused": False}
    await start(shop.store, "schedule:poll", with_metadata(sealed, {"refusal": refusal}))
    assert [one.every for one in await schedules(shop.store)] == [HOUR]

    no_period = ["0001-01-01T00:00:00+00:00"] * 2
    change = {"backfill": no_period, "newer_plan": hourly | {"every": 7200.0}}
    await send(shop.store, "schedule:poll", change)
    await shop.settle({"poll": poll}, SECOND)
    stored = (await shop.store.checkpointer.load("schedule:poll"))[keys.INPUT]
    assert stored["plan"]["every"] == 7200


@pytest.mark.parametrize("is_backfilling", [True, False])
async def test_a_stop_makes_only_the_calls_that_workers_of_each_release_know(
    monkeypatch, is_backfilling
):
    shop, written = Shop(), set()
    await schedule(shop.store, "poll", every=HOUR, overlap="queue")
    if is_backfilling:
        await backfill(shop.store, "poll", shop.clock.now() - 5 * HOUR, shop.clock.now())
    await shop.settle({"poll": poll}, SECOND)
    await stop_backfill(shop.store, "poll")
    coding = shop.store.checkpointer.coding
    encode = coding.encode

    def spy(workflow, key, value):
        written.add(key)
        return encode(workflow, key, value)

    monkeypatch.setattr(coding, "encode", spy)
    await shop.settle({"poll": poll}, SECOND)
    steps = {key for key in written - {keys.INPUT} if ":" not in key}
    assert steps == ({"stop"} if is_backfilling else set())


@pytest.mark.parametrize("is_paused", [False, True])
async def test_a_valid_plan_ends_the_notice_of_one_that_cannot_be_read(is_paused):
    shop = Shop()
    await start(shop.store, "schedule:poll", {"due": DUE.isoformat(), "paused": is_paused})
    await shop.settle({"poll": poll}, SECOND)
    await pause(shop.store, "poll", paused=is_paused)
    await shop.settle({"poll": poll}, SECOND)
    assert "starts nothing until" in (await schedules(shop.store))[0].notice
    await schedule(shop.store, "poll", "@yearly")
    await shop.settle({"poll": poll}, SECOND)
    assert (await schedules(shop.store))[0].notice == ""


@pytest.mark.parametrize(
    ("module", "kind"),
    [
        ("schedule", Plan),
        ("schedule", Change),
        ("schedule", State),
        ("_plan", Plan),
        ("_overlap", LastRun),
        ("_overlap", Span),
        ("_schedule_round", Change),
        ("_schedule_round", State),
        ("_schedule_list", Scheduled),
        ("schedule._plan", Plan),
        ("schedule._overlap", LastRun),
        ("schedule._overlap", Span),
        ("schedule._round", Change),
        ("schedule._round", State),
        ("schedule._state", Change),
        ("schedule._state", State),
        ("schedule._listing", Scheduled),
    ],
)
def test_a_class_is_found_under_each_path_that_a_pickle_names(module, kind):
    stored = f"cdurable_flow.{module}\n{kind.__name__}\n."  # how protocol 0 names a class
    assert pickle.loads(stored.encode()) is kind


class Older:
    """Is pickled as an instance of a class that had fewer fields."""

    def __init__(self, kind, values):
        self.kind, self.values = kind, values

    def __reduce__(self):
        return object.__new__, (self.kind,), self.values


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        (Plan, ["0 9 * * *", "UTC", "each", "skip"]),
        (Plan, ["0 9 * * *", "UTC", "each"]),
        (State, [PLAN, DUE, True]),
        (Change, [PLAN, True]),
    ],
)
def test_a_field_that_a_pickle_lacks_has_its_default(kind, values):
    assert pickle.loads(pickle.dumps(Older(kind, values))) == kind(*values)
