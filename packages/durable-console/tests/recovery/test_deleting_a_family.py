"""A deletion neither leaves children behind nor deletes them, unless the operator says so."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from asking import ask, confirm
from durable_console._service.reading import former_children
from durable_core import StepFailed
from durable_flow import entity
from durable_flow.runtime import Again, Run, Worker, delete, signal, start


async def ids(outage):
    return sorted(one.workflow for one in await outage.store.workflows())


@pytest.mark.parametrize("selection", ["order/1", "--name order"])
async def test_a_parent_is_refused_without_a_flag(outage, selection):
    outage.down.clear()
    await outage.fail("order/1", "shipment/1")
    refusal = await outage.cli(f"delete {selection} --yes", 1)
    assert "The child shipment/1 of order/1 would stay" in refusal
    assert "--keep-children" in await outage.cli(f"delete {selection} --dry-run")
    await outage.cli(f"delete {selection} --children --keep-children --yes", 2)
    assert await ids(outage) == ["order/1", "shipment/1"]
    await outage.do(f"delete {selection} --keep-children --yes")
    assert await ids(outage) == ["shipment/1"]


async def test_a_filter_that_selects_the_whole_family_needs_no_flag(outage):
    outage.down.clear()
    await outage.fail("order/1", "shipment/1")
    await outage.do("delete --all --yes")
    assert await ids(outage) == []


async def test_show_advises_to_repeat_a_deletion_that_holds_up_a_child(outage, monkeypatch):
    async def refuse(_store, _workflow):
        raise ConnectionError

    await start(outage.store, "order/1", "shipment/1")
    with monkeypatch.context() as patched:
        patched.setattr(type(outage.store), "delete", refuse)
        with pytest.raises(ConnectionError):
            await delete(outage.store, "order/1")
    await outage.work()
    assert "interrupted, repeat it: durable delete order/1" in await outage.cli("show order/1")
    await outage.do("delete order/1 --yes")
    assert await ids(outage) == []


@pytest.fixture
async def family(outage):
    """Three generations that wait, and that would refund if one of them ended."""

    async def top(run):
        try:
            await run.child("all", "cancellable_order/1", "payment/1", returns=object)
        except StepFailed:
            await run.step("refund", outage.call, "refund")

    outage.functions["top"] = top
    await outage.fail("top/1")
    assert await ids(outage) == ["cancellable_order/1", "payment/1", "top/1"]
    return outage


@pytest.mark.parametrize("selection", ["top/1", "--name top", "--all"])
async def test_no_member_compensates_while_its_family_is_deleted(family, monkeypatch, selection):
    real, done = type(family.store).delete, list(family.done)

    async def beside_a_worker(store, workflow):
        count = await real(store, workflow)
        await Worker(store).settle(family.functions)
        return count

    monkeypatch.setattr(type(family.store), "delete", beside_a_worker)
    said = await family.do(f"delete {selection} --children --yes")
    assert "will be cancelled" not in said
    assert "skipped" not in said
    assert (await ids(family), family.done) == ([], done)


async def test_an_interrupted_deletion_of_a_family_can_be_repeated(family, monkeypatch):
    real = type(family.store).delete

    async def only_the_lowest(store, workflow):
        if workflow != "payment/1":
            raise ValueError("the store is away")
        return await real(store, workflow)

    with monkeypatch.context() as patched:
        patched.setattr(type(family.store), "delete", only_the_lowest)
        await family.cli("delete top/1 --children --yes", 1)
    await family.do("delete top/1 --children --yes")
    assert await ids(family) == []


async def test_a_fork_does_not_take_the_children_of_its_original_along(outage):
    async def order(run):
        await run.child("ship", "shipment/1", returns=object)
        await run.step("mail", outage.call, "mail")

    outage.functions["order"], outage.down = order, set()
    await outage.fail("order/1")
    await outage.do("fork order/1 order/2 --before mail")
    await outage.do("delete order/2 --children --yes")
    assert await ids(outage) == ["order/1", "shipment/1"]


async def test_the_children_of_an_entitys_requests_count_as_its_own(outage):
    @entity
    async def account(run: Run, cents: int) -> None:
        await run.child("ship", "shipment/1", returns=object)

    outage.functions["account"], outage.down = account, set()
    await account.send(outage.store, 7, 500, once="first")
    await outage.work()
    assert "shipment/1" in await outage.cli("delete account/7 --yes", 1)
    await outage.do("delete account/7 --children --yes")
    assert await ids(outage) == []


@pytest.mark.parametrize(("choice", "left"), [("keep", ["shipment/1"]), ("delete", [])])
@pytest.mark.parametrize(
    ("page", "path", "form"),
    [
        ("workflow?id=order/1", "/delete", {"workflow": "order/1"}),
        (
            "bulk?action=delete&name=order",
            "/bulk",
            {"action": "delete", "name": "order", "count": "1"},
        ),
    ],
    ids=["one", "filter"],
)
async def test_the_console_asks_too(outage, page, path, form, choice, left):
    outage.down.clear()
    await outage.fail("order/1", "shipment/1")
    assert f'name="children" value="{choice}"' in await outage.page(page)
    refused = await ask(outage.site, path, form, sec_fetch_site="same-origin")
    assert "nothing was deleted" in refused.text
    assert await ids(outage) == ["order/1", "shipment/1"]
    await confirm(outage.site, path, form | {"children": choice}, sec_fetch_site="same-origin")
    async with asyncio.timeout(30):
        while await ids(outage) != left:  # noqa: ASYNC110 - it runs in the background
            await asyncio.sleep(0.01)


@pytest.mark.parametrize(
    "url", ["sqlite", pytest.param("postgres", marks=pytest.mark.slow)], indirect=True
)
async def test_a_failed_cleanup_is_recovered_before_the_family_is_deleted(stored):
    stored.down = {"refund"}
    await stored.fail("order/1", "payment/1")
    await stored.do("cancel order/1 --yes")
    tree = await stored.cli("tree order/1")
    assert "cancelled  order/1" in tree
    assert "descendants: 1 failed" in tree

    stored.down.clear()
    await stored.follow(await stored.cli("show payment/1"), "retry")
    assert "descendants: 1 cancelled" in await stored.cli("tree order/1")

    await stored.do("delete order/1 --children --yes")
    assert stored.done == ["refund"]
    assert not await stored.store.workflows()


async def test_a_child_that_failed_before_the_cancellation_needs_no_recovery(outage):
    outage.down = {"ship", "refund"}
    await outage.fail("cancellable_order/1", "shipment/1")
    await outage.do("cancel cancellable_order/1 --yes")
    shown = await outage.cli("show cancellable_order/1")
    assert "its cancellation waits for the cleanup step 'refund'" in shown

    outage.down.clear()
    await outage.follow(shown, "retry")
    tree = await outage.cli("tree cancellable_order/1")
    assert "cancelled  cancellable_order/1" in tree
    assert "descendants: 1 cancelled" in tree
    assert outage.done == ["refund"]


async def test_a_child_from_before_again_is_not_in_the_tree_and_keeps_its_cleanup(outage):
    async def subscription(run):
        if await run.input(str) == "paused":
            return await run.awaiting("resume", bool)
        calls = run.child("pay", "payment/1", returns=object), run.awaiting("pause", bool)
        await asyncio.wait(map(asyncio.ensure_future, calls), return_when=asyncio.FIRST_COMPLETED)
        return Again("paused")

    outage.functions["subscription"] = subscription
    outage.down = {"refund"}
    await outage.fail("subscription/1", "active")
    await signal(outage.store, "subscription/1", "pause", True)
    await outage.work()
    await outage.do("cancel subscription/1 --yes")
    assert "descendants: none" in await outage.cli("tree subscription/1")
    await outage.do("delete subscription/1 --yes")

    outage.down.clear()
    await outage.follow(await outage.cli("show payment/1"), "retry")
    assert outage.done == ["refund"]


@pytest.fixture
async def searches(outage, monkeypatch):
    """Lets two loops have children before an `Again`, and lists the searches of the store."""

    async def loop(run):
        if (month := await run.input(int)) == 2:
            return await run.awaiting("stop", bool)
        await run.child("bill", f"bill/{run.workflow[-1]}.{month}", returns=object)
        return Again(month + 1)

    async def bill(run):
        if run.workflow == "bill/1.0":
            await run.child("mail", "mail/1", returns=object)

    await start(outage.store, "loop/1", 0)
    await start(outage.store, "other/2", 1)
    await Worker(outage.store).settle({"loop": loop, "other": loop, "bill": bill, "mail": bill})
    search = AsyncMock(wraps=former_children._search)
    monkeypatch.setattr(former_children, "_search", search)
    return search.await_args_list


@pytest.mark.parametrize("selection", ["loop/1", "--name loop"])
async def test_one_search_finds_the_children_from_before_an_again(outage, searches, selection):
    await outage.do(f"delete {selection} --children --yes")
    assert (await ids(outage), len(searches)) == (["bill/2.1", "other/2"], 1)


@pytest.mark.parametrize("selection", ["loop/1", "--name loop"])
async def test_a_plain_deletion_searches_nothing_and_says_what_may_stay(
    outage, searches, selection
):
    assert "loop/1 has begun again" in await outage.cli(f"delete {selection} --yes")
    assert ("loop/1" in await ids(outage), searches) == (False, [])


async def test_the_console_offers_to_delete_the_children_from_before_an_again(outage, searches):
    assert 'name="children" value="delete"' in await outage.page("workflow?id=loop/1")
    assert searches == []
    form = {"workflow": "loop/1", "children": "delete"}
    await confirm(outage.site, "/delete", form, sec_fetch_site="same-origin")
    assert await ids(outage) == ["bill/2.1", "other/2"]
