"""The console contradicts or drops a compensation only after it has asked about that."""

import pytest
from desk import text_of
from outage import ONCE

from asking import ask, hidden_fields
from durable_console._service.actions.bulk import BulkJob
from durable_console._service.reading.search import WorkflowFilter
from durable_flow import Saga, StepFailed, entity
from durable_flow.runtime import Worker, signal, status

OWES = "saga of 'checkout/1' owes 'undo: refund'"
SAME_SITE = {"sec_fetch_site": "same-origin"}
FORK = {"workflow": "refunded/1", "new": "refunded/2", "step": "ship"}


@pytest.fixture
def shop(outage):
    async def refunded(run):
        await run.step("charge", outage.call, "charge")
        try:
            await run.step("ship", outage.call, "ship", retry=ONCE)
        except StepFailed:
            await run.step("refund", outage.call, "refund")

    async def checkout(run):
        async with Saga(run) as saga:
            saga.undo("refund", outage.call, "refund")
            await run.step("charge", outage.call, "charge")
            await run.awaiting("in stock", bool)

    async def later(run):
        await run.awaiting("go", bool)
        await checkout(run)

    outage.functions |= {"refunded": refunded, "checkout": checkout, "later": later}
    return outage


async def exists(shop, workflow):
    return await status(shop.store, workflow) is not None


async def test_the_cli_forks_after_a_refund_only_with_force(shop):
    await shop.fail("refunded/1")
    shop.down.clear()
    line = "fork refunded/1 refunded/2 --before ship"
    assert "Otherwise force the fork" in await shop.do(f"{line} --yes", 1)
    assert "caution for refunded/1: 'refund' has run since" in await shop.do(f"{line} --force")
    assert shop.done == ["charge", "refund", "ship"]


async def test_the_page_refuses_a_fork_before_it_asks_and_has_a_box_to_force_it(shop):
    await shop.fail("refunded/1")
    assert 'type="checkbox" name="force"' in await shop.page("workflow?id=refunded/1")
    refused = await ask(shop.site, "/fork", FORK, **SAME_SITE)
    assert "Otherwise force the fork" in refused.text
    assert 'id="confirmation"' not in refused.text

    asked = await ask(shop.site, "/fork", FORK | {"force": "yes"}, **SAME_SITE)
    assert "may have compensated for it" in asked.text
    assert "This overrides a refusal." in text_of(asked.text)
    assert not await exists(shop, "refunded/2")
    assert (await ask(shop.site, "/fork", hidden_fields(asked.text), **SAME_SITE)).status == 303
    assert await exists(shop, "refunded/2")


async def test_the_advised_fork_has_force_if_it_needs_that(shop):
    async def notified(run):
        await run.step("charge", shop.call, "charge")
        try:
            await run.step("ship", shop.call, "ship", failures=(ConnectionError,))
        except StepFailed:
            await run.step("notify", shop.call, "notify")
            raise

    shop.functions["notified"] = notified
    await shop.fail("notified/1")
    shop.down.clear()
    advice = await shop.cli("show notified/1 --full")
    assert "--before ship --force" in advice
    await shop.follow(advice, "fork")
    assert shop.done == ["charge", "notify", "ship"]


async def test_a_script_erases_a_key_inside_a_saga_only_with_force(shop):
    @entity
    async def cart(run, item: str, items: list[str]) -> None:
        await shop.functions["checkout"](run)

    await cart.send(shop.store, 1, "book", once="first")
    await Worker(shop.store).settle([cart])
    assert "saga of 'cart/1/first' owes" in await shop.cli("delete cart/1 --yes", 1)
    await shop.cli("delete cart/1 --yes --force")
    assert not await exists(shop, "cart/1/first")


async def test_twin_a_run_without_a_handled_failure_has_no_such_box(shop):
    shop.down.clear()
    await shop.fail("refunded/1")
    page = await shop.page("workflow?id=refunded/1")
    assert 'action="fork"' in page
    assert 'name="force"' not in page


@pytest.mark.parametrize(
    "line", ["checkout/1", "order/1 --children", "--prefix order/ --children", "--all --children"]
)
async def test_a_script_drops_an_undo_only_with_force(shop, line):
    await shop.fail("order/1", "checkout/1")
    assert OWES in await shop.cli(f"delete {line}", 1)
    assert OWES in await shop.cli(f"delete {line} --yes", 1)
    await shop.work()
    assert (await shop.state("order/1"), await shop.state("checkout/1")) == ("waiting", "waiting")
    await shop.cli(f"delete {line} --yes --force")
    assert not await exists(shop, "checkout/1")


async def test_twin_a_script_deletes_a_parent_whose_kept_child_runs_its_undos(shop):
    await shop.fail("order/1", "checkout/1")
    await shop.do("delete order/1 --keep-children --yes")
    assert shop.done == ["charge", "refund"]


@pytest.mark.parametrize(
    ("action", "form"),
    [
        ("delete", {"workflow": "order/1"}),
        ("bulk", {"action": "delete", "prefix": "order/", "count": "1"}),
    ],
)
async def test_the_page_asks_about_the_undo_of_a_descendant(shop, action, form):
    await shop.fail("order/1", "checkout/1")
    if action == "bulk":
        form = hidden_fields(await shop.page("bulk?action=delete&prefix=order/"))
    asked = await ask(shop.site, f"/{action}", form | {"children": "delete"}, **SAME_SITE)
    assert OWES in text_of(asked.text)
    assert "This drops the undos of a saga." in text_of(asked.text)
    assert await exists(shop, "checkout/1")


async def test_the_page_asks_again_if_the_run_has_entered_a_saga_since(shop):
    await shop.fail("later/1")
    asked = await ask(shop.site, "/delete", {"workflow": "later/1"}, **SAME_SITE)
    await signal(shop.store, "later/1", "go", True)
    await shop.work()
    again = await ask(shop.site, "/delete", hidden_fields(asked.text), **SAME_SITE)
    assert 'id="asked-again"' in again.text
    assert (await ask(shop.site, "/delete", hidden_fields(again.text), **SAME_SITE)).status == 303
    assert not await exists(shop, "later/1")


async def test_a_bulk_deletion_skips_a_run_that_has_entered_a_saga_since_the_question(shop):
    for workflow in "later/1", "later/2":
        await shop.fail(workflow)
    job = await BulkJob.plan(shop.store, "delete", WorkflowFilter())
    await job.read_deletion(shop.store)
    await signal(shop.store, "later/1", "go", True)
    await shop.work()
    await job.run(shop.store, batch_size=1)
    assert (job.done, job.skipped) == (1, 1)
    assert await exists(shop, "later/1")
