"""What is backed up, why it does not run, what the workers do, and whether a schedule fired."""

import asyncio
import html
import json
import re
import sys
from datetime import datetime, timedelta
from functools import lru_cache
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from polling import until
from troubles import HOUR, MINUTE, SCANNER, Office

import durable_core
from asking import ask
from durable_conformance.memory import MemoryDurable
from durable_console import console
from durable_console._cli import main
from durable_console._service.summaries import schedules
from durable_console.doctor import examined
from durable_core import Run, cancel, start, start_many, status
from durable_flow import workflow as declare
from durable_flow.limit import Limit
from durable_flow.schedule import backfill, pause, schedule, trigger

pytestmark = pytest.mark.slow

NOW = timedelta(0)
REASONS = "has no worker", "are full", "is paused", "is taken", "knows the name"


class WithoutProtocols:
    """A store of 0.3: it neither counts by name nor has a roster."""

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


@pytest.fixture
async def office():
    office = Office.in_memory()
    yield office
    await office.close()


@pytest.fixture
def cli(office, monkeypatch):
    """Runs a command on the office's store, and returns its lines of JSON or its text."""

    def opened():
        return MemoryDurable(lease=HOUR, memory=office.store.memory)

    monkeypatch.setitem(sys.modules, "office_store", SimpleNamespace(opened=opened))
    monkeypatch.setattr(sys, "path", list(sys.path))  # --app adds the working directory
    monkeypatch.delenv("DURABLE_URL", raising=False)
    return lambda line: run_command(line, "--app", "office_store:opened")


async def run_command(line, *store):
    words = line.split() if isinstance(line, str) else line
    printed = await asyncio.to_thread(CliRunner().invoke, main, [*words, *store])
    if "--json" in line:
        return [json.loads(one) for one in printed.stdout.splitlines()]
    return printed.output


@lru_cache(2)  # a new console compiles its templates
def site_of(store):
    return console(store, may_write=True)


async def page_of(store, path):
    page = await ask(site_of(store), f"/{path}")
    assert page.status == 200, page.text
    return page.text.partition("<main")[2]


async def text_of(store, path):
    return " ".join(html.unescape(re.sub("<[^>]*>", "", await page_of(store, path))).split())


async def ids_on(store, path):
    return re.findall(r'href="workflow\?id=([^"]*)"', await page_of(store, path))


async def reasons_of(store, workflow):
    """Returns the reasons that the page and the list of a workflow give. They must agree."""
    name = f"&name={workflow.partition('/')[0]}" if "/" in workflow else ""
    paths = f"workflow?id={workflow}", f"list?prefix={workflow}{name}"
    texts = [await text_of(store, path) for path in paths]
    on_page, in_list = ([reason for reason in REASONS if reason in text] for text in texts)
    assert on_page == in_list
    return on_page


async def numbers_and_lists(store):
    """Returns the ids behind each number of the table by name, which must be as many."""
    found = {}
    links = re.findall(r'href="(list\?name=[^"]*)">(\d+)</a>', await page_of(store, "names"))
    for address, number in links:
        found[html.unescape(address).partition("?")[2]] = ids = await ids_on(
            store, html.unescape(address)
        )
        assert len(ids) == int(number)
    return found


DUE_MAIL = "queue=mail&state=due"
BACKED_UP = {
    "name=convert&queue=default&state=due": ["convert/7"],
    "name=send&queue=default&state=failed": ["send/4"],
    "name=send&queue=mail&state=due": ["send/5", "send/6"],
    "name=send&queue=mail&state=failed": ["send/1", "send/2", "send/3"],
    "name=send_sms&queue=mail&state=due": ["send_sms/1"],
    "name=sync&queue=default&state=retrying": ["sync/1"],
}


# What is backed up, or failing?


async def test_each_number_links_to_its_list(office):
    await office.back_up()
    await office.enqueue("mail", "0b7c", "9f1e")
    nameless = {"name=%2F&queue=mail&state=due": ["0b7c", "9f1e"]}
    assert await numbers_and_lists(office.store) == BACKED_UP | nameless
    assert "failed4retrying1due6running0waiting0" in (
        await text_of(office.store, "overview")
    ).replace(" ", "")
    assert len(await ids_on(office.store, "list?state=due")) == 6
    assert await ids_on(office.store, "list?state=waiting") == []


async def test_a_store_that_cannot_count_by_name_counts_its_lists(tmp_path, monkeypatch):
    url = f"sqlite:///{tmp_path}/a.db"
    async with durable_core.open(url) as store, durable_core.open(url, queue="mail") as mail:
        await Office(store, mail).back_up()
        old = WithoutProtocols(store)
        assert await numbers_and_lists(old) == BACKED_UP
        assert "There are more" not in await text_of(old, "names")
        monkeypatch.setattr("durable_console._service.summaries.names.MOST_READ", 2)
        assert "There are more" in await text_of(old, "names")


async def test_the_command_counts_by_name_and_lists_by_name(office, cli):
    await office.back_up()
    office.clock.advance(6 * MINUTE)
    assert re.search(
        r"^send +mail +2 +0 +0 +3 +0 +6 min +the queue mail has no worker$",
        await cli("names"),
        re.M,
    )
    rows = {(row["name"], row["queue"]): row for row in await cli("names --json")}
    assert (rows["send", "mail"]["due"], rows["send", "mail"]["why"]["kind"]) == (2, "no worker")
    listed = await cli("list --name send --state due --json")
    assert [one["workflow"] for one in listed] == ["send/5", "send/6"]
    assert "is not a name" in await cli("list --name send/5")
    assert "--name is empty" in await cli("delete --yes --state due --name=")


async def test_lists_and_their_actions_keep_to_the_name_and_the_queue(office):
    await office.back_up()
    store, site = office.store, site_of(office.store)
    in_mail = ["send/1", "send/2", "send/3", "send/5", "send/6", "send_sms/1"]
    assert await ids_on(store, "list?queue=mail") == in_mail
    assert await ids_on(store, "list?queue=mail&name=+send/+&prefix=send/5") == ["send/5"]
    assert await ids_on(store, "list?queue=default&name=send") == ["send/4"]
    assert await ids_on(store, "bulk?action=delete&queue=mail&name=send") == in_mail[:-1]
    assert await ids_on(store, "failed?queue=default") == ["send/4"]
    for refused in "list?queue=mail&state=finished", "limits?queue=mail":
        assert (await ask(site, f"/{refused}")).status == 400

    page = await page_of(store, "failed?queue=default")
    form = dict(re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page))
    assert (await ask(site, "/revive-group", form)).status == 303
    await office.wait_for("send/4", "due")
    assert await ids_on(store, "list?state=failed") == ["send/1", "send/2", "send/3"]


async def test_white_space_is_part_of_a_name_or_a_queue_that_has_it(office, cli):
    spaced = MemoryDurable(lease=HOUR, queue=" mail", memory=office.store.memory)
    await start(spaced, "a/2")
    await office.enqueue("mail", "a/1", " a/1", "a /1", " /1")
    found = await numbers_and_lists(office.store)
    assert len({workflow for (workflow,) in found.values()}) == 5
    assert await ids_on(office.store, "list?name=+a+&queue=mail+") == ["a/1"]
    assert await ids_on(office.store, "bulk?action=delete&name=+") == found["name=+&" + DUE_MAIL]
    listed = await cli(["list", "--json", "--name", " a"])
    assert [one["workflow"] for one in listed] == [" a/1"]


async def test_a_total_that_lacks_the_late_of_other_queues_says_so(office):
    await office.enqueue("default", "send/1")
    await office.settle("default")
    await office.enqueue("mail", "send/2", "send/3")
    assert "1 workflow needs attention" in await text_of(office.store, "overview")
    office.clock.advance(2 * MINUTE)
    assert "At least 1 workflow needs attention" in await text_of(office.store, "overview")


async def test_the_ids_without_a_name_are_found_without_reading_the_others(office, monkeypatch):
    nameless = ["a", "send", "send.", "send0", "z"]
    await start_many(office.store, dict.fromkeys([*nameless, *(f"send/{n}" for n in range(300))]))
    read, workflows = [], MemoryDurable.workflows

    async def counting(store, **filters):
        page = await workflows(store, **filters)
        read.extend(page)
        return page

    monkeypatch.setattr(MemoryDurable, "workflows", counting)
    assert await ids_on(office.store, "list?name=/") == nameless
    assert len(read) < 100


# Why does this not run?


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


async def test_no_cancellation_is_advised_for_a_rate(office, cli):
    async def scan(run):
        await run.step(
            "run", asyncio.sleep, 0, returns=type(None), limit=Limit("scanner", per_hour=1)
        )

    office.functions["scan"] = scan
    for workflow in "scan/1", "scan/2":
        await office.enqueue("mail", workflow)
        await office.settle("mail")
    shown = await cli("show scan/2")
    assert "A slot is free an hour after it was taken" in shown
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


async def test_a_worker_of_0_3_that_takes_over_a_name_is_not_stopping(office, cli):
    mail = office.stores["mail"]
    await mail.announce("mail-1", 1, ["send"], NOW)
    office.clock.advance(2 * MINUTE)
    await office.enqueue("mail", "convert/1", "convert/2")
    assert await mail.begin(NOW, HOUR, limit=1, worker="mail-1")
    office.clock.advance(3 * MINUTE)  # a busy worker does not poll
    assert await reasons_of(office.store, "convert/2") == []
    (worker,) = await cli("workers --json")
    assert (worker["status"], worker["concurrency"]) == ("active", None)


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


async def test_beside_a_worker_of_0_3_no_reason_is_guessed(office):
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


# What are the workers doing?


async def test_the_longest_work_comes_first(office, cli):
    await office.start_worker("default", "a-web", 5)
    await office.start_worker("mail", "z-mail", 2)
    for queue, workflow in ("mail", "convert/9"), ("default", "convert/5"), ("mail", "convert/1"):
        await office.run(queue, workflow)
        office.clock.advance(timedelta(seconds=10))
    assert re.findall(r"(\d+) s +(convert/\d)", await cli("workers")) == [
        ("30", "convert/9"),
        ("10", "convert/1"),
        ("20", "convert/5"),
    ]
    fields = "worker", "queue", "status", "in_use", "concurrency"
    assert [tuple(map(one.get, fields)) for one in await cli("workers --json")] == [
        ("z-mail", "mail", "full", 2, 2),
        ("a-web", "default", "active", 1, 5),
    ]
    assert await ids_on(office.store, "workers?queue=default") == ["convert/5"]
    old = WithoutProtocols(office.store)
    assert await ids_on(old, "workers") == ["convert/9", "convert/1", "convert/5"]
    assert "Queuemail Slots in use2 Last" in await text_of(old, "workers")


async def test_one_name_in_two_queues_has_the_slots_of_each(office, cli):
    for store in office.stores.values():
        await store.announce("web-1", 1, None, HOUR)
    await office.enqueue("mail", "send/1")
    assert await office.stores["mail"].begin(NOW, HOUR, worker="web-1")
    found = [(one["queue"], one["status"]) for one in await cli("workers --json")]
    assert found == [("mail", "full"), ("default", "active")]


# Did the schedule fire?


async def test_an_overdue_schedule_comes_first_with_its_last_runs(office, cli):
    await office.miss_a_schedule()
    digest, archive = await cli("schedules --json")
    assert (digest["name"], digest["status"], digest["is_overdue"]) == ("digest", "active", True)
    assert (archive["is_overdue"], archive["runs"]) == (False, [])
    assert [(run["state"], run["ended"][11:16]) for run in digest["runs"]] == [
        ("finished", "00:30"),
        ("failed", "00:20"),
        ("finished", "00:10"),
    ]
    assert re.search(r"^digest +overdue .* 6 min ago", await cli("schedules"), re.M)
    said = (
        "the schedule digest is overdue: a run was due 6 min ago, and the queue mail has no worker"
    )
    assert f"bad  {said}" in await cli("doctor")
    assert "digest" not in str(await examined(office.store, queue="default"))
    assert "The schedule digest is overdue" in await text_of(office.store, "overview")


async def test_a_schedule_that_is_paused_or_has_caught_up_is_not_overdue(office):
    await office.miss_a_schedule()
    await pause(office.stores["mail"], "digest")
    assert "overdue" not in await text_of(office.store, "overview")
    await pause(office.stores["mail"], "digest", paused=False)
    await office.settle("mail")
    assert "overdue" not in await text_of(office.store, "schedules")


@pytest.mark.parametrize("zone", ["UTC", "America/Los_Angeles", "Asia/Tokyo"])
async def test_the_last_runs_are_found_among_many_and_beside_other_keys(office, zone):
    store = office.store
    await schedule(store, "digest", "* * * * *", zone=zone, missed="each")
    await office.settle("default")
    office.clock.advance(90 * MINUTE)
    await start_many(store, {f"digest/{key}{n}": None for key in "2f" for n in range(50)})
    await office.settle("default")
    runs = await store.workflows(prefix="digest/202", limit=200)
    latest = sorted((one.workflow for one in runs if "T" in one.workflow), reverse=True)[:5]

    async def listed():
        await office.settle("default")
        (report,) = await schedules.reports(store)
        return [run.listed.workflow for run in report.runs]

    assert await listed() == latest
    await pause(store, "digest")
    past = office.clock.now() - 400 * 24 * HOUR
    await backfill(store, "digest", past, past)
    *recent, backfilled = await listed()
    assert (recent, backfilled[:11]) == (latest[:4], "digest/2022")
    office.clock.advance(30 * 24 * HOUR)
    triggered = await trigger(store, "digest")
    assert await listed() == [triggered, *latest[:4]]


@pytest.mark.parametrize("zone", ["America/Los_Angeles", "Asia/Tokyo", "Europe/Berlin"])
async def test_the_last_runs_are_in_order_whatever_their_offsets(office, zone):
    store = office.store
    an_hour_before_winter = datetime.fromisoformat("2024-10-27T00:00:00+00:00")  # in Berlin
    office.clock.advance(an_hour_before_winter - office.clock.now())
    await schedule(store, "digest", "* * * * *", zone=zone, missed="each")
    await office.settle("default")
    office.clock.advance(57 * MINUTE + timedelta(seconds=10))
    for triggers in 0, 1, 0, 6, 0, 0, 0:
        for _ in range(triggers):
            office.clock.advance(timedelta(seconds=1))
            await trigger(store, "digest")
            await office.settle("default")
        office.clock.advance(MINUTE)
        await office.settle("default")
        runs = [one.workflow for one in await store.workflows(prefix="digest/", limit=200)]
        runs.sort(key=lambda run: datetime.fromisoformat(run.partition("/")[2]), reverse=True)
        (report,) = await schedules.reports(store)
        assert [run.listed.workflow for run in report.runs] == runs[:5]


async def test_the_runs_of_a_schedule_below_it_are_not_its_own(office):
    for name in "digest", "digest/eu":
        await schedule(office.store, name, "* * * * *")
    await office.settle("default")
    office.clock.advance(MINUTE)
    await office.settle("default")
    for report in await schedules.reports(office.store):
        assert [run.listed.workflow for run in report.runs] == [report.schedule.last_run]


# All pages


async def test_names_of_users_stay_text(office, cli):
    text = '<img src=x>"`\u202e\x1b[31m'
    store = MemoryDurable(lease=HOUR, queue=text, memory=office.store.memory)
    await schedule(store, text, "* * * * *")
    await durable_core.Worker(store, name="", budget=HOUR).settle(office.functions)
    office.clock.advance(5 * MINUTE)
    await start(store, f"{text}/1", ahead=HOUR)
    await store.announce(text, 1, [f"{text}s"], HOUR)
    assert await store.begin(NOW, HOUR, limit=1, worker=text)
    await start(store, f"{text}/2")
    assert (await status(store, f"{text}/1")).state == "running"
    for path in "overview", "names", "workers", "schedules", "list", "queues":
        page = await page_of(office.store, path)
        assert "&lt;img" in page
        assert not re.search("<img|[\u202e\x1b]", re.sub(r'value="[^"]*"', "", page)), path
    for command in "names", "workers", "schedules", "list", "doctor":
        printed = await cli(command)
        assert "<202E><001B>" in printed
        assert "\u202e" not in printed


@pytest.mark.parametrize("kind", ["sqlite", "postgres_database", "own_redis"])
async def test_every_store_answers_for_another_queue(request, tmp_path, kind):
    server = f"sqlite:///{tmp_path}/a.db" if kind == "sqlite" else request.getfixturevalue(kind)
    url = getattr(server, "url", server)
    async with durable_core.open(url) as store, durable_core.open(url, queue="mail") as mail:
        office = Office(store, mail)
        await office.back_up()
        assert await numbers_and_lists(store) == BACKED_UP
        in_mail = ["send/1", "send/2", "send/3", "send/5", "send/6"]
        assert await ids_on(store, "list?queue=mail&name=send") == in_mail
        assert "4 failed" in await text_of(store, "overview")
        rows = await run_command("names --json --queue mail", "--store", url)
        assert {row["name"]: row["due"] for row in rows} == {"send": 2, "send_sms": 1}
        try:
            await office.start_worker("mail", "mail-1", 1)
            await office.wait_for("send/6", "failed")
            await office.run("mail", "convert/1")
            await office.enqueue("mail", "convert/2")
            await start(store, "convert/3", queue="mail")
            await cancel(store, "convert/3")
            assert await reasons_of(store, "convert/2") == ["are full"]
            assert "cancellingconvert/3" in await text_of(store, "list?name=convert")
            assert await ids_on(store, "workers?queue=mail") == ["convert/1"]
        finally:
            await office.close()


async def test_redis_shows_what_has_not_run_in_its_own_queue(own_redis):
    url = own_redis.url
    async with durable_core.open(url) as store, durable_core.open(url, queue="mail") as mail:
        backlog = [f"send/{number}" for number in range(10, 40)]
        await start_many(mail, dict.fromkeys(backlog))
        await start(store, "send/40", queue="mail")
        await start(mail, "send/41", delay=HOUR)
        await start(store, "send/25a")
        await schedule(mail, "digest", "0 3 1 1 *")

        async def listed(line):
            rows = await run_command(f"{line} --json", "--store", url)
            return {row["workflow"]: (row["state"], row["other_queue"]) for row in rows}

        expected = dict.fromkeys([*backlog, "send/40", "schedule:digest"], ("due", "mail"))
        expected |= {"send/41": ("sleeping", "mail"), "send/25a": ("due", "")}
        assert await listed("list") == await listed("list --state unfinished") == expected
        assert await listed("list --contains 9") == dict.fromkeys(backlog[9::10], ("due", "mail"))
        assert await listed("list --state waiting") == await listed("list --stuck send/41") == {}
        assert await ids_on(store, "list?queue=default") == ["send/25a"]
        (stats,) = await run_command("stats --json", "--store", url)
        counts = {state: number for state, number in stats["counts"].items() if number}
        assert counts == {"due": 33, "sleeping": 1}
        (node,) = await run_command("tree send/10 --json", "--store", url)
        assert node["state"] == "due"
        (report,) = await schedules.reports(store)
        assert report.other_queue == "mail"


# A cause is stated where an operator looks, and once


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
