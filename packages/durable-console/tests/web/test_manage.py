"""The management pages, token links and the audit log."""

import asyncio
import logging
import re
from datetime import timedelta
from urllib.parse import urlencode

import busy_shop
import pytest

from asking import ask, confirm, console
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_console._service.actions.bulk import BulkJob
from durable_console._service.reading.search import WorkflowFilter
from durable_console.doctor import Finding, examined
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, cancel, delete, revive, start, status

HOSTILE = "<script>alert(1)</script>\u202e"


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
async def store(clock):
    store = MemoryDurable(clock=clock)
    await busy_shop.fill(store)
    return store


@pytest.fixture
def site(store):
    return console(store, may_write=True)


async def text_of(site, path):
    page = await ask(site, path)
    assert page.status == 200, page.text
    return " ".join(re.sub("<[^>]*>", "", page.text).split())


async def ids_on(site, path):
    return re.findall(r'href="workflow\?id=([^"]*)"', (await ask(site, path)).text)


class OldStore:
    """A store without the optional protocols."""

    def __init__(self, store):
        for name in (
            "checkpointer",
            "scheduler",
            "counts",
            "workflows",
            "workers",
            "due",
            "describe",
        ):
            setattr(self, name, getattr(store, name))


async def test_search_by_tag_and_by_part_of_an_id(site):
    assert await ids_on(site, "/list?tag=customer%3DAnn+Lee") == ["mail/0", "order/1"]
    assert await ids_on(site, "/list?tag=customer%3D'Ann+Lee'+region%3Deu") == ["order/1"]
    assert await ids_on(site, "/list?contains=+l/a&state=waiting") == ["label/a", "parcel/a"]
    link = re.search(r'href="(list\?tag=[^"]*)"', (await ask(site, "/workflow?id=order/1")).text)
    assert await ids_on(site, f"/{link[1]}") == ["mail/0", "order/1"]


async def test_the_next_page_keeps_the_filter(store, site):
    for number in range(51):
        await start(store, f"job/{number:02}", tags={"batch": "7"})
    more = re.search(r'href="([^"]*)">Next page', (await ask(site, "/list?tag=batch%3D7")).text)
    assert await ids_on(site, "/" + more[1].replace("&amp;", "&")) == ["job/50"]


async def test_a_store_without_a_protocol_says_which(store):
    old = OldStore(store)
    for path, protocol in (
        ("/list?tag=a%3D1", "Tags"),
        ("/queues", "Queues"),
        ("/limits", "WaitList"),
    ):
        assert f"durable_core.contract.{protocol}" in (await ask(console(old), path)).text
    assert await ids_on(console(old), "/list?contains=el/a") == ["label/a", "parcel/a"]


async def test_a_bulk_action_changes_no_more_than_was_confirmed(store, site):
    assert "Delete 3 workflows (3 failed)?" in await text_of(
        site, "/bulk?action=delete&state=failed"
    )
    form = {"action": "delete", "state": "failed"}
    assert (await ask(site, "/bulk", form | {"count": "2"})).status == 400
    assert (await store.counts())["failed"] == 3
    assert (await confirm(site, "/bulk", form | {"count": "3"})).headers["location"] == "jobs"
    while "Done: deleted 3 workflows" not in await text_of(site, "/jobs"):  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert (await store.counts())["failed"] == 0


async def form_of_preview(site, form):
    preview = await ask(site, f"/bulk?{urlencode(form)}")
    return dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', preview.text))


async def test_a_bulk_action_refuses_a_workflow_that_took_the_place_of_another(store, site):
    form = await form_of_preview(site, {"action": "delete", "prefix": "mail/"})
    await delete(store, "mail/1")
    await start(store, "mail/new", 1)
    refused = await ask(site, "/bulk", form)
    assert (refused.status, "not those that you confirmed" in refused.text) == (400, True)

    await delete(store, "mail/new")  # fewer than were shown are accepted
    assert (await ask(site, "/bulk", form)).headers["location"] == "jobs"
    while "Done: deleted 2 workflows" not in await text_of(site, "/jobs"):  # noqa: ASYNC110
        await asyncio.sleep(0)


async def test_another_process_accepts_the_confirmation_of_a_bulk_action(store, site):
    form = await form_of_preview(console(store, may_write=True), {"action": "retry"})
    assert (await ask(site, "/bulk", form)).headers["location"] == "jobs"
    while "Done: retried 3 workflows" not in await text_of(site, "/jobs"):  # noqa: ASYNC110
        await asyncio.sleep(0)


async def test_what_has_ceased_to_match_is_not_deleted(store):
    job = await BulkJob.plan(store, "delete", WorkflowFilter(state="failed"))
    await revive(store, "mail/1")
    await job.run(store, batch_size=2)
    assert job.summary == "deleted 2 workflows; skipped 1 that had changed meanwhile"
    assert await status(store, "mail/1")


async def test_a_slow_step_and_its_limit(store, site, clock):
    async with busy_shop.rendering(store, clock.advance):
        assert re.search(r"in step render for \d+ s, on web-2", await text_of(site, "/list"))
        assert "waits for a concurrency or rate limit" in await text_of(
            site, "/workflow?id=video/2"
        )
        assert re.search(
            r"1 of 1 slot taken video/1step render, for \d+ s 1 waiting video/2",
            await text_of(site, "/limits"),
        )


async def test_a_deleted_holder_names_the_child_that_keeps_its_slot(store, site):
    await busy_shop.delete_a_holder(store)
    assert re.search("the slot waits for its child ?region/1", await text_of(site, "/limits"))


async def test_a_rate_limit_names_its_holders_and_no_step(store, site):
    async def call() -> None:
        pass

    async def ping(run):
        await run.step("ping", call, limit=Limit("api", per_minute=1))

    await start(store, "ping/1")
    await Worker(store).settle({"ping": ping})
    assert "1 of 1 slot taken ping/1 0 waiting" in await text_of(site, "/limits")


async def test_a_crash_in_the_first_step_is_shown(store, site, clock):
    await start(store, "report/1")
    assert await store.begin(timedelta(0), timedelta(hours=1), worker="killed")
    clock.advance(timedelta(minutes=5))
    assert "its worker crashed" in await text_of(site, "/workflow?id=report/1")
    assert await store.begin(timedelta(0), timedelta(hours=1), worker="killed too")
    clock.advance(timedelta(minutes=5))
    await Worker(store).settle(busy_shop.BODIES)
    page = await text_of(site, "/workflow?id=report/1")
    assert "finished now; earlier, its worker crashed or stalled 2 times in a row" in page


async def test_names_are_text_on_the_management_pages(store, site):
    form = {"workflow": f"a/{HOSTILE}", "queue": HOSTILE, "tag": f"{HOSTILE}={HOSTILE}"}
    page = (await ask(site, "/start", form)).headers["location"]
    for path in (
        page,
        page.replace("workflow", "tree"),
        "queues",
        "overview",
        "bulk?action=cancel",
    ):
        html = (await ask(site, f"/{path}")).text
        assert "&lt;script&gt;" in html
        assert "<script>alert" not in html


async def test_a_token_link_keeps_its_target_and_works_from_another_site(store):
    site = console(store, token="secret", may_write=True)
    opened = await ask(site, "/workflow?id=order%2F1&token=secret", sec_fetch_site="cross-site")
    assert opened.headers["location"] == "./workflow?id=order%2F1"
    assert "SameSite=lax" in opened.headers["set-cookie"]
    headers = {"cookie": "durable-console-8090=secret", "sec_fetch_site": "cross-site"}
    assert (await ask(site, "/pause-queue", {"queue": "gpu"}, **headers)).status == 403


async def test_each_write_is_logged_with_who_made_it_and_without_values(site, caplog):
    async def mounted(scope, receive, send):
        await site(scope | {"user": "ann\nroot", "client": ("192.0.2.7", 1)}, receive, send)

    answer = {"workflow": "label/a", "key": "weight"}
    await ask(mounted, "/answer", answer | {"value": "heavy"})
    await ask(mounted, "/answer", answer | {"value": "1.25"})
    await ask(site, "/pause-queue", {"queue": "gpu"})
    lines = [one for one in caplog.record_tuples if one[0] == "durable_console.audit"]
    target = "ann\\nroot (192.0.2.7): answer workflow='label/a' key='weight'"
    assert [line[1:] for line in lines] == [
        (logging.INFO, f"{target}: failed with Mistyped"),
        (logging.INFO, f"{target}: accepted"),
        (logging.INFO, "an unknown address: pause-queue queue='gpu': accepted"),
    ]


async def test_the_doctor_reports_what_a_store_diagnoses_and_what_it_cannot():
    class Diagnosed(MemoryDurable):
        async def diagnose(self):
            return [("bad", "it is read-only"), ("warning", "a pooler"), ("unknown", "eviction")]

    findings = await examined(Diagnosed())
    expected = {Finding("bad", "it is read-only"), Finding("note", "a pooler")}
    assert expected | {Finding("unknown", "eviction")} <= set(findings)
    unknown = [
        one.said for one in await examined(OldStore(Diagnosed())) if one.verdict == "unknown"
    ]
    assert [one.partition(":")[0] for one in unknown][:1] == ["the server's settings"]
    assert any("cannot list queues" in one for one in unknown)


async def test_a_paused_queue_is_not_late(store, clock):
    await store.pause_queue("gpu")
    clock.advance(timedelta(minutes=3))
    assert not [one for one in await examined(store) if one.verdict == "bad" and "due" in one.said]


async def test_the_list_takes_cancelled_for_a_state(store, site):
    await cancel(store, "mail/0")
    await Worker(store).settle(busy_shop.BODIES)
    assert await ids_on(site, "/list?state=canceled") == ["mail/0"]


@pytest.mark.parametrize(
    "name", ["mail/0", "%00", "%FF", "x" * 5_000], ids=["an id", "NUL", "not UTF-8", "long"]
)
async def test_no_name_breaks_a_page(store, site, name):
    for page in (
        *("overview?", "list?", "failed?", "limits?", "schedules?", "queues?", "start?"),
        *("workflow?id=mail/0&", "tree?id=mail/0&", "bulk?action=delete&state=failed&"),
    ):
        assert (await ask(site, f"/{page}name={name}")).status in (200, 400), page


async def test_an_id_as_a_name_is_listed_and_selects_nothing_to_change(store, site):
    assert "workflow?id=mail/0" in (await ask(site, "/list?name=mail/0")).text
    refused = await ask(site, "/bulk", form={"action": "cancel", "count": "9", "name": "mail/0"})
    assert (refused.status, "is not a name" in refused.text) == (400, True)


async def test_an_action_ignores_a_stray_name(store, site):
    form = {"workflow": "mail/0", "name": "x"}
    assert (await confirm(site, "/delete?name=y", form=form)).status == 303
    assert await status(store, "mail/0") is None


async def test_a_selector_that_would_be_ignored_is_refused(store, site):
    for path in (
        "/limits?queue=gpu",
        "/list?tag=customer%3DBob&tag=region%3Deu",
        "/bulk?action=delete&state=failed&workflow=mail/0",
        "/failed?state=due",
    ):
        assert (await ask(site, path)).status == 400
    for path, form in (
        ("/delete", {"workflow": "mail/0", "state": "finished"}),
        ("/delete?queue=gpu", {"workflow": "mail/0"}),
    ):
        assert "does not apply" in (await ask(site, path, form=form)).text
    assert await status(store, "mail/0") is not None
