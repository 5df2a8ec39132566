"""What an operator sees of a `run.ask`, and is advised to do."""

import json
import re
import shlex

import pytest
from bank import HOUR, Deposit
from desk import text_of
from settling import caching_in_settle

from durable_flow import Refused, entity, result_of, workflow
from durable_flow.runtime import Run, Worker, WorkflowCache, status


@pytest.fixture
def order(desk, bank):
    """Starts `order/1`, which deposits, and returns the id of the request."""

    @workflow(name="order")
    async def deposit(run: Run, message: Deposit) -> int:
        return await run.ask("pay", bank.account, 7, message)

    async def begin(message):
        await deposit.start(desk.store, 1, message)
        await bank.work()
        (request,) = await desk.store.workflows(prefix="account/7/")
        return request.workflow

    bank.functions["order"] = deposit
    return begin


async def state_of(desk, workflow="order/1"):
    return (await status(desk.store, workflow)).state


async def test_a_waiting_workflow_names_its_request(desk, bank, order):
    request = await order(Deposit(5, "before"))
    await bank.work(HOUR)
    shown, page = await desk.cli("show", "order/1"), await desk.page("workflow?id=order/1")
    assert shown.startswith(f"order/1 sleeping for the reply of {request}\n")
    assert f'for the reply of <a href="workflow?id={request}"' in page
    for said in shown, text_of(page):
        assert not re.search(r"snooze|interrupted|Run now|pay \(beg", said)
    assert "for an entity's reply to pay\n" in await desk.cli("list", "order/")
    assert "for an entity's reply to pay" in text_of(await desk.page("list?name=order"))
    assert json.loads(await desk.cli("show", "order/1", "--json"))["waits_for"] == {"pay": request}


async def test_a_finished_call_names_its_request(desk, order):
    request = await order(Deposit(5))
    assert re.search(f"\npay .* {request} 5\n", await desk.cli("show", "order/1", "--values"))
    assert json.loads(await desk.cli("show", "order/1", "--json"))["waits_for"] == {}
    assert "then    answer order/1 5\n" in await desk.cli("show", request)


async def test_the_advice_leads_to_the_key_that_is_held_up(desk, bank, order):
    request = await order(Deposit(5, "before"))
    for command in "show", "retry":
        assert "free that key: durable show account/7\n" in await desk.cli(command, "order/1")
    assert "on the page of account/7" in text_of(await desk.page("workflow?id=order/1"))
    bank.down.clear()
    await desk.cli("retry", request)
    await bank.work()
    assert await state_of(desk) == "finished"


async def test_twin_a_key_that_is_only_slow_needs_no_advice(desk, bank):
    @entity(name="ledger")
    async def slow(run: Run, cents: int) -> None:
        await run.sleep("audit", HOUR)

    @workflow(name="order")
    async def ask(run: Run) -> None:
        await run.ask("book", slow, 7, 5)

    await ask.start(desk.store, 1)
    bank.functions = {"order": ask, "ledger": slow}
    await bank.work()
    shown = await desk.cli("show", "order/1")
    assert "for the reply of ledger/7/" in shown
    assert "durable show" not in shown


async def test_the_advised_wake_ends_the_wait_for_a_skipped_request(desk, bank, order):
    request = await order(Deposit(5, "before"))
    await bank.work(HOUR)
    assert "`durable wake order/1`" in await desk.cli("show", "order/1")
    await desk.cli("cancel", request, "--yes")
    await bank.work()
    await desk.cli("wake", "order/1")
    await bank.work()
    assert f"{request} was skipped" in await desk.cli("show", "order/1")


async def test_the_advised_wake_reaches_a_cached_workflow(desk, bank, order):
    request = await order(Deposit(5, "before"))
    cache = WorkflowCache(min_records=0)
    worker = Worker(desk.store, cache=cache)
    async with caching_in_settle(cache):
        desk.clock.advance(HOUR)
        await worker.settle(bank.functions)
        await desk.cli("cancel", request, "--yes")
        await worker.settle(bank.functions)
        await desk.cli("wake", "order/1")
        await worker.settle(bank.functions)
    assert f"{request} was skipped" in await desk.cli("show", "order/1")


async def test_a_cancellation_says_that_it_waits_and_advises_no_giving_up(desk, bank, order):
    request = await order(Deposit(5, "before"))
    said = await desk.cli("cancel", "order/1", "--yes")
    assert f"only once 'pay' has the reply of {request}" in said
    assert said.endswith("it will be cancelled once it has its reply\n")
    await bank.work()
    shown = await desk.cli("show", "order/1")
    assert "its cancellation waits for the reply to 'pay'\n" in shown
    assert "--give-up" not in shown
    page = text_of(await desk.page("workflow?id=order/1"))
    assert "The cancellation waits for the reply to 'pay'" in page
    warning = "Its message is still handled, and an undo below 'pay' does not run"
    assert warning in await desk.cli("cancel", "order/1", "--give-up", "pay", "--dry-run")
    assert "is still handled" in await desk.cli("delete", "order/1", "--dry-run")


async def test_the_prompt_to_give_up_names_no_request_that_has_yet_to_begin(desk, bank, order):
    await bank.deposit("bad", 20, "before")
    await order(Deposit(5))
    said = await desk.cli("cancel", "order/1", "--give-up", "pay", "--dry-run")
    assert "account/7/" not in said
    advised = re.search("A plain cancel waits for the reply.*`durable (.*)`", said)[1]
    assert "durable cancel account/7/bad" in await desk.cli(*shlex.split(advised))


async def test_after_a_refusal_a_retry_is_futile_and_a_fork_asks_again(desk, bank, order):
    request = await order(Deposit(-5))
    shown = await desk.cli("show", "order/1", "--full")
    assert f"{request} was refused: a deposit cannot be <negative>" in shown
    assert "A retry cannot help order/1" in shown
    await desk.cli("retry", "order/1")
    await bank.work()
    assert await state_of(desk) == "failed"
    assert len(await desk.store.workflows(prefix="account/7/")) == 1
    await desk.cli(*shlex.split(re.search("durable (fork .*)", shown)[1]))
    await bank.work()
    assert len(await desk.store.workflows(prefix="account/7/")) == 2


async def test_twin_a_retry_helps_a_workflow_that_has_caught_a_refusal(desk, bank):
    @workflow(name="order")
    async def tolerant(run: Run) -> None:
        try:
            await run.ask("pay", bank.account, 7, Deposit(-5))
        except Refused as refused:
            if bank.down:
                raise KeyError(refused.reason) from None

    bank.functions["order"] = tolerant
    await tolerant.start(desk.store, 1)
    await bank.work()
    assert "To retry it: durable retry order/1" in await desk.cli("show", "order/1")


async def test_the_stuck_list_names_a_request_and_a_workflow_that_wait_for_each_other(desk, bank):
    """RUN-ENTITY-CIRCLE"""

    @entity
    async def session(run: Run, awaited: str) -> None:
        if awaited:
            await result_of(run, "ended", awaited, object)

    @workflow
    async def task(run: Run, key: str) -> None:
        await run.sleep("work", HOUR)
        await run.ask("report", session, key, "")

    bank.functions |= {"session": session, "task": task}
    await task.start(desk.store, 1, "ada")
    await session.send(desk.store, "ada", "task/1", once="stop")
    await bank.work()
    assert "task/1" not in await desk.cli("list", "--stuck")
    await bank.work(HOUR)
    assert "session/ada/stop and task/1 wait for each other" in await desk.cli("list", "--stuck")
    listed = await desk.cli("list", "--stuck", "--json", "task/")
    rows = [json.loads(line) for line in listed.splitlines() if line.startswith("{")]
    assert [row["workflow"] for row in rows] == ["task/1"]
