"""The questions of `cancel` and `delete`, and `fork`, name what is easily missed."""

import pytest
from click.testing import CliRunner
from desk import text_of

from asking import ask
from durable_console._cli import main
from durable_flow.schedule import schedule


async def assert_named(outage, action, workflow, words):
    for selection in workflow, f"--prefix {workflow}":
        assert words in (await outage.cli(f"{action} {selection}", 1)).partition("[y/N]")[0]
    assert words in text_of(await outage.page(f"bulk?action={action}&prefix={workflow}"))
    form = {"workflow": workflow, "children": "keep"}
    assert words in text_of((await ask(outage.site, f"/{action}", form)).text)


@pytest.mark.parametrize("action", ["cancel", "delete"])
async def test_children_that_will_be_cancelled(outage, action):
    await outage.fail("order/1", "waits/1")
    await assert_named(outage, action, "order/1", "child waits/1 of order/1 will be cancelled")


@pytest.mark.parametrize("action", ["cancel", "delete"])
async def test_a_failed_refund(outage, action):
    outage.down.add("refund")
    await outage.fail("refunding/1")
    await assert_named(outage, action, "refunding/1", "at 'refund', which may be a refund")
    outage.down.clear()
    await outage.do("retry refunding/1")
    assert outage.done == ["refund"]
    assert "may be a refund" not in await outage.cli(f"{action} refunding/1 --dry-run")


async def test_a_failed_child_that_is_a_cleanup(outage):
    await outage.fail("returnable/1", "shipment/1")
    await outage.do("cancel returnable/1 --yes")
    await assert_named(outage, "cancel", "shipment/1", "is the failed cleanup of returnable/1")
    outage.down.clear()
    await outage.do("retry --all --yes")
    assert (await outage.state("returnable/1"), outage.done) == ("finished", ["ship"])


async def test_a_cleanup_that_may_not_run(outage):
    await outage.fail("gives_up/1")
    await outage.fail("unknown/1", cut_off=["pay"])
    await outage.fail("order/1", "waits/1")
    await outage.do("cancel waits/1 --yes")
    for workflow in "gives_up/1", "unknown/1", "order/1":
        await assert_named(outage, "cancel", workflow, f"cleanup of {workflow} may not run")


@pytest.mark.parametrize("child", ["shipment/1", "order/2"])
async def test_a_failed_child_that_has_finished_since(outage, child):
    await outage.fail("order/1", child)
    outage.down.clear()
    await outage.do("retry shipment/1 --force --yes")
    await assert_named(outage, "cancel", "order/1", "shipment/1 has finished since")


@pytest.mark.parametrize("workflow", ["shipment/1", "waits/1"])
async def test_twin_an_ordinary_cancellation_has_no_note(outage, workflow):
    await outage.fail(workflow)
    assert await outage.cli(f"cancel {workflow} --dry-run") == f"would cancel {workflow}\n"


async def test_a_reason_that_was_meant_as_a_filter(outage):
    await outage.fail("gives_up/1")
    await outage.fail("waits/1")
    assert "write --error" in await outage.cli("cancel --all --reason Fraud --dry-run")
    assert "--error" not in await outage.cli("cancel --all --reason closed --dry-run")
    assert "would cancel 1 workflow" in await outage.cli("cancel --error Fraud --dry-run")


async def test_a_schedule_and_how_it_begins_again(outage):
    await schedule(outage.store, "waits", "@yearly")
    await outage.work()
    for action in "cancel", "delete":
        await assert_named(outage, action, "schedule:waits", "will start no more runs")
    assert "among them 1 schedule" in await outage.do("cancel --all --yes")
    remedy = "durable delete schedule:waits"
    assert remedy in await outage.cli("schedule resume waits", 1)
    assert remedy in await outage.cli("doctor", 1)  # memory survives no crash
    await outage.do("delete schedule:waits --yes")
    await schedule(outage.store, "waits", "@yearly")
    await outage.work()
    assert await outage.state("schedule:waits") == "sleeping"


@pytest.mark.slow
async def test_a_fork_names_its_original_and_the_parent_on_each_store(stored):
    await stored.fail("order/1", "shipment/1")
    stored.down.clear()
    said = await stored.do("fork shipment/1 shipment/2 --before ship")
    assert "order/1 does not see the fork" in said
    assert "durable delete shipment/1" in said
    await stored.do("delete shipment/1 --yes")
    assert "retry cannot help" in await stored.do("retry --all --yes")
    assert stored.done == ["ship"]


def test_the_help_lists_each_command_under_a_task():
    said = CliRunner().invoke(main, ["--help"]).output
    assert "Recover:\n  retry " in said
    assert "durable retry" in said
    assert all(said.count(f"\n  {name}  ") == 1 for name in main.commands)


async def test_a_fork_of_a_parent_says_that_its_children_pay_again(outage):
    async def basket(run):
        await run.child("pay", f"lost/{run.workflow}", returns=object)
        await outage.functions["shipment"](run)

    outage.functions["basket"] = basket
    await outage.fail("basket/1")
    assert "made again" not in await outage.do("fork basket/1 basket/2 --before ship")
    assert outage.done == ["pay"]
    assert "made again" in await outage.do("fork basket/1 basket/3 --before pay")
    assert outage.done == ["pay", "pay"]


async def test_delete_advises_no_retry_of_a_declined_refund(outage):
    async def order(run):
        try:
            await run.awaiting("paid", bool)
        finally:
            await run.step("refund", outage.call, "ship", failures=(ConnectionError,))

    outage.functions["order"] = order
    await outage.fail("order/1")
    await outage.do("cancel order/1 --yes")
    said = await outage.cli("delete order/1 --dry-run")
    assert "may be a refund" in said
    assert "Retry it first" not in said


async def test_the_cancellation_of_a_refunded_order_does_not_ask_for_a_refund(outage):
    await outage.fail("refunding/1")
    said = await outage.cli("cancel refunding/1 --dry-run")
    assert "'refund' has run since the failure" in said
    assert "still due" not in said
