"""`supply` records the result of a step that was cut off, and nothing wider."""

import pytest

from asking import ask, console
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import result, revive
from durable_redis import LuaEffect
from durable_split import SplitDurable

BOTH = pytest.mark.parametrize("workflow", ["lost/1", "unknown/1"])


@BOTH
async def test_a_mistake_writes_nothing_and_says_what_would_do(outage, workflow):
    await outage.fail(workflow, cut_off=["pay"])
    before = await outage.store.checkpointer.load(workflow)
    for words, hint in [
        (f"{workflow} pay 4711", "'\"4711\"'"),
        (f"{workflow} pay paid", "'\"paid\"'"),
        (f"{workflow} pay null", "must be str"),
        (f"{workflow} pay VALUE", "replace VALUE"),
        (f"{workflow} pya null", f"'pay' of {workflow}"),
        (f"x{workflow} pay null", f"'pay' of {workflow}"),
    ]:
        assert hint in await outage.cli(f"supply --safe {words}", 1)
    assert await outage.store.checkpointer.load(workflow) == before
    await outage.do(f"supply --safe {workflow} pay '\"4711\"'")
    assert await result(outage.store, workflow) == Finished("4711")
    assert "has a result already" in await outage.cli(f"supply --safe {workflow} pay null", 1)


@pytest.mark.parametrize("flag", ["--safe", ""])
async def test_it_resumes_only_after_the_last_lost_attempt(outage, flag):
    await outage.fail("two_lost/1", cut_off=["pay", "tip"])
    said = await outage.do(f"supply {flag} two_lost/1 pay --text paid")
    assert "stays failed" in said
    assert "resumes" in await outage.follow(said, "supply")
    assert (await outage.state("two_lost/1"), len(outage.done)) == ("finished", 2)


@pytest.mark.parametrize(
    ("root", "workflow"),
    [
        ("unknown_refunding/1", "unknown_refunding/1"),
        ("refunding_order/1", "unknown/1"),
        ("refunding_order/1", "lost/1"),
    ],
)
async def test_it_does_not_resume_after_a_refund(outage, root, workflow):
    await outage.fail(root, workflow, cut_off=["pay"])
    assert "not undo 'refund'" in await outage.do(f"supply --safe {workflow} pay --text paid", 1)
    assert await outage.state(workflow) == "failed"
    await outage.follow(await outage.cli(f"retry {workflow}", 1), "retry")
    assert (await outage.state(workflow), outage.done) == ("finished", ["pay", "refund"])


async def test_a_numbered_reversal_is_no_item_of_the_same_batch(outage):
    await outage.fail("numbered/1", cut_off=["pay"])
    assert "stays failed" in await outage.cli("supply --safe numbered/1 'pay 1' --text paid", 1)


async def test_a_lost_attempt_before_an_unlock_is_supplied_and_then_forced(outage):
    await outage.fail("locked/1", cut_off=["pay"])
    said = await outage.do("supply --safe locked/1 pay --text paid", 1)
    assert await outage.state("locked/1") == "failed"
    await outage.follow(said, "retry")
    assert (await outage.state("locked/1"), outage.done) == ("finished", ["pay", "unlock"])


async def test_work_by_hand_is_advised_only_if_nothing_has_compensated(outage):
    """The console cannot tell an unlock from a refund, after which the order must not ship."""
    await outage.fail("refunding/1")
    said = await outage.cli("supply --safe refunding/1 ship --text sent", 1)
    assert "If it took effect and nothing has compensated, do the rest of the work by hand" in said


async def test_twin_work_by_hand_is_not_advised_if_no_call_has_followed_the_failure(outage):
    await outage.fail("shipment/1")
    assert "by hand" not in await outage.cli("supply --safe shipment/1 ship --text sent", 1)


async def test_twin_without_the_flag_an_unknown_outcome_takes_any_value_and_resumes(outage):
    await outage.fail("unknown_refunding/1", cut_off=["pay"])
    assert "resumes" in await outage.cli("supply unknown_refunding/1 pay 4711")
    assert await outage.state("unknown_refunding/1") == "due"


async def test_twin_an_unknown_outcome_that_the_workflow_has_handled_is_no_caution(outage):
    await outage.fail("unknown_handled/1", cut_off=["pay"])
    await outage.cli("supply --safe unknown_handled/1 pay null", 1)
    assert "retried 1" in await outage.cli("retry unknown_handled/1")


@pytest.mark.parametrize("words", ["order/1 deliver", "shipment/1 ship", "shipment/1 outcome:"])
async def test_an_ordinary_failure_takes_no_result(outage, words):
    await outage.fail("order/1", "shipment/1")
    assert "takes no result" in await outage.cli(f"supply {words} null", 1)


async def test_an_odd_id_stays_text_in_the_command_and_on_the_page(outage):
    workflow = "-x/<b>it's $HOME"
    outage.functions["-x"] = outage.functions["lost"]
    await outage.fail(workflow, cut_off=["pay"])
    for path in "workflow?id=-x/<b>it's+$HOME", "failed", "bulk?action=retry":
        assert "<b>it" not in await outage.page(path)
    await outage.follow(await outage.cli(f'show -- "{workflow}"'), "supply")
    assert await result(outage.store, workflow) == Finished("by hand")


async def test_the_form_has_the_guards_of_the_console(outage):
    await outage.fail("unknown/1", cut_off=["pay"])
    form = {"workflow": "unknown/1", "step": "pay", "value": '"paid"'}
    read_only = console(outage.store)
    assert 'action="supply"' not in (await ask(read_only, "/workflow?id=unknown/1")).text
    assert (await ask(read_only, "/supply", form)).status == 403
    assert (await ask(outage.site, "/supply", form, sec_fetch_site="cross-site")).status == 403
    for wrong in {"value": "7"}, {"value": ""}, {"step": "pya"}, {"workflow": "unknown/2"}:
        assert (await ask(outage.site, "/supply", form | wrong)).status == 400
    assert "pay" not in await outage.store.checkpointer.load("unknown/1")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "is_plain", "workflow"),
    [("sqlite", False, "lost/1"), ("postgres", False, "unknown/1"), ("redis", True, "lost/1")],
    indirect=["url"],
)
async def test_the_printed_commands_recover_a_child_on_each_store(stored, workflow):
    await stored.fail("order/1", workflow, cut_off=["pay"])
    await stored.cli(f"supply --safe {workflow} pay 7", 1)
    said = await stored.follow(await stored.cli("show order/1"), "supply")
    await stored.follow(said, "retry")
    assert (await result(stored.store, "order/1"), stored.done) == (Finished("by hand"), ["pay"])


@pytest.mark.slow
@pytest.mark.parametrize("url", ["redis"], indirect=True)
@pytest.mark.parametrize("unlocks", [False, True])
async def test_a_torn_step_takes_its_result(stored, unlocks):
    async def torn(run):
        script = "redis.call('INCR', KEYS[1]) error('too late')"
        try:
            return await run.transact("reserve", LuaEffect(script, ["{durable}/stock"]), str)
        finally:
            if unlocks:
                await run.step("unlock", stored.call, "unlock")

    stored.functions["torn"] = torn
    await stored.fail("torn/1")
    assert 'action="supply"' in await stored.page("workflow?id=torn/1")
    said = await stored.follow(await stored.cli("retry torn/1", 1), "supply", int(unlocks))
    if unlocks:
        assert "not undo 'unlock'" in said
        await stored.follow(said, "retry")
    assert await result(stored.store, "torn/1") == Finished("by hand")


@BOTH
async def test_a_split_store_gets_python_calls(outage, workflow, monkeypatch):
    def split():
        halves = MemoryDurable(memory=outage.store.memory)
        return SplitDurable(halves.checkpointer, halves.scheduler)

    await outage.fail(workflow, cut_off=["pay"])
    monkeypatch.setattr("outage_store.store", split)
    code = f"`revive`: await store.checkpointer.supply({workflow!r}, 'pay', result)"
    assert code in await outage.cli(f"show {workflow}")
    await split().checkpointer.supply(workflow, "pay", "by hand")
    await revive(split(), workflow)
    await outage.work()
    assert await result(outage.store, workflow) == Finished("by hand")
