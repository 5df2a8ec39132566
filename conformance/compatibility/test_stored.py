"""What each release stored opens whole, and runs to its end with no step repeated."""

import asyncio
import json
from datetime import UTC, datetime, timedelta

import pytest

import durable_core
from conformance.compatibility import dumps
from conformance.compatibility.cases import case
from conformance.compatibility.fixture import Fixture
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import RELEASES
from conformance.compatibility.workflows import Workflows
from conformance.compatibility.write import FINISHED, INPUT, observe
from durable_core import Finished, Worker
from durable_core.events import PassBegan
from durable_postgres.schema import printed

MINUTE = timedelta(minutes=1)
FORMAT_MARK = "life:format"
STATES_OF_FORMAT_1 = {"ready": "due", "blocked": "waiting", "buried": "failed"}

# For each workflow: its result, in which each step says who ran it, and the steps that are left for
# this code.
ENDS = {
    FINISHED: (INPUT, []),
    "failed/1": (["old", "new"], ["last"]),
    "retrying/1": (["old", "new"], ["last"]),
    "overdue/1": (["old", "new"], ["last"]),
    "expired/1": (["nobody", "new"], ["last"]),
    "killed/1": (["old", "new"], ["last"]),
    "unknown/1": ("unknown", []),
    "inbox/1": ([["one", "two"], [], ["three", "four"]], []),
    "caught/1": ("ConnectionError", []),
    "parallel/1": ([["old", "new"], ["old", "new"]], ["left last", "right last"]),
    "plain/due": (["new", "new"], ["first", "last"]),
    "parent/1": ([["old", "old"], ["old", "new"]], []),
    "plain/ended-child": (["old", "old"], []),
    "plain/open-child": (["old", "new"], ["last"]),
    "each/1": (["old", "old", "old"], []),
    "attempts/1": ("new", ["charge"]),
    "cancelled/1": ("old", []),
}
ANSWERS = [
    ("waiting/1", "approval"),
    ("parallel/1", "left"),
    ("parallel/1", "right"),
    *(
        (workflow, "go")
        for workflow in ("inbox/1", "caught/1", "plain/open-child", "each/1", "cancelled/1")
    ),
]
CASES = [
    case(release, name, layout, slow=layout.store != "sqlite")
    for release in RELEASES.values()
    for name, layout in LAYOUTS.items()
]


@pytest.mark.parametrize(("release", "layout"), CASES)
async def test_a_store_of_a_release_opens_whole_and_runs_to_the_end(release, layout):
    fixture = Fixture(release, layout)
    seen = json.loads(fixture.seen.read_text())
    with dumps.empty(layout.store) as url:
        fixture.restore(url)
        if layout.options.get("create") is False:
            # the administrator's part of an upgrade
            dumps.restore("postgres", url, printed(*layout.printed))
        async with layout.open(url) as durable, layout.open(url, "other") as other:
            for workflow, before in seen["workflows"].items():
                await check_unchanged(durable, release, workflow, before)
            await check_tokens_rise(durable, seen["token"])
            await check_message_ids_are_kept(durable, seen["workflows"]["inbox/1"])
            await check_runs_to_the_end(durable, seen["workflows"])
            await check_other_queue(other)
            for workflow, before in seen["workflows"].items():
                records = without_mark((await observe(durable, workflow))["records"])
                assert records[: len(before["records"])] == before["records"], workflow


def without_mark(records):
    return [record for record in records if record[0] != FORMAT_MARK]


async def check_unchanged(durable, release, workflow, before):
    """Records with their order and times, the failure, the attempt, and a state that the clock does
    not change.
    """
    now = await observe(durable, workflow)
    assert without_mark(now["records"]) == before["records"], workflow
    marks = [value for key, value, _ in now["records"] if key == FORMAT_MARK]
    assert marks == ([1] if release.format == 1 else []), workflow
    assert now["failed"] == before["failed"], workflow
    if "state" not in before or before["state"] == "running":
        return
    assert (now["attempt"], now["due"]) == (before["attempt"], before["due"]), workflow
    states = {STATES_OF_FORMAT_1.get(before["state"], before["state"])}
    if before["due"] and datetime.fromisoformat(before["due"]) < datetime.now(UTC):
        states = {"due"}
    elif release.format == 1 and before["state"] == "sleeping":
        states |= {"retrying", "waiting"}  # which that format does not tell apart
    assert now["state"] in states, workflow


async def check_tokens_rise(durable, last):
    holder = await durable.checkpointer.claim("waiting/1", MINUTE, MINUTE)
    assert holder.token > last
    await durable.checkpointer.release(holder)


async def check_message_ids_are_kept(durable, before):
    sent = {value: key for key, value, _ in before["records"] if key.startswith("inbox:")}
    for message in "one", "two", "three":
        entry = await durable.deliver("inbox/1", "a repeat", once=f"id of {message}")
        assert (entry.key, entry.value) == (sent[message], message)
    assert (await durable.deliver("inbox/1", "four", once="id of four")).key > sent["three"]


async def check_runs_to_the_end(durable, seen):
    """Only what waits for a client is woken: the others need the wakeups that the release
    stored.
    """
    workflows = Workflows(old=False)
    attempts = {}

    def note_attempt(event):
        if isinstance(event, PassBegan):
            attempts.setdefault(event.workflow, event.attempt)

    (began,) = [
        value for key, value, _ in seen["waiting/1"]["records"] if key in ("began", "clock:began")
    ]
    ends = {workflow: end for workflow, end in ENDS.items() if workflow in seen}
    ends["waiting/1"] = (["old", began, "yes", "new"], ["last"])
    assert ends.keys() == seen.keys() - {"sleeping/1", "plain/other-queue"}

    assert not (await durable_core.start(durable, FINISHED, "another input")).first
    assert await durable_core.revive(durable, "failed/1")
    await durable.scheduler.make_due("retrying/1")
    await durable.scheduler.make_due("sleeping/1")
    for workflow, key in ANSWERS:
        if workflow in seen:
            await durable.arrive(workflow, key, "yes")

    async with Worker(durable, observer=note_attempt).running(workflows.bodies()):
        async with asyncio.TaskGroup() as group:
            results = {
                workflow: group.create_task(durable_core.result(durable, workflow, wait=MINUTE))
                for workflow in ends
            }
    await Worker(durable).settle(workflows.bodies())

    for workflow, (value, _) in ends.items():
        ended = results[workflow].result()
        assert isinstance(ended, Finished), f"{workflow}: {ended}"
        assert ended.value == value, workflow
    assert sorted(workflows.ran) == sorted(
        f"{workflow} {step}" for workflow, (_, steps) in ends.items() for step in steps
    )
    assert attempts["retrying/1"] == 2

    asleep = await observe(durable, "sleeping/1")
    assert without_mark(asleep["records"]) == seen["sleeping/1"]["records"]
    assert asleep.get("due") == seen["sleeping/1"].get("due")


async def check_other_queue(other):
    workflows = Workflows(old=False)
    await Worker(other).settle(workflows.bodies())
    assert (await other.result("plain/other-queue")).value == ["old", "new"]
    assert workflows.ran == ["plain/other-queue last"]
