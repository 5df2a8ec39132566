"""`retry` retries what has no caution, each family once, and names the rest."""

import json
from collections import Counter
from datetime import timedelta

import pytest
import vault
from desk import Desk, text_of
from outage import Outage

import durable_core
import durable_flow.runtime
from asking import ask, confirm
from durable_console._service.actions.bulk import BulkJob
from durable_console._service.reading.search import WorkflowFilter
from durable_flow import BlockingClient

REFUNDED = [
    ("refunding/1", None),
    ("order/1", "refunding/1"),
    ("refunding_order/1", "shipment/1"),
    ("refunding_order/1", "order/1"),
    ("tolerant_order/1", "shipment/1"),
    ("split_order/1", None),
    ("split_steps/1", None),
    ("mistyped/1", None),
    ("mistyped_child/1", None),
    ("grouped/1", "shipment/1"),
]


@pytest.mark.parametrize(("root", "child"), REFUNDED)
async def test_nothing_ships_after_a_refund_anywhere_in_the_family(outage, root, child):
    await outage.fail(root, child)
    outage.down.clear()
    failed = [one.workflow for one in await outage.store.workflows(state="failed")]
    said = await outage.do("retry --all --yes")
    assert failed
    for workflow in failed:
        assert f"left out {workflow}: " in said
        assert "not undo" in await outage.cli(f"retry {workflow}", 1)
        assert "not undo" in await outage.cli(f"show {workflow}")
        assert "not undo" in await outage.page(f"workflow?id={workflow}")
        form = {"workflow": workflow}
        assert (await ask(outage.site, "/revive", form)).status == 400
    await outage.work()
    assert outage.done == ["refund"]


@pytest.mark.parametrize(
    ("root", "value", "shipped"),
    [
        ("shipment/1", None, 1),
        ("beside/1", None, 1),
        ("order/1", "order/2", 1),
        ("batch/1", 3, 3),
        ("mixed_batch/1", 3, 2),
        pytest.param("mixed_batch/1", 51, 2, marks=pytest.mark.slow),
    ],
)
async def test_twin_a_family_that_has_only_failed_is_retried(outage, root, value, shipped):
    await outage.fail(root, value)
    outage.down.clear()
    assert "left out" not in await outage.do("retry --all --yes")
    assert outage.done.count("ship") == shipped
    assert not await outage.store.workflows(state="failed")


async def test_a_forced_retry_of_all_first_lists_what_it_repeats(outage):
    await outage.fail("refunding_order/1", "shipment/1")
    outage.down.clear()
    previewed = await outage.cli("retry --all --force --dry-run")
    for said in previewed, await outage.cli("retry --all --force", 1):
        assert "A forced retry runs 'ship' of shipment/1 again." in said
        assert "2 workflows, such as refunding_order/1, have a call after the failure" in said
    assert "retried 2 workflows" in await outage.do("retry --all --force --yes")
    assert outage.done == ["refund", "ship"]


@pytest.mark.parametrize(("root", "child"), REFUNDED[:2])
async def test_a_forced_retry_lists_what_it_repeats_and_asks(outage, root, child):
    await outage.fail(root, child)
    outage.down.clear()
    asked = await outage.cli(f"retry {root} --force", 1)
    assert "A forced retry runs 'ship' of refunding/1 again." in asked.partition("[y/N]")[0]
    assert await outage.state(root) == "failed"
    await outage.do(f"retry {root} --force --yes")
    assert outage.done == ["refund", "ship"]


async def test_a_child_alone_is_left_out_everywhere_with_the_name_of_the_outermost_parent(outage):
    await outage.fail("order/1", "order/2")
    outage.down.clear()
    assert "durable retry order/1" in await outage.cli("retry shipment/1", 1)
    assert "`durable retry order/1`" in await outage.cli("retry --name shipment --yes")
    refused = await ask(outage.site, "/revive", {"workflow": "shipment/1"})
    assert (refused.status, "The page of shipment/1" in text_of(refused.text)) == (400, True)
    assert "Retry its parent" in await outage.page("workflow?id=shipment/1")
    assert "None is safe to retry" in await outage.page("failed?name=shipment")
    await outage.work()
    assert outage.done == []
    await confirm(outage.site, "/revive", {"workflow": "shipment/1", "force": "yes"})
    await outage.work()
    assert outage.done == ["ship"]


async def test_a_child_is_retried_only_through_its_parent(outage):
    outage.down.add("refund")
    await outage.fail("order/1", "refunding/1")
    outage.down.clear()
    assert "retried 2 workflows" in await outage.cli("retry --all --yes")
    assert await outage.state("refunding/1") == "failed"
    assert "left out refunding/1" in await outage.do("retry --all --yes")
    assert outage.done == ["refund"]


async def test_a_parent_is_left_out_until_its_retried_child_has_ended(outage):
    await outage.fail("order/1", "shipment/1")
    outage.down.clear()
    said = await outage.cli("retry shipment/1 --force --yes")
    assert "wait for its end" in await outage.cli("retry order/1", 1)
    await outage.work()
    assert "needs a retry" in await outage.page("workflow?id=shipment/1")
    await outage.follow(said, "retry")
    assert (await outage.state("order/1"), outage.done) == ("finished", ["ship"])


@pytest.mark.parametrize("parent", ["patient_order/1", "refunding_order/1"])
async def test_a_child_is_left_out_if_its_parent_has_yet_to_refund(outage, parent):
    outage.down.add("refund")
    await outage.fail(parent, "shipment/1")
    assert "may compensate" in await outage.cli("retry shipment/1", 1)


async def test_a_child_is_left_out_if_its_parent_is_gone(outage):
    await outage.fail("tolerant_order/1", "shipment/1")
    assert "retry cannot help" in await outage.cli("show shipment/1")
    await outage.store.delete("tolerant_order/1")
    assert "was deleted" in await outage.cli("retry shipment/1", 1)


@pytest.mark.parametrize(("root", "child"), REFUNDED[:2])
async def test_a_refund_while_the_question_is_open_counts(outage, root, child):
    outage.down.add("refund")
    await outage.fail(root, child)
    job = await BulkJob.plan(outage.store, "retry", WorkflowFilter(prefix=root))
    assert not await job.examine(outage.store)
    outage.down.clear()
    await outage.do("retry refunding/1 --force --yes")
    await job.run(outage.store, batch_size=10)
    await outage.work()
    assert (job.skipped, job.is_running, outage.done) == (1, False, ["refund"])


async def test_the_child_of_an_overdue_parent_does_not_ship(monkeypatch):
    desk = Desk(monkeypatch)
    outage = Outage(desk.store, "--app", "desk_store:opened")
    await durable_flow.runtime.start(
        desk.store, "order/1", "shipment/1", deadline=timedelta(hours=1)
    )
    await outage.work()
    await outage.cli("retry --all --dry-run")
    desk.clock.advance(timedelta(hours=2))
    outage.down.clear()
    assert "order/1 is past its deadline" in await outage.do("retry --all --yes")
    assert (await outage.state("order/1"), outage.done) == ("finished", [])


async def test_the_retry_of_an_overdue_workflow_is_offered_as_its_cancellation(desk):
    outage = Outage(desk.store, "--app", "desk_store:opened")
    await durable_flow.runtime.start(desk.store, "shipment/1", deadline=timedelta(hours=1))
    await outage.work()
    desk.clock.advance(timedelta(hours=2))
    outage.down.clear()
    assert "To let the deadline cancel it" in await outage.cli("show shipment/1")
    await outage.do("retry shipment/1 --yes")
    assert (await outage.state("shipment/1"), outage.done) == ("finished", [])


@pytest.mark.parametrize("root", ["split_order/1", "split_steps/1", "plain_steps/1"])
async def test_one_retry_does_not_both_refund_and_ship(outage, root):
    outage.down.add("refund")
    await outage.fail(root)
    outage.down.clear()
    await outage.do("retry --all --yes")
    assert "ship" not in outage.done


async def test_a_failed_refund_is_left_out_once_the_child_has_shipped(outage):
    outage.down.add("refund")
    await outage.fail("refunding_order/1", "order/1")
    await outage.cli("retry refunding_order/1 --dry-run")
    outage.down.clear()
    await outage.do("retry shipment/1 --force --yes")
    assert "shipment/1 has gone on" in await outage.cli("retry refunding_order/1", 1)


async def test_twin_the_children_of_a_gather_need_at_most_one_retry_each(outage):
    await outage.fail("three_parcels/1")
    outage.down.clear()
    for _ in range(3):
        await outage.do("retry --all --yes")
    assert (await outage.state("three_parcels/1"), outage.done) == ("finished", ["ship"] * 3)


async def test_a_job_whose_on_failure_has_run_is_left_out(outage):
    async def refund() -> None:
        await outage.call("refund")

    @BlockingClient("memory://").job(name="ship", on_failure=refund)
    async def ship() -> None:
        await outage.call("ship")

    outage.functions = [ship.workflow]
    await outage.fail("ship/1", {})
    assert "not undo 'on_failure'" in await outage.cli("retry ship/1", 1)


async def test_a_child_is_offered_the_retry_of_its_parent(outage):
    await outage.fail("order/1", "shipment/1")
    outage.down.clear()
    await outage.follow(await outage.cli("show shipment/1"), "retry")
    assert await outage.state("order/1") == "finished"


async def test_a_parent_whose_child_has_refunded_is_deleted_and_not_cancelled(outage):
    await outage.fail("order/1", "refunding/1")
    assert "delete it instead" in await outage.cli("cancel order/1 --dry-run")
    assert "durable delete order/1 --keep-children" in await outage.cli("show order/1")
    await outage.do("delete order/1 --keep-children --yes")
    assert outage.done == ["refund"]


async def test_show_has_the_same_advice_as_json(outage):
    await outage.fail("order/1", "refunding/1")
    shown = await outage.cli("show order/1")
    recovery = json.loads(await outage.cli("show order/1 --json"))["recovery"]
    (caution,), (_, delete, retry) = recovery["cautions"], recovery["actions"]
    assert (caution["kind"], caution["call"]) == ("later call", "refund")
    assert retry["runs"] == [{"workflow": "refunding/1", "name": "ship"}]
    for text in caution["said"], retry["command"], delete["command"]:
        assert text in shown
    assert "its child refunding/1 failed: ConnectionError" in shown
    assert '"kind"' not in shown


async def test_the_page_of_failures_says_whose_children_a_group_is(outage):
    for key in "12":
        await outage.fail(f"order/{key}", f"shipment/{key}")
    page = text_of(await outage.page("failed"))
    assert "2 causes, 1 of them in children" in page
    assert "These are children of order, such as order/" in page


@pytest.mark.slow
async def test_each_member_of_a_large_family_is_read_twice(outage, monkeypatch):
    await outage.fail("batch/1", 120)
    assert "children of batch/1" in await outage.page("failed?name=shipment")
    reads, history = Counter(), type(outage.store.checkpointer).history

    async def counting(self, workflow):
        reads[workflow] += 1
        return await history(self, workflow)

    monkeypatch.setattr(type(outage.store.checkpointer), "history", counting)
    monkeypatch.setattr("durable_console._cli.recovery._PROGRESS_INTERVAL", 0)
    said = await outage.cli("retry --all --yes")
    assert set(reads.values()) == {2}  # before the question, and after it
    assert "checked 133 of 133" in said  # with the parent, and the 12 groups of `run.children`
    assert "left out" not in said


async def test_what_cannot_be_read_is_left_out(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url, codec=vault.codec) as store:
        outage = Outage(store, "--store", url)
        await outage.fail("shipment/1")
        assert "cannot be read" in await outage.cli("retry --all --yes")
        assert "--app" in await outage.cli("retry shipment/1", 1)
        assert await outage.state("shipment/1") == "failed"
        assert "retried 1" in await outage.cli("retry shipment/1 --force --yes")


@pytest.mark.slow
@pytest.mark.parametrize("is_plain", [True])
async def test_an_outage_is_cleared_on_each_store(stored):
    await stored.fail("order/1", "shipment/1")
    await stored.fail("order/2", "refunding/2")
    await stored.fail("lost/1", cut_off=["pay"])
    stored.down.clear()
    stored.done.clear()
    assert "retried 2 workflows; left out 3" in await stored.do("retry --all --yes")
    assert stored.done == ["ship"]
    await stored.follow(await stored.cli("show lost/1"), "retry")
    await stored.do("cancel order/2 --yes")
    assert stored.done == ["ship", "pay"]
    assert not await stored.store.workflows(state="failed")


@pytest.mark.slow
async def test_a_failed_cleanup_is_retried_or_given_up_on_each_store(stored):
    for key in "12":
        await stored.fail(f"returnable/{key}", f"shipment/{key}")
    await stored.do("cancel --all --yes")
    stored.down.clear()
    await stored.follow(await stored.cli("show returnable/1"), "retry")
    assert "cancel returnable/2 --give-up deliver" in await stored.cli("show returnable/2")
    await stored.do("cancel returnable/2 --give-up deliver --yes")
    assert stored.done == ["ship"]
    assert (await stored.store.counts())["finished"] == 4
