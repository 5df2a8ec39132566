"""A held workflow never fails, so every view shows it, and only a named retry forces it."""

import json
from datetime import timedelta
from urllib.parse import quote

import pytest
from deploys import Deploys
from desk import text_of
from outage import Outage, commands_in

import durable_core
from asking import ask
from durable_console._store_gauges import StoreGauges
from durable_flow import entity
from durable_flow.runtime import Worker, revive, start_many, status

WAYS_ON = ("Roll back", "run.patched", "durable retry order/1 --force")
HOUR = timedelta(hours=1)


@pytest.fixture
def operator(desk):
    return Outage(desk.store, "--app", "desk_store:opened")


@pytest.fixture
def shop(desk):
    return Deploys(desk.store)


@pytest.fixture
async def held(shop):
    await shop.rename("order/1")
    return shop


async def gauges(store):
    readings = await StoreGauges(store, lambda _: False).probe()
    return {
        one.labels["durable.error"]: one.value for one in readings if one.gauge == "durable.held"
    }


async def assert_is_shown(desk, operator):
    for line, exit_code in ("list --stuck", 0), ("show order/1", 0), ("doctor", 1):
        said = await operator.cli(line, exit_code)
        assert [text for text in ("held at 'charge'", *WAYS_ON) if text not in said] == [], said
    assert await desk.verdicts("order/1 is held") == ["bad"]
    for path in "overview", "workflow?id=order/1":
        page = text_of(await desk.page(path))
        for text in "order/1 is held at 'charge'", "Roll back", "run.patched", "go on without":
            assert text in page
    assert "held at 'charge'" in text_of(await desk.page("list?state=held"))
    assert await gauges(desk.store) == {"HistoryLeft": 1, "ChildAbandoned": 0, "LateStep": 0}


@pytest.mark.usefixtures("held")
@pytest.mark.parametrize("state", ["retrying", "due", "running"])
async def test_every_view_shows_it_with_the_call_and_the_ways_on(desk, operator, state):
    if state != "retrying":
        await operator.cli("retry order/1")
    if state == "running":
        await desk.store.begin(timedelta(0), HOUR, worker="web-1")
    assert await operator.state("order/1") == state
    await assert_is_shown(desk, operator)


async def test_a_rollback_mends_it_and_no_view_shows_it_any_more(desk, operator, held):
    held.functions["order"] = held.order
    await desk.submit(await desk.page("workflow?id=order/1"), "revive")
    await held.work()
    assert held.done == ["charge", "ship"]
    assert "held" not in await operator.cli("list --stuck")
    assert await desk.verdicts("is held") == []
    assert set((await gauges(desk.store)).values()) == {0}


@pytest.mark.usefixtures("held")
async def test_json_has_the_error_and_the_call(operator):
    fields = {"error": "HistoryLeft", "call": "charge", "may_force": True}
    assert json.loads(await operator.cli("list --stuck --json"))["held"] == fields
    shown = json.loads(await operator.cli("show order/1 --json"))
    assert shown["held"] == fields
    kinds = [action["kind"] for action in shown["recovery"]["actions"]]
    assert kinds == ["deploy", "deploy", "force", "retry"]


async def test_a_patch_that_is_deployed_again_needs_a_new_name(desk, operator):
    done = []
    patch = "new bank"

    async def pay() -> str:
        if not done:
            raise ConnectionError
        done.append("pay")
        return "paid"

    async def old(run):
        await run.step("charge", done.append, "charge", returns=object)
        await run.awaiting("packed", bool)

    async def new(run):
        if not await run.patched(patch):
            return await old(run)
        await run.step("pay", pay)
        await run.awaiting("packed", bool)

    async def work(order):
        await desk.store.scheduler.make_due("order/1")
        await Worker(desk.store).settle({"order": order})

    await start_many(desk.store, {"order/1": None})
    for order in new, old, new:
        await work(order)
    shown = await operator.cli("show order/1")
    assert "Give the patch a new name" in shown
    assert "behind `run.patched`" not in shown
    patch = "new bank 2"
    await durable_core.signal(desk.store, "order/1", "packed", True)
    await work(new)
    assert (await operator.state("order/1"), done) == ("finished", ["charge"])


async def test_a_plain_retry_only_tries_it_again(operator, held):
    assert "stays held" in await operator.cli("retry order/1")
    assert await operator.state("order/1") == "due"
    await held.work()
    assert (await operator.state("order/1"), held.done) == ("retrying", ["charge"])


async def test_force_asks_first(operator, held):
    for line, exit_code in ("retry order/1 --force", 1), ("retry order/1 --force --dry-run", 0):
        assert "a second time" in await operator.cli(line, exit_code)
    await operator.cli("retry order/1")
    await held.work()
    assert held.done == ["charge"]
    await operator.cli("retry order/1 --force --yes")
    assert "order/1 was forced" in await operator.cli("show order/1")
    await held.work()
    assert held.done == ["charge", "charge", "ship"]


@pytest.mark.parametrize("selection", ["--all", "--state held", "--prefix order/1"])
async def test_a_bulk_retry_does_not_force_it_and_says_so(operator, held, selection):
    assert "never forces a held" in await operator.cli(f"retry {selection} --force --yes")
    await held.work()
    assert (await operator.state("order/1"), held.done) == ("retrying", ["charge"])


async def test_the_page_forces_only_at_the_call_that_it_has_shown(desk, held):
    for route, fields, code in ("revive", {"force": "yes"}, 303), ("force", {"step": "x"}, 400):
        answer = await ask(desk.site, f"/{route}", {"workflow": "order/1", **fields})
        assert answer.status == code
        await held.work()
    assert held.done == ["charge"]
    await desk.submit(await desk.page("workflow?id=order/1"), "force")
    await held.work()
    assert held.done == ["charge", "charge", "ship"]


@pytest.mark.parametrize(
    ("slip", "workflow", "call", "remedy"),
    [
        (Deploys.abandon_child, "trip/1", "hotel", "cancellable=True"),
        (Deploys.leave_task, "quote/1", "buy", "or cancel the task"),
    ],
)
async def test_a_slip_in_the_code_is_not_forced(desk, operator, shop, slip, workflow, call, remedy):
    await slip(shop)
    forced = f"retry {workflow} --force --yes"
    for line, code in ("list --stuck", 0), (f"show {workflow}", 0), ("doctor", 1), (forced, 1):
        said = await operator.cli(line, code)
        assert (remedy in said, "--force" in said) == (True, False), said
    assert remedy in text_of(await desk.page("overview"))
    assert 'action="force"' not in await desk.page(f"workflow?id={workflow}")
    refused = await ask(desk.site, "/force", {"workflow": workflow, "step": call})
    assert (refused.status, remedy in text_of(refused.text)) == (400, True)
    assert sum((await gauges(desk.store)).values()) == 1


async def test_an_order_that_was_refunded_for_a_bug_is_ended_as_advised(operator):
    addresses = {}

    async def order(run):
        try:
            await run.step("ship", operator.call, addresses["home"])
        except KeyError:
            await run.step("refund", operator.call, "refund")
            raise

    operator.functions["order"] = order
    await operator.fail("order/1")
    addresses["home"] = "deliver"
    await operator.do("retry order/1")
    shown = await operator.cli("show order/1")
    assert "held at 'refund'" in shown
    await operator.do(f"{commands_in(shown)[0]} --yes")
    assert (await operator.state("order/1"), operator.done) == ("finished", ["refund"])


async def test_a_held_child_shows_in_its_parent_and_is_forced_alone(operator, shop):
    await shop.rename("order/of-basket", parents=["basket/1"])
    assert "held at 'charge'" in await operator.cli("show basket/1")
    await operator.cli("retry order/of-basket --force --yes")
    await shop.work()
    assert await operator.state("basket/1") == "finished"


async def test_a_held_request_is_forced_from_the_page_of_its_key(desk, operator, shop):
    names = ["debit"]

    @entity(name="account")
    async def account(run, amount: int, state: list[int]) -> None:
        await run.step(names[0], shop.do, "debit")
        await run.sleep("clear", HOUR)
        state.append(amount)

    shop.functions["account"] = account
    await account.send(desk.store, "7", 5, once="evt_1")
    await shop.work()
    names[0] = "withdraw"
    desk.clock.advance(HOUR)
    await shop.work()
    assert "held at 'debit'" in await operator.cli("list --stuck")
    assert "--force" in await operator.cli("show account/7")
    await desk.submit(await desk.page("workflow?id=account/7"), "force")
    await shop.work()
    assert shop.done == ["debit", "debit"]


@pytest.mark.parametrize("odd", ['it\'s "odd" \\ <b>', "a: is held at 'b': \n", "é" * 490])
async def test_odd_names_are_shown_and_forced(desk, operator, odd):
    shop, workflow = Deploys(desk.store, step=odd), f"order/{odd}"
    await shop.rename(workflow)
    assert json.loads(await operator.cli("list --stuck --json"))["held"]["call"] == odd
    assert "<b> " not in await desk.page("overview")
    await desk.submit(await desk.page(f"workflow?id={quote(workflow)}"), "force")
    await shop.work()
    assert await operator.state(workflow) == "finished"


async def test_a_backlog_hides_none(desk, operator, shop, monkeypatch):
    monkeypatch.setattr("durable_console._service.reading.held._PAGE", 5)
    monkeypatch.setattr("durable_console._service.reading.held._SAMPLE", 5)
    await shop.rename(*(f"order/{number}" for number in range(1, 5)))
    await start_many(desk.store, {f"mail/{number}": None for number in range(60)})
    desk.clock.advance(HOUR)
    listed = await operator.cli("list --stuck --limit 6")
    assert [line.split()[0] for line in listed.splitlines()[1:7]] == ["held"] * 3 + ["due"] * 3
    assert "; 4 held" in listed
    assert "4 workflows, such as order/1, are held" in await operator.cli("doctor", 1)
    assert "order/1 and at least 3 more are held" in text_of(await desk.page("overview"))
    assert (await gauges(desk.store))["HistoryLeft"] == 4


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "by"), [("sqlite", "revive"), ("postgres", "cli"), ("redis", "cli")], indirect=["url"]
)
async def test_it_is_found_and_forced_in_another_queue(url, by):
    async with durable_core.open(url) as own, durable_core.open(url, queue="slow") as other:
        shop, operator = Deploys(other), Outage(own, "--store", url)
        await shop.rename("order/1")
        for line in "list --stuck", "list --stuck --queue slow", "list --state held":
            assert "held at 'charge'" in await operator.cli(line)
        assert "order/1 is held" in await operator.cli("doctor", 1)
        assert "order/1" not in await operator.cli("list --stuck --queue default")
        assert (await gauges(own))["HistoryLeft"] == 1
        if by == "cli":
            await operator.cli("retry order/1 --force --yes")
        else:
            assert await revive(own, "order/1", force=True)
        assert (await status(other, "order/1")).state == "due"
        await shop.work()
        assert shop.done == ["charge", "charge", "ship"]
