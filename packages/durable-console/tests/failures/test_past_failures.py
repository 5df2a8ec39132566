"""A failure that has been settled or retried reads as past, and no longer says what to do."""

import asyncio
from datetime import timedelta

import pytest
from desk import text_of
from outage import ONCE, Outage

from durable_core import Retry

INSTRUCTIONS = "do its work by hand"


@pytest.fixture
def outage(desk):
    return Outage(desk.store, "--app", "desk_store:opened")


async def shown(outage, workflow):
    page = text_of(await outage.page(f"workflow?id={workflow}"))
    return page.lower(), (await outage.cli(f"show {workflow}")).lower()


@pytest.mark.parametrize(
    ("workflow", "since"),
    [("unknown/1", "it is due now"), ("unknown_refunding/1", "been recorded since")],
)
async def test_a_supplied_result_ends_the_request_for_the_work(outage, workflow, since):
    await outage.fail(workflow, cut_off=["pay"])
    for said in await shown(outage, workflow):
        assert (INSTRUCTIONS in said, "earlier, it failed" in said) == (True, False)
    await outage.store.pause_queue("default")
    stays_failed = workflow == "unknown_refunding/1"
    await outage.cli(f"supply {workflow} pay '\"ch_1\"' --safe --yes", int(stays_failed))
    for said in await shown(outage, workflow):
        assert INSTRUCTIONS not in said
        assert "earlier, it failed" in said
        assert "outcomeunknown" in said
        assert since in said


async def test_twin_an_exception_of_the_application_with_a_similar_name_is_current(outage):
    async def charges(run):
        raise type("PaymentOutcomeUnknown", (Exception,), {})("ref 77")

    outage.functions["charges"] = charges
    await outage.fail("charges/1")
    for said in await shown(outage, "charges/1"):
        assert ("ref 77" in said, "earlier, it failed" in said) == (True, False)


async def test_a_failed_run_does_not_count_down_to_the_retry_of_a_sibling(outage):
    later = Retry(timedelta(hours=1), timedelta(hours=1))

    async def both(run):
        await asyncio.gather(
            run.step("first", outage.call, "ship", retry=later),
            run.step("second", outage.call, "ship", retry=ONCE),
        )

    outage.functions["both"] = both
    await outage.fail("both/1")
    assert await outage.state("both/1") == "failed"
    page, text = await shown(outage, "both/1")
    assert (", until " in page, " waits " in text) == (False, False)


async def test_the_parent_of_a_settled_child_does_not_ask_for_the_work(outage):
    await outage.fail("order/1", "unknown/1", cut_off=["pay"])
    await outage.cli("supply unknown/1 pay '\"ch_1\"' --safe --yes")
    for workflow in "order/1", "unknown/1":
        assert INSTRUCTIONS not in await outage.cli(f"show {workflow}")


async def test_a_retried_failure_keeps_its_error_without_the_refusal(outage):
    await outage.fail("refunding/1")
    await outage.cli("retry refunding/1 --force --yes")
    for said in await shown(outage, "refunding/1"):
        assert "earlier, it failed" in said
        assert "cannot ship" in said
        assert "--force" not in said


async def test_twin_a_retried_step_whose_outcome_is_unknown_is_still_named(outage):
    await outage.fail("unknown/1", cut_off=["pay"])
    await outage.cli("retry unknown/1 --force --yes")
    for said in await shown(outage, "unknown/1"):
        assert "unknown/1 has an unknown outcome of step pay" in said
