"""The counts by name and queue say what is backed up or failing, and lead to its list."""

import re
from datetime import timedelta

import pytest
from office_views import (
    ids_on,
    numbers_and_lists,
    page_of,
    reasons_of,
    run_command,
    site_of,
    text_of,
)
from troubles import HOUR, MINUTE, Office

import durable_core
import durable_flow.runtime
from asking import ask
from durable_conformance.memory import MemoryDurable
from durable_console._service.summaries import schedules
from durable_flow.runtime import cancel, start, start_many, status
from durable_flow.schedule import schedule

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


DUE_MAIL = "queue=mail&state=due"
BACKED_UP = {
    "name=convert&queue=default&state=due": ["convert/7"],
    "name=send&queue=default&state=failed": ["send/4"],
    "name=send&queue=mail&state=due": ["send/5", "send/6"],
    "name=send&queue=mail&state=failed": ["send/1", "send/2", "send/3"],
    "name=send_sms&queue=mail&state=due": ["send_sms/1"],
    "name=sync&queue=default&state=retrying": ["sync/1"],
}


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


async def test_names_of_users_stay_text(office, cli):
    text = '<img src=x>"`\u202e\x1b[31m'
    store = MemoryDurable(lease=HOUR, queue=text, memory=office.store.memory)
    await schedule(store, text, "* * * * *")
    await durable_flow.runtime.Worker(store, name="", budget=HOUR).settle(office.functions)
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
