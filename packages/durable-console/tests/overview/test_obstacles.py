"""Why a workflow does not run is stated where an operator looks, and once."""

import asyncio
import re
from datetime import timedelta
from types import SimpleNamespace

import pytest
from office_views import (
    reasons_of,
    text_of,
)
from polling import until
from troubles import HOUR, MINUTE, SCANNER

from durable_console.doctor import examined
from durable_flow import workflow as declare
from durable_flow.limit import Limit
from durable_flow.runtime import Run, cancel, start

pytestmark = pytest.mark.slow

NOW = timedelta(0)


class WithoutProtocols:
    """A store that neither counts by name nor has a roster."""

    def __init__(self, store):
        for name in (
            "checkpointer",
            "scheduler",
            "counts",
            "workflows",
            "workers",
            "due",
            "recent",
        ):
            setattr(self, name, getattr(store, name))
        for name in ("ended", "failure", "result", "queues", "pause_queue", "resume_queue"):
            setattr(self, name, getattr(store, name))


async def test_a_queue_has_no_worker_as_soon_as_its_last_one_has_stopped(office, cli):
    await office.start_worker("default", "web-1", 2)
    await office.start_worker("mail", "mail-1", 2)
    await office.run("mail", "send/1", "failed")
    await office.stop_worker("mail-1")
    await until(lambda: office.is_announced("mail-1", is_active=False))
    await office.enqueue("mail", "send/2")
    assert await reasons_of(office.store, "send/2") == ["has no worker"]
    assert "Start a worker with `--queue mail`" in await cli("show send/2")


async def test_workers_are_full_only_if_all_that_know_the_name_are(office, cli):
    await office.start_worker("mail", "mail-1", 1)
    await office.run("mail", "convert/1")
    await office.enqueue("mail", "convert/2")
    assert await reasons_of(office.store, "convert/2") == ["are full"]
    assert "the workers of the queue mail are full" in await cli("list")
    await office.stores["mail"].announce("mail-2", 1, ["send"], HOUR)
    assert "that know the name are full" in await cli("list")
    await office.stores["mail"].announce("mail-2", 1, ["convert"], HOUR)
    assert await reasons_of(office.store, "convert/2") == []


async def test_a_paused_queue_is_the_reason_whatever_its_workers_do(office, cli):
    await office.store.pause_queue("mail")
    await office.enqueue("mail", "send/1")
    assert await reasons_of(office.store, "send/1") == ["is paused"]
    (shown,) = await cli("show send/1 --json")
    assert shown["why"]["kind"] == "paused"


async def test_a_taken_limit_is_named(office, cli):
    await office.start_worker("default", "web-1", 2)
    await office.run_at_limit()
    assert await reasons_of(office.store, "scan/2") == ["is taken"]
    for command in "list", "names", "show scan/2":
        assert "the limit scanner is taken" in await cli(command)


async def test_a_limit_that_is_held_over_a_sleep_is_named(office):
    async def scan(run):
        async with run.hold("scanning", SCANNER):
            await run.sleep("warm up", HOUR)

    office.functions["scan"] = scan
    for workflow in "scan/1", "scan/2":
        await office.enqueue("mail", workflow)
        await office.settle("mail")
    assert await reasons_of(office.store, "scan/1") == []
    assert await reasons_of(office.store, "scan/2") == ["is taken"]
    assert "the limit scanner is taken" in await text_of(office.store, "overview")


@pytest.mark.parametrize(
    ("limit", "advice"),
    [
        (Limit("scanner", per_hour=1), "A slot is free an hour after it was taken"),
        (Limit("scanner", per_second=5, per_day=1), "The limit has several rates"),
    ],
)
async def test_no_cancellation_is_advised_for_a_rate(office, cli, limit, advice):
    async def scan(run):
        await run.step("run", asyncio.sleep, 0, returns=type(None), limit=limit)

    office.functions["scan"] = scan
    for workflow in "scan/1", "scan/2":
        await office.enqueue("mail", workflow)
        await office.settle("mail")
    shown = await cli("show scan/2")
    assert advice in shown
    assert "cancel" not in shown


async def test_the_limit_of_a_whole_workflow_is_not_called_a_step(office, cli):
    @declare(name="scan", limit=SCANNER)
    async def scan(run: Run) -> None:
        await run.sleep("warm up", HOUR)

    office.functions["scan"] = scan
    for workflow in "scan/1", "scan/2":
        await office.enqueue("mail", workflow)
        await office.settle("mail")
    assert await reasons_of(office.store, "scan/2") == ["is taken"]
    texts = [await cli(command) for command in ("list", "limits")]
    texts += [await text_of(office.store, path) for path in ("list", "limits")]
    for text in texts:
        assert "scan/2" in text
        assert "durable:limit" not in text


async def test_a_queue_whose_workers_are_full_says_so(office, cli):
    await office.start_worker("mail", "mail-1", 1)
    assert re.search(r"^mail +active", await cli("queues"), re.M)
    await office.run("mail", "convert/1")
    assert re.search(r"^mail +full", await cli("queues"), re.M)
    assert "mail full" in await text_of(office.store, "queues")
    await office.stores["mail"].announce("mail-2", 1, ["convert"], HOUR)
    assert re.search(r"^mail +active", await cli("queues"), re.M)


async def test_the_doctor_gives_each_late_queue_its_own_count_and_cause(office):
    await office.stores["mail"].announce("mail-1", 1, ["convert"], HOUR)
    await office.enqueue("mail", "convert/1", "convert/2", "convert/3")
    assert await office.stores["mail"].begin(NOW, HOUR, limit=1, worker="mail-1")
    await office.enqueue("default", "send/1")
    office.clock.advance(2 * MINUTE)
    findings = await examined(office.store)
    default, mail = sorted(one.said for one in findings if "should have run" in one.said)
    assert "queue default should have run 2 min ago, and 1 workflow is due" in default
    assert "and 2 workflows are due; the workers of the queue mail are full" in mail


async def test_a_limit_is_no_reason_for_what_only_sleeps_in_another_queue(office, cli):
    await office.start_worker("default", "web-1", 2)
    await office.run_at_limit()
    await start(office.stores["mail"], "scan/3", delay=HOUR)
    (in_mail,) = [row for row in await cli("names --json") if row["queue"] == "mail"]
    assert (in_mail["sleeping"], in_mail["why"]) == (1, None)


async def test_a_limit_with_free_slots_points_to_its_rate(office, cli):
    async def call() -> None:
        pass

    async def scan(run):
        await run.step("run", call, limit=Limit("api", at_once=5, per_hour=1))

    office.functions["scan"] = scan
    await office.enqueue("default", "scan/1", "scan/2")
    await office.settle("default")
    assert "with 1 waiting. The limit also has a rate" in await cli("names")


async def test_a_name_that_only_another_queue_knows(office, cli):
    await office.start_worker("default", "web-1", 2)
    await office.start_worker("mail", "mail-1", 2, only=["send"])
    await office.run("mail", "convert/1", "retrying")
    assert await reasons_of(office.store, "convert/1") == ["knows the name"]
    assert "1 name is known to no worker" in await text_of(office.store, "overview")
    assert "bad  no worker of the queue mail knows the name convert" in await cli("doctor")


@pytest.mark.parametrize(
    ("names", "workflow"),
    [
        (None, "anything/1"),
        (["send"], "send:on_failure/1"),
        (["send"], "schedule:digest"),
        (["send"], "durable:children/1"),
        (["send"], "send"),
        (["", "send"], "0b7c"),
    ],
)
async def test_what_a_worker_runs_without_listing_its_name_is_not_unknown(office, names, workflow):
    await office.store.announce("web-1", 1, names, HOUR)
    await office.store.arrive(workflow, "input", None)
    assert await reasons_of(office.store, workflow) == []


async def test_beside_a_worker_without_a_profile_no_reason_is_guessed(office):
    mail = office.stores["mail"]
    await mail.announce("mail-new", 1, ["send"], HOUR)
    assert not await mail.begin(NOW, HOUR, worker="mail-old")
    await office.enqueue("mail", "convert/1")
    assert await reasons_of(office.store, "convert/1") == [], "the idle one may know the name"

    await office.enqueue("mail", "send/1", "send/2")
    for worker in "mail-old", "mail-new":
        assert await mail.begin(NOW, HOUR, limit=1, worker=worker)
    office.clock.advance(5 * MINUTE)  # a busy worker does not poll
    assert await reasons_of(office.store, "send/2") == [], "it may have a free slot"
    assert await reasons_of(WithoutProtocols(mail), "send/2") == []
    assert "waits for a worker" in await text_of(office.store, "list?state=due")


@pytest.mark.parametrize("has_search", [True, False])
async def test_a_cancelled_job_is_marked_before_a_worker_takes_it(office, cli, has_search):
    await office.enqueue("mail", "send/1", "send/2")
    await cancel(office.store, "send/1")
    store = WithoutProtocols(office.stores["mail"])
    if not has_search:
        records = office.store.checkpointer
        store.checkpointer = SimpleNamespace(load=records.load, history=records.history)
    assert re.findall(r"(cancelling|due)(send/\d)", await text_of(store, "list")) == [
        ("cancelling", "send/1"),
        ("due", "send/2"),
    ]
    assert "cancelling" in await text_of(store, "workflow?id=send/1")
    assert re.search(r"^cancelling +send/1", await cli("list"), re.M)
    listed = await cli("list --json")
    assert [(one["state"], one["is_cancelling"]) for one in listed] == [
        ("due", True),
        ("due", False),
    ]


@pytest.mark.parametrize("command", ["cancel convert/1 --yes", "wake convert/1"])
async def test_a_command_promises_no_worker_that_will_not_come(office, cli, command):
    mail = office.stores["mail"]
    await start(mail, "convert/1", delay=HOUR)
    assert "but the queue mail has no worker. Start a worker with" in await cli(command)
    await mail.announce("mail-1", 1, ["send"], HOUR)
    assert "but no worker of the queue mail knows the name convert" in await cli(command)
    await mail.announce("mail-2", 1, ["convert"], HOUR)
    assert "as soon as a worker is free" in await cli(command)
    await mail.pause_queue("mail")
    assert "but the queue mail is paused" in await cli(command)


async def test_the_overview_says_that_full_workers_make_workflows_late(office):
    await office.stores["mail"].announce("mail-1", 1, ["convert"], HOUR)
    await office.enqueue("mail", "convert/1", "convert/2", "convert/3")
    assert await office.stores["mail"].begin(NOW, HOUR, limit=1, worker="mail-1")
    assert "Nothing needs attention" in await text_of(office.store, "overview")
    office.clock.advance(2 * MINUTE)
    await office.stores["mail"].announce("mail-1", 1, ["convert"], HOUR)
    text = await text_of(office.store, "overview")
    assert "The workers of 1 queue are full" in text
    assert "The workers of the queue mail are full, and 2 workflows are due" in text


async def test_the_limits_of_a_whole_workflow_are_not_among_its_steps(office, cli):
    @declare(name="scan", limit=(Limit("site", at_once=2, per_hour=9), SCANNER))
    async def scan(run: Run) -> None:
        await run.sleep("warm up", HOUR)

    office.functions["scan"] = scan
    for workflow in "scan/1", "scan/2":
        await office.enqueue("mail", workflow)
        await office.settle("mail")
    for workflow, row in ("scan/1", "warm up"), ("scan/2", "limit of the workflow"):
        page = await text_of(office.store, f"workflow?id={workflow}")
        for text in await cli(f"show {workflow}"), page:
            assert row in text
            assert "durable:limit" not in text
            assert ("limit of the workflow" in text) == (workflow == "scan/2")


async def test_a_finished_workflow_does_not_hold_the_slot_of_a_rate(office, cli):
    async def call() -> None:
        pass

    async def scan(run: Run) -> None:
        await run.step("call", call, limit=Limit("api", per_hour=1))

    office.functions["scan"] = scan
    await office.enqueue("mail", "scan/1")
    await office.settle("mail")
    listed = await cli("limits")
    assert "took   scan/1" in listed
    assert "holds" not in listed


async def test_show_says_once_that_no_worker_knows_the_name(office, cli):
    await office.start_worker("mail", "mail-1", 2, only=["send"])
    await office.run("mail", "convert/1", "retrying")
    shown = await cli("show convert/1")
    assert shown.count("knows the name convert") == 1
    assert "by the worker mail-1, which has: send" in shown
    assert "no function called" not in shown
    assert "fail" not in shown
