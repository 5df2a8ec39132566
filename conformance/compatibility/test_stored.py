"""What each release stored opens whole, and runs to its end with no step repeated."""

import asyncio
import json
import os
from datetime import UTC, datetime, timedelta

import durable_flow.runtime
from conformance.compatibility import dumps
from conformance.compatibility.cases import cases_of
from conformance.compatibility.features import TAGS, WAITERS, Features
from conformance.compatibility.workflows import Workflows
from conformance.compatibility.write import FINISHED, INPUT, observe
from durable_core import Finished
from durable_flow.runtime import Worker, ask, signal
from durable_flow.runtime.events import PassBegan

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


@cases_of("write")
async def test_a_store_of_a_release_opens_whole_and_runs_to_the_end(fixture):
    release, layout = fixture.release, fixture.layout
    seen = json.loads(fixture.seen.read_text())
    with dumps.empty(layout.store) as url:
        fixture.restore(url)
        fixture.upgrade(url)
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


def due_times(workflow, shown):
    """Up to 0.10, Postgres has shown a workflow as due earlier by its priority."""
    if workflow != "simple/ahead" or shown is None:
        return [shown]
    return [shown, (datetime.fromisoformat(shown) + timedelta(hours=1)).isoformat()]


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
    assert now["attempt"] == before["attempt"], workflow
    assert now["due"] in due_times(workflow, before["due"]), workflow
    states = {STATES_OF_FORMAT_1.get(before["state"], before["state"])}
    is_overdue = before["due"] and datetime.fromisoformat(before["due"]) < datetime.now(UTC)
    if is_overdue and before["state"] != "finished":  # a moving schedule has ended with a wakeup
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

    assert not (await durable_flow.runtime.start(durable, FINISHED, "another input")).first
    assert await durable_flow.runtime.revive(durable, "failed/1")
    await durable.scheduler.make_due("retrying/1")
    await durable.scheduler.make_due("sleeping/1")
    for workflow, key in ANSWERS:
        if workflow in seen:
            await durable.arrive(workflow, key, "yes")

    async with Worker(durable, observer=note_attempt).running(workflows.bodies()):
        async with asyncio.TaskGroup() as group:
            results = {
                workflow: group.create_task(
                    durable_flow.runtime.result(durable, workflow, wait=MINUTE)
                )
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


# What only releases from version 0.2 on store

# As `ENDS`. No step is left in a race: each has its winner, and the loser's result too.
ENDS_OF_FEATURES = {
    "race/1": (["b", "old"], []),
    "timer/1": (["expired", "old"], []),
    "ranking/1": (["c", "a", "b"], []),
    "signals/unread": ([["first", "second"], 0], []),
    "signals/read": ([["first", "second"], 0], []),
    "copy/1": (3, []),
    "patch/passed": ([False, "old"], []),
    "patch/declined": ([False, "old"], []),
    "patch/taken": ([True, "old"], []),
    "tagged/1": (None, []),
    "simple/overdue": ("new", ["only"]),
    "cancelled/overdue": ("new", ["undo"]),
    "cancelled/distant": ("in time", []),
    "holder/1": ("new", ["only"]),
    **dict.fromkeys(WAITERS, ("new", ["only"])),
}
WAITING_FOR_GO = [
    *("race/1", "timer/1", "ranking/1", "signals/unread", "tagged/1", "cancelled/overdue"),
    *("patch/passed", "patch/declined", "patch/taken"),
]


@cases_of("features")
async def test_the_features_of_a_release_continue_where_they_were(fixture):
    release, layout = fixture.release, fixture.layout
    seen = json.loads(fixture.seen.read_text())["workflows"]
    with dumps.empty(layout.store) as url:
        fixture.restore(url)
        async with layout.open(url) as durable, layout.open(url, "paused") as paused:
            for workflow, before in seen.items():
                await check_unchanged(durable, release, workflow, before)
            await check_wait_list(durable)
            await check_tags(durable, "paid")

            features = Features(old=False)
            for workflow in WAITING_FOR_GO:
                await durable.arrive(workflow, "go", "yes")
            await durable.arrive("cancelled/distant", "approval", "in time")
            await Worker(durable).settle(features.bodies())
            await check_signals_come_once(durable, features)
            async with Worker(durable).running(features.bodies()):
                await check_requests_get_one_reply(durable)
                for workflow, (value, _) in ENDS_OF_FEATURES.items():
                    ended = await durable_flow.runtime.result(durable, workflow, wait=MINUTE)
                    assert isinstance(ended, Finished), f"{workflow}: {ended}"
                    assert ended.value == value, workflow
            assert sorted(features.ran) == sorted(
                f"{workflow} {step}"
                for workflow, (_, steps) in ENDS_OF_FEATURES.items()
                for step in steps
            )

            await check_tags(durable, "shipped")
            await check_delay_holds(durable, seen["simple/distant"])
            await check_pause_and_priority(paused)


async def check_wait_list(durable):
    (limit,) = await durable.limits()
    assert [workflow for workflow, _ in limit.waiters] == WAITERS


async def check_tags(durable, stage):
    for name, value in {**TAGS, "stage": stage}.items():
        found = await durable_flow.runtime.workflows(durable, tags={name: value})
        assert [one.workflow for one in found] == ["tagged/1"], name
    assert not await durable_flow.runtime.workflows(durable, tags={"draft": "yes"})


async def check_signals_come_once(durable, features):
    """Both workflows have read the release's signal by now, and wait for another one."""
    await signal(durable, "signals/unread", "paid", "a repeat", once="event 1")
    await Worker(durable).settle(features.bodies())
    for workflow in "signals/unread", "signals/read":
        assert await durable.result(workflow) is None
        await signal(durable, workflow, "paid", "second", once="event 2")


async def check_requests_get_one_reply(durable):
    """The release replied to the first request, and delivered the second."""
    for number, amount, balance in (3, 1, 16), (2, 5, 15), (1, 10, 10), (4, 0, 16):
        once = f"request {number}"
        assert await ask(durable, "account/1", amount, once=once, timeout=MINUTE) == balance


async def check_delay_holds(durable, before):
    """Also against a wakeup that comes early."""
    assert await observe(durable, "simple/distant") == before
    features = Features(old=False)
    await durable.scheduler.make_due("simple/distant")
    await Worker(durable).settle(features.bodies())
    assert features.ran == []


async def check_pause_and_priority(paused):
    features = Features(old=False)
    await Worker(paused).settle(features.bodies())
    assert features.ran == []
    await paused.resume_queue("paused")
    await Worker(paused, limit=1).settle(features.bodies())
    assert features.ran == ["simple/ahead only", "simple/behind only"]


def continued(fixture, command):
    """Django is configured once in a process, so the program gets its own."""
    with dumps.empty(fixture.layout.store) as url:
        fixture.restore(url)
        return json.loads(fixture.run(os.environ, command, url))


@cases_of("orm", is_slow=True)
def test_the_orm_steps_of_a_release_write_their_rows_once(fixture):
    orders = ["alchemy/waiting", "django/killed", "django/waiting"]
    assert continued(fixture, "steps") == {
        "results": {workflow: ["old", "new"] for workflow in orders},
        "rows": [f"{workflow} last" for workflow in orders],
    }


@cases_of("orm", is_slow=True)
def test_the_django_tasks_of_a_release_keep_their_results_and_run(fixture):
    """Each task has its status, return value, errors and priority."""
    errors = ["builtins.ConnectionError"]
    untouched = {"done": ["SUCCESSFUL", "old done!", [], 0], "distant": ["READY", None, [], 0]}
    assert continued(fixture, "tasks") == {
        "before": {
            **untouched,
            "failed": ["FAILED", None, errors, 0],
            "ready": ["READY", None, [], 10],
        },
        "after": {
            **untouched,
            "failed": ["SUCCESSFUL", "new failed!", errors, 0],
            "ready": ["SUCCESSFUL", "new ready?", [], 10],
        },
    }
