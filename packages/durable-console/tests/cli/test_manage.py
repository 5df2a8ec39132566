"""Searching, bulk actions, queues, schedules and limits in the CLI, and what it prints."""

import asyncio
import json
import re
import shutil
from datetime import timedelta

import busy_shop
import pytest
from click.testing import CliRunner

import durable_core
from durable_console._cli import main
from durable_core import GiveUp, Retry, StepFailed
from durable_flow.runtime import Worker, result, revive, start, status

pytestmark = pytest.mark.slow

HOUR = timedelta(hours=1)


class Cli:
    """The command, and the store that it works on."""

    def __init__(self, url):
        self.url = url

    def __call__(self, *arguments, typed=""):
        return CliRunner().invoke(main, arguments, typed, env={"DURABLE_URL": self.url})

    def json(self, *arguments):
        printed = self(*arguments, "--json")
        assert printed.exit_code == 0, printed.output
        return [json.loads(line) for line in printed.stdout.splitlines()]

    def ids(self, *filters):
        return [one["workflow"] for one in self.json("list", *filters)]

    def do(self, work):
        async def opened():
            async with durable_core.open(self.url) as store:
                return await work(store)

        return asyncio.run(opened())

    def run(self, bodies, inputs, **options):
        async def work(store):
            for workflow, value in inputs.items():
                await start(store, workflow, value)
            await Worker(store, retry=Retry(HOUR, HOUR), **options).settle(bodies)

        self.do(work)


@pytest.fixture(scope="module")
def filled(tmp_path_factory):
    path = tmp_path_factory.mktemp("busy") / "shop.db"
    Cli(f"sqlite:///{path}").do(busy_shop.fill)
    return path


@pytest.fixture(params=["sqlite", "postgres_database", "own_redis"])
def durable(request, filled, tmp_path):
    if request.param == "sqlite":
        return Cli(f"sqlite:///{shutil.copy(filled, tmp_path)}")
    server = request.getfixturevalue(request.param)
    cli = Cli(server if isinstance(server, str) else server.url)
    cli.do(busy_shop.fill)
    return cli


@pytest.fixture
def empty(tmp_path):
    return Cli(f"sqlite:///{tmp_path / 'empty.db'}")


def test_filters_combine(durable):
    assert durable.ids("--tag", "customer=Ann Lee") == ["mail/0", "order/1"]
    assert durable.ids("--tag", "customer=Ann Lee", "--tag", "region=eu") == ["order/1"]
    assert durable.ids("--tag", "customer=Ann Lee", "--reason", "address") == ["mail/0"]
    assert durable.ids("--contains", "l/a") == ["label/a", "parcel/a"]
    assert durable.ids("--contains", "l/a", "--asking") == ["label/a"]
    assert durable.ids("--asking", "--since", "1h") == ["label/a"]
    assert durable.ids("--stuck", "--contains", "/a") == ["label/a"]
    assert durable.ids("parcel/", "--state", "finished", "--since", "1 hour") == ["parcel/b"]
    assert durable.ids("mail/", "--older", "yesterday") == []
    assert durable.ids("--queue", "gpu") == ["train/1"]
    (group,) = durable.json("list", "--group")
    assert group["reason"] == "no customer … in the address book"


def test_every_state_that_is_shown_selects(durable):
    assert durable("cancel", "train/1", "--queue", "gpu", "--yes").exit_code == 0
    assert durable("cancel", "mail/0", "--yes").exit_code == 0
    durable.run(busy_shop.BODIES, {})
    assert durable.ids("--state", "cancelled") == ["mail/0"]
    assert durable.ids("--state", "Canceled", "--since", "1h") == ["mail/0"]
    assert durable.ids("mail/", "--state", "unfinished") == ["mail/1", "mail/2"]
    assert "deleted 1 workflow" in durable("delete", "--state", "cancelled", "--yes").stdout
    assert durable.ids("parcel/", "--state", "finished") == ["parcel/b"]


@pytest.mark.parametrize("filters", [(), ("mail/",), ("--failed",), ("--stuck",)])
def test_truncation_is_reported(filled, filters):
    durable = Cli(f"sqlite:///{filled}")
    assert "only the first 2" in durable("list", *filters, "--limit", "2").stdout
    as_json = durable("list", *filters, "--limit", "2", "--json")
    assert (len(as_json.stdout.splitlines()), "only the first 2" in as_json.stderr) == (2, True)
    assert "only the first" not in durable("list", *filters).output


def test_a_reason_selects_retrying_workflows_too(empty):
    async def mail(run):
        raise {"a": ConnectionError("smtp"), "b": GiveUp("smtp")}[await run.input(str)]

    empty.run({"mail": mail}, {"mail/a": "a", "mail/b": "b"})
    assert sorted(empty.ids("--reason", "smtp")) == ["mail/a", "mail/b"]
    assert empty.ids("--reason", "smtp", "--state", "retrying") == ["mail/a"]
    assert empty.ids("--state", "finished", "--since", "1h") == []


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        ("sweep --queue gpu --older 0s --yes", "belongs to no queue"),
        ("sweep --older 2999-01-01 --yes", "in the future"),
        ("sweep --older 6M --yes", "minutes or months"),
        ("delete --older tomorrow --yes", "in the future"),
        ("delete --queue gpu --yes", "pass --all"),
        ("delete mail/0 --state finished --yes", "not both"),
        ("delete --state finished --older= --yes", "--older is empty"),
        ("delete --state failed --prefix= --yes", "--prefix is empty"),
        ("delete --state failed --reason= --yes", "--error is empty"),
        ("cancel --all --contains= --yes", "--contains is empty"),
        ("cancel parcel/b --dry-run", "has ended already"),
        ("delete --all --queue mail --option queue=gpu --yes", "different queues"),
        ("list --failed --state due", "contradicts"),
        ("list --tag customer", "name=value"),
        ("list --state finished --queue gpu", "belongs to no queue"),
        ("limits --queue gpu", "does not apply"),
        ("cancel train/1 --queue other --yes", "is in the queue gpu"),
        ("cancel train/1 --queue= --yes", "queue"),
        ("send train/1 hello --queue other", "is in the queue gpu"),
        ("show train/1 --queue default", "is in the queue gpu"),
        ("tree order/1 --queue gpu", "is in the queue default"),
        ("watch mail/0 --queue gpu", "is in the queue default"),
        ("answer label/a weight 1 --queue gpu", "is in the queue default"),
        ("replay busy_shop:BODIES label/a --queue gpu", "is in the queue default"),
        ("schedule pause report --queue gpu", "is in the queue default"),
        ("schedule resume report --queue gpu", "is in the queue default"),
        ("schedule trigger report --queue gpu", "is in the queue default"),
        ("schedule backfill report --since 1d --yes --queue gpu", "is in the queue default"),
        ("list --state deleted", "leaves nothing to find"),
        ("list --state lost", "finished, cancelled, unfinished"),
        ("delete --state= --all --yes", "there is no state"),
        ("schedule pause reprot", "no schedule 'reprot'"),
        ("start parcel/b 7", "another input"),
        ("start order/2 --delay 30", "no unit"),
        ("start order/2 --delay yesterday", "ends in the past"),
        ("start order/2 --delay 2999-01-01 --deadline 2h", "after the end of its delay"),
        ("answer label/a weight 1,500", "ambiguous as a number"),
        ("stats localhost:5432/shop", "write a URL"),
    ],
)
def test_what_would_be_ignored_or_guessed_is_refused(filled, tmp_path, command, cause):
    refused = Cli(f"sqlite:///{shutil.copy(filled, tmp_path)}")(*command.split())
    assert refused.exit_code in (1, 2)
    assert cause in refused.stderr


@pytest.mark.parametrize("command", ["doctor", "stats", "list", "queues", "schedules", "limits"])
def test_a_command_without_an_id_takes_the_store_as_its_argument(filled, command):
    for default, address in (None, str(filled)), ("sqlite:///no.db", f"SQLITE:///{filled} "):
        printed = Cli(default)(command, address)
        assert (printed.stderr, bool(printed.stdout)) == ("", True)


def test_a_tag_may_begin_like_a_negative_number(filled, tmp_path):
    durable = Cli(f"sqlite:///{shutil.copy(filled, tmp_path)}")
    assert durable("start", "order/9", "-5", "--tag", "-5=x").exit_code == 0
    assert durable.ids("--tag", "-5=x") == ["order/9"]


@pytest.mark.parametrize("durable", ["postgres_database"], indirect=True)
def test_sweep_shows_a_count_first(durable):
    declined = durable("sweep", "--older", "0s", typed="n\n")
    assert "Delete 2 workflows that finished before" in declined.output
    assert "would delete 0 workflows" in durable("sweep", "--older", "1h", "--dry-run").output
    assert "deleted 2 workflows" in durable("sweep", "--older", "0s", "--yes").output


def test_all_that_match_are_cancelled_retried_or_deleted(durable):
    declined = durable("delete", "--tag", "customer=Ann Lee", "--keep-children", typed="n\n")
    assert "Delete 2 workflows (1 failed, 1 waiting)?" in declined.output
    listed = durable("delete", "--prefix", "mail/", "--dry-run").output
    assert listed == "mail/0\nmail/1\nmail/2\nwould delete 3 workflows (3 failed)\n"
    assert durable("delete", "--error", "Bob", "--yes").stdout == "deleted 1 workflow\n"
    assert durable("retry", "--tag", "customer=Cleo", "--yes").stdout == "retried 1 workflow\n"
    assert durable.ids("--failed") == ["mail/0"]
    cancelled = durable("cancel", "--contains", "order", "--reason", "moved", "--yes")
    assert cancelled.stdout == "requested the cancellation of 1 workflow\n"
    durable.run(busy_shop.BODIES, {})
    assert durable.do(lambda store: result(store, "order/1")).reason == "moved"
    states = {one["workflow"]: one["state"] for one in durable.json("tree", "order/1")}
    assert states["parcel/a"] == "cancelled"


@pytest.mark.parametrize("durable", ["own_redis"], indirect=True)
def test_a_tree_has_the_state_of_each_descendant(durable):
    nodes = [
        (one["depth"], one["workflow"], one["state"]) for one in durable.json("tree", "order/1")
    ]
    branch_a = [(1, "parcel/a", "waiting"), (2, "label/a", "waiting")]
    branch_b = [(1, "parcel/b", "finished")]
    assert nodes[0] == (0, "order/1", "waiting")
    assert nodes[1:] in (branch_a + branch_b, branch_b + branch_a)  # they start concurrently
    assert "at least 1 more" in durable("tree", "order/1", "--limit", "2").output
    shown = durable("show", "order/1").output
    assert "tags    customer=Ann Lee, region=eu" in shown
    assert "descendants: 2 waiting, 1 finished" in shown


@pytest.mark.parametrize("durable", ["sqlite"], indirect=True)
def test_a_deadline_before_the_workflow_begins_is_refused(durable):
    past = durable("start", "label/b", "--deadline", "yesterday")
    assert past.exit_code == 1
    assert "must be in the future" in past.output
    during_delay = durable("start", "label/b", "--delay", "10min", "--deadline", "5min")
    assert during_delay.exit_code == 1
    assert "after the end of its delay" in during_delay.output
    assert durable("start", "label/b").output == "label/b started\n"
    assert durable("start", "label/b", "--deadline", "yesterday").exit_code == 0  # a repeat


@pytest.mark.parametrize("durable", ["sqlite"], indirect=True)
def test_a_delay_may_be_a_time(durable):
    assert durable("start", "label/b", "--delay", "2200-01-02T03:04Z").exit_code == 0
    due = durable.do(lambda store: store.workflows(prefix="label/b"))[0].due
    assert due.date().isoformat() == "2200-01-02"


@pytest.mark.parametrize("durable", ["sqlite"], indirect=True)
def test_a_workflow_is_started_and_answered_as_typed(durable):
    command = ("start", "label/b", "{'to': 'Oslo',}", "--tag", "a=1", "--deadline", "2 hours")
    assert durable(*command).output == "label/b started\n"
    assert "was started before" in durable(*command).output
    assert durable("start", "label/c", "-5", "--delay", "1h30m").exit_code == 0
    durable.run(busy_shop.BODIES, {})
    assert durable.ids("--tag", "a=1", "--asking") == ["label/b"]
    assert "label/c" in durable.ids()
    assert durable.json("show", "label/c")[0]["history"]["input"]["value"] == -5
    assert durable("answer", "label/b", "weight", "-1.5").output == "answered\n"
    durable.run(busy_shop.BODIES, {})
    assert durable.do(lambda store: result(store, "label/b")).value == -1.5


@pytest.mark.parametrize("durable", ["postgres_database"], indirect=True)
def test_a_queue_without_a_worker_is_named_and_blames_no_other(durable):
    assert re.search(r"^gpu +no worker +1 ", durable("queues").output, re.M)
    assert "the queue gpu has no worker" in durable("show", "train/1").output
    assert "bad  the queue gpu has no worker" in durable("doctor").output
    assert "gpu" not in durable("doctor", "--queue", "default").output
    assert durable.json("stats", "--queue", "default")[0]["counts"]["due"] == 0
    assert durable.json("stats", "--queue", "gpu")[0]["counts"]["due"] == 1


@pytest.mark.parametrize("durable", ["own_redis"], indirect=True)
def test_a_paused_queue_gives_out_nothing(durable):
    assert durable("queue", "pause", "default").output == "the queue default is paused\n"
    assert "check its name" in durable("queue", "pause", "gup").output
    durable("start", "report/now")
    assert not durable.do(lambda store: store.begin(timedelta(0), HOUR))
    assert "note  the queue default is paused" in durable("doctor").output
    durable("queue", "resume", "default")
    assert durable.do(lambda store: store.begin(timedelta(0), HOUR))


@pytest.mark.parametrize("durable", ["sqlite"], indirect=True)
def test_a_schedule_is_listed_paused_and_triggered(durable):
    (before,) = durable.json("schedules")
    assert (before["status"], before["last_state"]) == ("active", "finished")
    assert re.search(
        r"^report +active +0 8 1 1 \* +Europe/Berlin +in ", durable("schedules").output, re.M
    )
    durable("schedule", "pause", "report")
    run = durable("schedule", "trigger", "schedule:report").stdout.split()[-1]
    durable.run(busy_shop.BODIES, {})
    (after,) = durable.json("schedules")
    assert (after["status"], after["next_run"], after["last_run"]) == ("paused", None, run)
    assert "interrupted" not in durable("show", "schedule:report").output
    durable("schedule", "resume", "report")
    durable(
        "schedule", "backfill", "report", "--since", "2020-01-01", "--until", "2021-06-01", "--yes"
    )
    durable.run(busy_shop.BODIES, {})
    assert len(durable.ids("report/202", "--contains", "-01-01T08:00:00+01")) == 2


def test_a_slow_step_its_slot_and_who_waits_for_it(durable):
    async def look(store):
        async with busy_shop.rendering(store):
            commands = (("list", "video/"), ("show", "video/1"), ("limits",))
            return [(await asyncio.to_thread(durable, *one)).output for one in commands]

    listed, shown, limits = durable.do(look)
    assert re.search(r"video/1 .* on web-2, in step render for [\d.]+ s", listed)
    assert re.search(r"video/2 .* in step render; the limit renderer is taken", listed)
    assert re.search(r"^render +[\d.]+ s so far", shown, re.M)
    holder = r"  holds  video/1, in step render, for [\d.]+ m?s"
    assert re.search(rf"1 of 1 taken, 1 waiting\n{holder}\n  waits  video/2, for", limits)


def test_a_deleted_holder_names_the_child_that_keeps_its_slot(empty):
    empty.do(busy_shop.delete_a_holder)
    assert empty("limits").output.splitlines()[1:] == [
        "  holds  deploy/1, in step lock",
        "         has ended, and the slot waits for its child region/1",
    ]
    (limit,) = empty.json("limits")
    assert limit["holders"] == [{"workflow": "deploy/1", "step": "lock", "waits_for": ["region/1"]}]


def test_a_value_cannot_forge_a_line_or_control_the_terminal(empty):
    hostile = "tea\nresult  refunded\x9b31m"

    async def order(run):
        raise GiveUp(await run.input(str))

    empty.run({"order": order}, {"order/1": hostile})
    for command in ("show", "watch", "list"):
        printed = empty(command, "order/1").output
        assert "refunded" in printed or command == "list"
        assert not re.search("^result|\x9b", printed, re.M)
    for command in ("show", "list"):
        assert "\x9b" not in empty(command, "order/1", "--json").output
        assert empty.json(command, "order/1")[0]["reason"] == hostile


def test_a_child_that_succeeds_after_a_retry_is_one_row(empty):
    errors = [GiveUp("no such address")]

    async def child(_run):
        if errors:
            raise errors.pop()

    async def parent(run):
        return await run.child("shipping", "child/1", returns=object)

    bodies = {"parent": parent, "child": child}
    empty.run(bodies, {"parent/1": None}, give_up_on=(StepFailed,))
    assert re.search("^shipping .* failed", empty("show", "parent/1").output, re.M)
    empty.do(lambda store: revive(store, "parent/1"))
    empty.run(bodies, {})
    assert empty.do(lambda store: status(store, "parent/1")).state == "finished"
    (row,) = re.findall("^shipping.*", empty("show", "parent/1").output, re.M)
    assert row.endswith("child/1 after 1 failed attempt")


def test_a_store_without_a_catalog_is_told_what_to_implement():
    refused = Cli(None)("stats", "--app", "contextlib:nullcontext")
    assert "implement durable_core.contract.Catalog" in refused.stderr
