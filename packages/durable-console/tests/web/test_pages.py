"""The pages, asked without a network."""

import asyncio
import re
from datetime import timedelta
from enum import Enum
from typing import cast
from urllib.parse import quote

import pytest
from desk import Desk, text_of
from starlette.types import ASGIApp

from asking import ask, confirm, console
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_console._service.reading import queries
from durable_core import Finished, Retry
from durable_core.contract import State
from durable_core.parsing import Parser
from durable_flow.runtime import Run, Worker, cancel, status, tell
from little_shop import BODIES, HIDDEN, HOSTILE, done, fill, sync

VIEWS = [
    "/overview",
    "/list",
    "/list?state=failed",
    "/list?prefix=refund/",
    "/failed",
    f"/workflow?id={quote(HOSTILE)}",
    f"/workflow?id={quote(f'note/{HIDDEN}')}",
    "/workflow?id=invoice/10",
]


@pytest.fixture
async def store() -> MemoryDurable:
    clock = ManualClock()  # so that "now" stays now, however slow the machine is
    durable = MemoryDurable(clock=clock)
    await fill(durable)
    clock.advance(timedelta(seconds=0.1))
    return durable


@pytest.fixture
def site(store: MemoryDurable) -> ASGIApp:
    return console(store, may_write=True)


@pytest.mark.parametrize("view", [*VIEWS, f"/workflow?id={quote(HIDDEN)}"])
async def test_text_from_the_store_is_text_on_every_page(site: ASGIApp, view: str) -> None:
    answer = await ask(site, view)
    assert "<script>alert" not in answer.text
    assert "<img" not in answer.text
    assert "<b>kept" not in answer.text
    assert not re.search("[\u200b\u202e]", re.sub(r'(value|name)="[^"]*"', "", answer.text)), (
        "a character that cannot be seen"
    )


@pytest.mark.parametrize("view", VIEWS)
async def test_a_strict_policy_holds_because_nothing_is_inline(site: ASGIApp, view: str) -> None:
    answer = await ask(site, view)
    assert answer.status == 200
    assert answer.headers["content-security-policy"].startswith("default-src 'none'")
    assert not re.search(r"<style|<script(?! src=)|\sstyle=|\son\w+=\"", answer.text)


@pytest.mark.parametrize(
    ("path", "host", "status"),
    [
        ("/overview", "localhost", 200),
        ("/console.js", "localhost", 200),
        ("/workflow?id=no", "localhost", 404),
        ("/", "evil.example", 421),
    ],
)
async def test_every_answer_tells_the_browser_to_allow_little(
    site: ASGIApp, path: str, host: str, status: int
) -> None:
    """No other site may frame it, nothing is kept, a file is nothing but what it says, and forms
    and scripts stay here.
    """
    answer = await ask(site, path, host=host)
    assert answer.status == status
    assert {
        part.split(" ")[0]: part.split(" ", 1)[1]
        for part in answer.headers["content-security-policy"].split("; ")
    } == {
        "default-src": "'none'",
        "style-src": "'self'",
        "script-src": "'self'",
        "connect-src": "'self'",
        "img-src": "data:",
        "form-action": "'self'",
        "base-uri": "'none'",
        "frame-ancestors": "'none'",
    }
    named = [
        answer.headers[name]
        for name in ("x-content-type-options", "referrer-policy", "cache-control")
    ]
    assert named == ["nosniff", "same-origin", "no-store"]


async def test_the_first_line_says_whether_anybody_has_to_get_up(
    site: ASGIApp, store: MemoryDurable
) -> None:
    assert "3 workflows need attention" in (await ask(site, "/overview")).text
    for workflow in ("invoice/3", "invoice/6", "invoice/9"):
        await store.delete(workflow)
    page = (await ask(site, "/overview")).text
    assert re.search(r"<h1>2 workflows wait for a signal</h1>", page), (
        "no fault, so there is no sign of alarm"
    )
    assert "1 is retrying</a>" in page
    for workflow in ("contract/lena", "refund/8841"):
        assert workflow in page.partition("The last hour")[0]
        await store.delete(workflow)
    assert "<h1>Nothing needs attention</h1>" in (await ask(site, "/overview")).text


async def test_an_answer_that_is_waited_for_is_seen_behind_hundreds_that_sleep(
    store: MemoryDurable,
) -> None:
    for number in range(250):
        await store.arrive(f"nap/{number}", "input", None)

    async def nap(run: Run) -> None:
        await run.sleep("day", timedelta(days=1))

    await Worker(store).settle({"nap": nap})
    asking = await queries.asking(store, await store.counts())
    assert [one.workflow for one in asking.workflows] == ["contract/lena", "refund/8841"]
    assert str(asking) == "at least 2 workflows wait for a signal"


async def test_nobody_is_told_that_none_waits_where_not_all_were_looked_at(
    store: MemoryDurable, site: ASGIApp
) -> None:
    for workflow in ("contract/lena", "refund/8841"):
        await store.delete(workflow)
    for number in range(100, 250):
        await store.arrive(f"nap/{number}", "input", number)

    async def nap(run: Run) -> None:
        if await run.input(int) == 249:
            await run.awaiting("wake", bool, timeout=timedelta(days=1), default=True)
        await run.sleep("day", timedelta(days=1))

    await Worker(store).settle({"nap": nap})
    page = re.sub("<[^>]*>", "", (await ask(site, "/overview")).text)
    assert "Nothing needs attention" not in page
    assert "some workflows may wait for a signal" in page
    every = await queries.asking(store, await store.counts(), "nap/", all_of_them=True)
    assert (str(every), every.workflows[0].workflow) == (
        "1 workflow waits for a signal",
        "nap/249",
    )


async def test_one_branch_may_ask_while_another_works_and_is_tried_again(
    store: MemoryDurable, site: ASGIApp, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What was answered meanwhile is no longer asked, though the store still says what the pass
    waited for.
    """
    goes_on = asyncio.Event()

    async def work() -> None:
        await goes_on.wait()
        raise ConnectionError("away")

    async def both(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.awaiting("approved", bool))
            group.create_task(run.awaiting("signed", bool))
            group.create_task(run.step("work", work))

    async def until(state: State, *asked: str) -> None:
        async with asyncio.timeout(60):
            while (  # noqa: ASYNC110
                (one := await status(store, "both/1")) is None
                or one.state != state
                or not one.waiting
            ):  # nothing tells
                await asyncio.sleep(0.01)
        page = (await ask(site, "/workflow?id=both/1")).text
        assert re.findall(r'name="key" value="(\w+)"', page) == list(asked)
        found = [
            one.workflow for one in (await queries.asking(store, await store.counts())).workflows
        ]
        assert ("both/1" in found) is bool(asked)

    await store.arrive("both/1", "input", None)
    async with Worker(store, retry=Retry(first=timedelta(minutes=5))).running({"both": both}):
        await until("running", "approved", "signed")
        await store.arrive("both/1", "approved", True, asked=True)
        await until("running", "signed")

        # A heartbeat just after the group has cancelled its tasks would publish that none waits.
        renew = store.renew
        monkeypatch.setattr(store, "renew", lambda turn, waiting=None: renew(turn))
        goes_on.set()
        await until("retrying", "signed")


async def test_what_was_cancelled_is_not_called_finished(
    store: MemoryDurable, site: ASGIApp
) -> None:
    await cancel(store, "contract/lena", "Lena moved")
    assert "cancellation requested" in (await ask(site, "/workflow?id=contract/lena")).text
    await Worker(store).settle(BODIES)
    page = re.sub("<[^>]*>", "", (await ask(site, "/workflow?id=contract/lena")).text)
    assert re.search(r"cancelled \w+: Lena moved", page)
    assert "finished" not in page
    listed = re.sub("<[^>]*>", " ", (await ask(site, "/list?prefix=contract/")).text)
    assert re.search(r"cancelled +contract/lena +Lena moved", listed)


async def test_a_page_on_which_nothing_changed_is_not_sent_again(
    site: ASGIApp, store: MemoryDurable
) -> None:
    first = await ask(site, "/list")
    assert (await ask(site, "/list", if_none_match=first.headers["etag"])).status == 304
    await store.delete("invoice/1")
    assert (await ask(site, "/list", if_none_match=first.headers["etag"])).status == 200


async def test_a_workflow_that_no_worker_has_taken_yet_is_listed_first(site: ASGIApp) -> None:
    found = re.findall(r'workflow\?id=([^"]+)"', (await ask(site, "/list")).text)
    assert found[0] == "invoice/10"
    assert len(found) == len(set(found)) == 19


async def test_hundreds_of_steps_are_a_small_page(site: ASGIApp, store: MemoryDurable) -> None:
    await store.arrive("crawl/shop", "input", 400)
    await Worker(store).settle(BODIES)
    answer = await ask(site, "/workflow?id=crawl/shop")
    assert "page #" in answer.text
    assert len(answer.text) < 40_000


async def test_an_answer_is_taken_once_and_only_where_it_is_asked_for(
    site: ASGIApp, store: MemoryDurable
) -> None:
    form = {"workflow": "refund/8841", "key": "approved", "value": "true"}
    assert 'value="true"' in (await ask(site, "/workflow?id=refund/8841")).text, (
        "others were answered this"
    )
    assert (await ask(site, "/answer", form)).headers["location"] == "workflow?id=refund%2F8841"
    await Worker(store).settle(BODIES)
    assert await store.result("refund/8841") == Finished(True)
    again = await ask(site, "/answer", form | {"value": "false"})
    assert (again.status, "was answered before, with true" in again.text) == (400, True)
    assert (await ask(site, "/answer", form | {"workflow": "refund/none"})).status == 400
    unread = {"workflow": "contract/lena", "key": "signed", "value": "yes"}
    assert "is not JSON" in (await ask(site, "/answer", unread)).text


async def test_an_answer_form_asks_for_the_type_that_the_workflow_waits_for(
    store: MemoryDurable, site: ASGIApp
) -> None:
    """Yes or no are two buttons, also before anybody answered; and text needs no quotation
    marks.
    """

    async def review(run: Run) -> str:
        is_good = await run.awaiting("good", bool)
        return f"{is_good}: {await run.awaiting('why', str)}"

    await store.arrive("review/1", "input", None)
    await Worker(store).settle({"review": review})
    asked = (await ask(site, "/workflow?id=review/1")).text
    assert re.findall(r'<button class="first" name="value" value="(\w+)"', asked) == [
        "true",
        "false",
    ]
    assert "as JSON" not in asked
    assert "Earlier answers" not in asked
    await ask(site, "/answer", {"workflow": "review/1", "key": "good", "value": "true"})
    await Worker(store).settle({"review": review})
    await ask(site, "/answer", {"workflow": "review/1", "key": "why", "value": "12 of 12"})
    await Worker(store).settle({"review": review})
    assert await store.result("review/1") == Finished("True: 12 of 12")


async def test_what_nobody_answered_in_time_is_no_answer_of_others() -> None:
    """Somebody reads it just before the decision."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)

    async def hire(run: Run) -> bool:
        return await run.awaiting("agreed", bool, timeout=timedelta(days=1), default=False)

    await store.arrive("hire/1", "input", None)
    await Worker(store).settle({"hire": hire})
    clock.advance(timedelta(days=1))
    await Worker(store).settle({"hire": hire})
    assert await store.result("hire/1") == Finished(False)
    await store.arrive("hire/3", "input", None)
    await Worker(store).settle({"hire": hire})
    clock.advance(timedelta(days=1))
    assert (
        "The wait has timed out"
        in (await ask(console(store, may_write=True), "/workflow?id=hire/3")).text
    )
    await store.arrive("hire/2", "input", None)
    await Worker(store).settle({"hire": lambda run: run.awaiting("agreed", bool)})
    assert (
        "Earlier answers"
        not in (await ask(console(store, may_write=True), "/workflow?id=hire/2")).text
    )


class Size(Enum):
    SMALL = "small"
    LARGE = "not so small"


async def test_a_choice_is_made_with_buttons(store: MemoryDurable, site: ASGIApp) -> None:
    """All that there is to choose, and nothing else can be typed."""

    async def plan(run: Run) -> Size:
        return await run.awaiting("size", Size)

    await store.arrive("plan/1", "input", None)
    await Worker(store).settle({"plan": plan})
    asked = (await ask(site, "/workflow?id=plan/1")).text
    choices = re.findall(r'<button class="first" name="value" value="([^"]+)"', asked)
    assert choices == ["&#34;small&#34;", "&#34;not so small&#34;"]
    assert "as JSON" not in asked
    refused = await ask(site, "/answer", {"workflow": "plan/1", "key": "size", "value": "large"})
    assert (
        "has to be &#34;small&#34; or &#34;not so small&#34;, and was answered with" in refused.text
    )
    await ask(site, "/answer", {"workflow": "plan/1", "key": "size", "value": '"not so small"'})
    await Worker(store).settle({"plan": plan})
    assert await store.result("plan/1") == Finished("not so small")


@pytest.mark.parametrize(
    ("form", "given"),
    [
        ({"value": "true"}, True),
        ({"value": "false", "why": " "}, False),
        ({"value": "false", "why": "Yes"}, False),
        ({"value": "false", "why": "true"}, False),
        ({"value": "false", "why": "12"}, "12"),
    ],
)
async def test_who_approves_a_tool_of_an_agent_sees_what_it_is_called_with(
    store: MemoryDurable, site: ASGIApp, form: dict[str, str], given: object
) -> None:
    """There is a yes, and a no that may have a reason.

    `examples/tests/test_agent.py` does it with a real agent.
    """

    long = "x" * 9_000 + "and the end of a long text"

    async def agent(run: Run) -> object:
        await run.step(
            "pay/asked",
            done,
            {
                "kind": "approval",
                "tool": "<b>refund",
                "arguments": {"order": 17, "amount": "120.00", "why": long},
            },
        )
        return await run.awaiting("pay", cast("Parser[object]", bool | str))

    await store.arrive("agent/1", "input", None)
    await Worker(store).settle({"agent": agent})
    asked = (await ask(site, "/workflow?id=agent/1")).text
    assert 'May the agent call <span class="id">&lt;b&gt;refund</span>?' in asked
    assert re.findall(r'<dt>(\w+)</dt><dd class="id">([^<]+)', asked) == [
        ("order", "17"),
        ("amount", "120.00"),
        ("why", long),
    ]
    assert re.findall(r'name="value" value="\w+">(\w+)<', asked) == ["Yes", "No"]
    assert "as JSON" not in asked
    assert (await ask(site, "/answer", {"workflow": "agent/1", "key": "pay"} | form)).status == 303
    await Worker(store).settle({"agent": agent})
    assert await store.result("agent/1") == Finished(given)


@pytest.mark.parametrize(
    "asked",
    [
        {"interrupt": ["order 42: pay it back?"]},
        {"interrupt": ["msgpack", "gaVvcmRlcg=="], "text": "order 42: pay it back?"},
    ],
)
async def test_a_question_of_a_graph_is_shown_with_its_answer(
    store: MemoryDurable, site: ASGIApp, asked: object
) -> None:
    """LangGraph's `interrupt`, as durable-ai records it, also where JSON has no such value."""

    async def graph(run: Run) -> object:
        await run.step("refund/2/pay", done, asked)
        return await run.awaiting("refund/2/pay/answer", object)

    await store.arrive("graph/1", "input", None)
    await Worker(store).settle({"graph": graph})
    assert (
        '<pre class="value">order 42: pay it back?</pre>'
        in (await ask(site, "/workflow?id=graph/1")).text
    )


async def test_all_that_failed_for_one_reason_run_again(
    site: ASGIApp, store: MemoryDurable
) -> None:
    reason = "mailbox customer-…@post.example does not exist"
    assert reason in (await ask(site, "/failed")).text
    assert (await ask(site, "/revive-group", {"body": "invoice", "reason": reason})).status == 303
    async with asyncio.timeout(30):
        while (await store.counts())["failed"]:  # noqa: ASYNC110 the page goes on by itself, and tells only the store
            await asyncio.sleep(0)
    assert "None failed" in (await ask(site, "/failed")).text


async def test_what_broke_since_a_time_is_one_link_and_only_that_runs_again() -> None:
    """Also what is still tried again is there.

    What failed before, and for other reasons, is left alone.
    """
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    site = console(store, may_write=True)
    await fill(store)
    clock.advance(timedelta(seconds=2))
    for workflow, number in (("invoice/30", 30), ("invoice/33", 33)):
        await store.arrive(workflow, "input", number)
    await store.arrive("stock/1", "input", None)
    await Worker(store, retry=Retry(attempts=1), log_messages=False).settle(
        BODIES | {"stock": sync}
    )
    answer = (await ask(site, "/failed?since=0.4s")).text
    assert re.findall(r"<b>(\d+)</b>\n<div>\n<h2>([^<]+)", answer) == [
        ("2", "mailbox customer-…@post.example does not exist"),
        ("1", "ConnectionError: smtp.shop.example:587 refused the connection"),
        ("1", "ConnectionError: smtp.shop.example:587 refused the connection"),
    ]
    assert answer.count(">new</b>") == 1, "the one of sync had failed before, and only failed again"
    assert (
        "2 workflows failed" in (await ask(site, "/failed?since=0.4s&reason=ConnectionError")).text
    )
    form = {
        "body": "invoice",
        "reason": "mailbox customer-…@post.example does not exist",
        "since": "0.4s",
    }
    assert (await ask(site, "/revive-group", form)).status == 303
    async with asyncio.timeout(30):
        while (await store.counts())["due"] < 2:  # noqa: ASYNC110 the page goes on by itself, and tells only the store
            await asyncio.sleep(0)
    assert {one.workflow for one in await store.workflows(state="due")} == {
        "invoice/30",
        "invoice/33",
    }
    assert "is not a time" in (await ask(site, "/failed?since=soon")).text


async def test_what_waits_too_long_for_a_worker_is_seen_among_many() -> None:
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await store.arrive("z/late", "input", 1)
    clock.advance(timedelta(minutes=5))
    for number in range(60):
        await store.arrive(f"a/{number}", "input", 1)
    await store.begin(timedelta(0), timedelta(minutes=1), worker="busy")  # takes the late one
    await store.arrive("z/later", "input", 1)
    assert "Nothing needs attention" in (await ask(console(store), "/overview")).text
    clock.advance(timedelta(seconds=61))
    assert "62 workflows need attention" in (await ask(console(store), "/overview")).text


async def test_a_page_shows_what_steps_tell_and_reads_it_once(
    store: MemoryDurable, site: ASGIApp
) -> None:
    async def work() -> None:
        for number in range(30):
            tell(f"<b>{number}</b> of 30")

    async def body(run: Run) -> None:
        await run.step("copied", work, returns=object)

    await store.arrive("copy/1", "input", 1)
    await Worker(store).settle({"copy": body})
    for _ in range(2):
        answer = (await ask(site, "/workflow?id=copy/1")).text
        assert re.findall(r"&lt;b&gt;(\d+)&lt;/b&gt; of 30", answer) == [
            str(number) for number in range(18, 30)
        ]


async def test_the_list_can_begin_at_a_time(store: MemoryDurable, site: ASGIApp) -> None:
    assert "invoice/1" in (await ask(site, "/list?before=0s")).text
    assert "No workflow matches" in (await ask(site, "/list?before=1h")).text
    assert "invoice/1" not in (await ask(site, "/list?before=1h&prefix=invoice")).text
    assert "invoice/1" in (await ask(site, "/list?before=0s&prefix=invoice")).text


async def test_a_fork_goes_on_from_before_a_step(site: ASGIApp, store: MemoryDurable) -> None:
    form = {"workflow": "invoice/1", "new": "invoice/1-2", "step": "sent"}
    assert (await confirm(site, "/fork", form)).headers["location"] == "workflow?id=invoice%2F1-2"
    assert list(await store.checkpointer.load("invoice/1-2")) == ["input", "written", "life:fork"]


async def test_without_write_nothing_can_be_changed(store: MemoryDurable) -> None:
    site = console(store)
    refused = await ask(site, "/delete", {"workflow": "invoice/1"})
    assert (refused.status, "--write" in refused.text) == (403, True)
    page = (await ask(site, "/workflow?id=refund/8841")).text
    assert "<form method=" not in page
    assert "To send it here, start the console with <code>--write</code>" in page


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"sec_fetch_site": "same-origin"}, 303),
        ({"sec_fetch_site": "same-site"}, 403),
        ({"sec_fetch_site": "cross-site"}, 403),
        ({"origin": "http://localhost:8090"}, 303),
        ({"origin": "http://localhost:8091"}, 403),
        ({"origin": "null"}, 403),
        ({"host": "evil.example"}, 421),
        ({"host": "[::1]:8090"}, 303),
    ],
)
async def test_another_site_cannot_change_anything(
    site: ASGIApp, headers: dict[str, str], status: int
) -> None:
    assert (await confirm(site, "/delete", {"workflow": "invoice/1"}, **headers)).status == status


async def test_beyond_this_machine_a_token_is_needed(store: MemoryDurable) -> None:
    site = console(store, hosts=frozenset(), token="secret")
    assert (await ask(site, "/overview", host="shop.example")).status == 401
    assert (await ask(site, "/console.js", host="shop.example")).status == 401
    assert (await ask(site, "/overview?token=wrong", host="shop.example")).status == 401
    let_in = await ask(site, "/overview?token=secret", host="shop.example")
    assert let_in.headers["location"] == "./overview"
    assert {"HttpOnly", "SameSite=lax"} <= set(let_in.headers["set-cookie"].split("; "))
    elsewhere = await ask(site, "/https:evil.example?token=secret", host="shop.example")
    assert elsewhere.headers["location"] == "./https%3Aevil.example", (
        "a page of this console, and not another site"
    )
    cookie = let_in.headers["set-cookie"].partition(";")[0]
    assert (await ask(site, "/overview", host="shop.example", cookie=cookie)).status == 200


async def test_an_unexpected_error_is_not_blamed_on_the_store(monkeypatch, caplog):
    desk = Desk(monkeypatch)
    monkeypatch.setattr("durable_console._web.pages.hour", None)
    page = await ask(desk.site, "/overview")
    assert page.status == 503
    assert "The request failed The console's log has the cause." in text_of(page.text)
    assert "TypeError" in caplog.text
    assert "unavailable" not in page.text + caplog.text
