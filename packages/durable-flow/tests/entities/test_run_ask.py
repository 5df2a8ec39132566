"""A workflow asks an entity with `run.ask`, and holds no slot while it waits."""

import asyncio
import logging
import pickle
from pathlib import Path
from unittest.mock import patch

import pytest
from asking_bench import LONGEST_LOOK, Shop
from entity_bench import DAY, HOUR, MINUTE, ONE_ATTEMPT

import durable_core
from durable_core import Finished, GiveUp
from durable_flow import BlockingRun, JsonCodec, Refused, current_store, entity, workflow
from durable_flow.runtime import Again, Run, Worker, cancel, delete, revive


async def test_a_worker_with_one_slot_serves_many_askers():
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop()
    for key in range(10):
        await shop.pay.start(shop.store, key, 1)
    await Worker(shop.store, limit=1).settle(shop.functions)
    assert {(await shop.result(shop.pay, key)).value for key in range(10)} == {*range(1, 11)}


async def test_its_shield_costs_no_marker():
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop()
    assert await shop.run(shop.pay, 5) == Finished(5)
    [asker] = await shop.store.workflows(prefix="pay/")
    assert not [
        key for key in await shop.store.checkpointer.load(asker.workflow) if "shield" in key
    ]


async def test_a_refusal_is_raised():
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop()
    assert await shop.run(shop.pay, -5) == Finished("not covered")


async def test_a_refusal_that_is_not_caught_fails_the_workflow_as_a_give_up():
    """RUN-ENTITY-RUN-ASK"""
    shop, raised = Shop(), []

    @shop.serve
    async def order(run: Run, cents: int) -> int:
        try:
            return await run.ask("pay", shop.account, 1, cents)
        except GiveUp as error:
            raised.append(pickle.loads(pickle.dumps(error)))
            raise

    assert "not covered" in (await shop.run(order, -5)).reason
    assert isinstance(raised[0], Refused)
    assert (raised[0].workflow, raised[0].reason) == (await shop.request(), "not covered")


async def test_a_refusal_that_nobody_awaits_is_logged_with_its_reason(caplog):
    """RUN-ENTITY-REFUSE"""
    shop = Shop()
    await shop.handle(-5)
    assert "account/1/-5: is refused, and leaves the state as it was: not covered" in caplog.text


async def test_a_refusal_that_a_workflow_hears_is_no_warning(caplog):
    """RUN-ENTITY-REFUSE"""
    caplog.set_level(logging.INFO, "durable_core")
    shop = Shop()
    await shop.run(shop.pay, -5)
    await shop.handle(-5)
    levels = [one.levelname for one in caplog.records if "not covered" in one.message]
    assert levels == ["INFO", "WARNING"]


class Backwards:
    """Hides values, as a codec that encrypts does."""

    def encode(self, value):
        return JsonCodec().encode(value)[::-1]

    def decode(self, encoded):
        return JsonCodec().decode(encoded[::-1])


@pytest.mark.parametrize("is_encrypted", [False, True])
async def test_a_log_without_messages_leaves_out_the_reason(is_encrypted, caplog, tmp_path):
    """RUN-ENTITY-REFUSE"""

    @entity
    async def card(run: Run, number: str) -> None:
        raise GiveUp(f"{number} is blocked")

    codec = Backwards() if is_encrypted else JsonCodec()
    async with durable_core.open(f"sqlite:///{tmp_path}/store.db", codec=codec) as store:
        await card.send(store, 1, "secret", once=1)
        await Worker(store, log_messages=is_encrypted).settle([card])
    assert "leaves the state as it was: see `durable show card/1/1`" in caplog.text
    assert "secret" not in caplog.text


@pytest.mark.parametrize("name", ["read", "cancel", "start", "child"])
async def test_a_name_may_be_a_word_that_is_reserved_before_a_colon(name):
    shop = Shop()

    @shop.serve
    async def order(run: Run, cents: int) -> int:
        return await run.ask(name, shop.account, 1, cents)

    assert await shop.run(order, 5) == Finished(5)


async def test_a_def_workflow_asks_a_def_entity():
    shop = Shop()

    @entity
    def doubler(run: BlockingRun, number: int) -> int:
        return 2 * number

    @shop.serve
    def plain(run: BlockingRun, cents: int) -> int:
        return run.ask("pay", shop.account, 1, run.ask("double", doubler, "any", cents))

    shop.functions.append(doubler)
    assert await shop.run(plain, 5) == Finished(10)


@pytest.mark.parametrize(
    "reply",
    [Path("a"), "a", None, {"durable:no-reply": ["a", "refused", "b"]}, {"durable:end": None}],
)
@pytest.mark.parametrize("is_notified", [True, False])
async def test_a_reply_comes_back_as_it_was(reply, is_notified, monkeypatch):
    """RUN-ENTITY-RUN-ASK"""
    shop, got = Shop(), []
    if not is_notified:
        monkeypatch.setattr(
            "durable_flow.entities._request.handling.with_answer", lambda report, *_: report
        )

    @entity
    async def oracle(run: Run, _: int) -> str | Path | dict[str, list[str] | None] | None:
        return reply

    @shop.serve
    async def order(run: Run, number: int) -> None:
        got.append(await run.ask("what", oracle, 1, number))
        await run.sleep("for a replay", HOUR)

    shop.functions.append(oracle)
    await shop.run(order, 1)
    await shop.work(MINUTE)
    await shop.work(HOUR)
    assert len(got) > 1
    assert got == [reply] * len(got)


async def test_the_reply_comes_after_the_calls_of_then():
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop()

    @shop.serve
    async def order(run: Run, cents: int) -> list[str]:
        await run.ask("pay", shop.account, 1, cents)
        return await run.step("receipts", shop.ids, "receipt/", returns=list[str])

    assert len((await shop.run(order, 5)).value) == 1


@pytest.mark.slow
@pytest.mark.parametrize("is_swept", [False, True])
async def test_the_message_counts_once_wherever_the_worker_dies(is_swept):
    for calls in range(200):
        shop = Shop()
        await shop.pay.start(shop.store, 1, 5)
        has_died = await shop.work_until_killed(calls)
        for _ in range(2):
            shop.clock.advance(2 * DAY)
            if is_swept and await shop.result(shop.pay) is None:
                await shop.purge()
            await shop.work()
        assert (await shop.result(shop.pay), await shop.balance()) == (Finished(5), 5), calls
        if not has_died:
            return
    pytest.fail("the worker never got through")


async def test_a_reply_outlives_retention():
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop(queue="accounts")
    await shop.run(shop.pay, 5)
    await shop.work(queue="accounts")
    await shop.purge()
    assert await shop.ids("account/1/") == []
    await shop.work()
    assert (await shop.result(shop.pay), await shop.balance()) == (Finished(5), 5)


async def test_a_kill_after_the_send_and_retention_send_nothing_twice():
    """RUN-ENTITY-RUN-ASK"""
    for calls in range(50):
        shop = Shop(queue="accounts")
        await shop.pay.start(shop.store, 1, 5)
        await shop.work_until_killed(calls)
        if await shop.ids("account/"):
            break
    await shop.work(2 * DAY, queue="accounts")
    await shop.purge()
    await shop.work()
    await shop.work(queue="accounts")
    assert (await shop.result(shop.pay), shop.booked) == (Finished(5), [5])


async def test_each_iteration_and_each_branch_sends_a_message():
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop()

    @shop.serve
    async def rounds(run: Run, left: int) -> Again[int] | None:
        await asyncio.gather(*(run.ask(name, shop.account, 1, 1) for name in "ab"))
        return Again(left - 1) if left > 1 else None

    assert (await shop.run(rounds, 3), await shop.balance()) == (Finished(None), 6)


async def test_the_once_is_the_same_after_a_restore():
    """RUN-ENTITY-RUN-ASK"""
    before, after = Shop(), Shop()
    after.clock.advance(DAY)
    for shop in before, after:
        await shop.run(shop.pay, 5)
    assert await before.request() == await after.request()


async def test_a_workflow_whose_id_comes_back_gets_the_first_reply_with_a_warning(caplog):
    shop = Shop()
    ends = []
    for cents in 5, 5, 7:
        ends.append(await shop.run(shop.pay, cents))
        await delete(shop.store, "pay/1")
        shop.clock.advance(MINUTE)
    assert ends[:2] == [Finished(5), Finished(5)]
    assert caplog.text.count("which an earlier run with this id has sent") == 1
    assert "has had a different message" in ends[2].reason
    assert shop.booked == [5]


@pytest.mark.parametrize(("before", "balance"), [("pay", 10), ("next", 5)])
async def test_a_fork_sends_again_only_if_it_begins_before_the_call(before, balance):
    shop = Shop()

    @shop.serve
    async def order(run: Run, cents: int) -> int:
        reply = await run.ask("pay", shop.account, 1, cents)
        await run.now("next")
        return reply

    await shop.run(order, 5)
    await order.fork(shop.store, 1, 2, before=before)
    await shop.work()
    assert (await shop.result(order, 2), await shop.balance()) == (Finished(balance), balance)


async def test_a_retried_workflow_does_not_send_again():
    shop, bugs = Shop(), [KeyError("a bug")]

    @shop.serve
    async def order(run: Run, cents: int) -> int:
        reply = await run.ask("pay", shop.account, 1, cents)
        if bugs:
            raise bugs.pop()
        return reply

    await shop.run(order, 5)
    await shop.purge()
    await revive(shop.store, order.id(1))
    await shop.work()
    assert (await shop.result(order), await shop.balance()) == (Finished(5), 5)


async def test_the_key_goes_on_if_the_asker_is_gone():
    shop = Shop(queue="accounts")
    await shop.run(shop.pay, 5)
    await delete(shop.store, "pay/1")
    await shop.send(7)
    await shop.work(queue="accounts")
    assert (shop.booked, await shop.ids("pay/")) == ([5, 7], [])


# A request that does not reply


async def test_a_failed_request_is_waited_for_until_it_is_retried(caplog):
    """RUN-ENTITY-RUN-ASK-LOOK"""
    shop = Shop({3: "before"})
    await shop.handle(3)
    assert await shop.run(shop.pay, 5) is None
    for _ in range(3):
        await shop.work(DAY)
    assert caplog.text.count("'account/1/3' holds up that key. Mend and retry that request") == 1
    shop.faults.clear()
    await revive(shop.store, "account/1/3")
    await shop.work()
    assert await shop.result(shop.pay) == Finished(8)


async def test_a_slow_request_is_logged_only_once_a_cancellation_waits_for_it(caplog):
    """RUN-ENTITY-RUN-ASK-LOOK"""
    shop = Shop({5: "step"})
    await shop.run(shop.pay, 5)
    await shop.work(LONGEST_LOOK)
    assert "holds up that key" not in caplog.text
    await cancel(shop.store, "pay/1")
    await shop.work(LONGEST_LOOK)
    assert "or skip it" in caplog.text


async def test_a_healthy_request_is_logged_only_after_long_and_without_advice_to_skip(caplog):
    """RUN-ENTITY-RUN-ASK-LOOK"""
    shop = Shop()

    @entity
    async def audit(run: Run, _: int) -> None:
        await run.sleep("audit", DAY)

    @shop.serve
    async def order(run: Run, cents: int) -> None:
        await run.ask("audit", audit, 1, cents)

    shop.functions.append(audit)
    await shop.run(order, 5)
    await cancel(shop.store, "order/1")
    await shop.work(2 * MINUTE)
    assert "holds up that key" not in caplog.text
    for _ in range(3):
        await shop.work(LONGEST_LOOK)
    assert caplog.text.count("holds up that key. It has been open for long") == 1
    assert "skip" not in caplog.text


async def test_a_skipped_request_is_a_refusal_within_ten_minutes():
    """RUN-ENTITY-RUN-ASK-LOOK"""
    shop = Shop({5: "before"})
    await shop.run(shop.pay, 5)
    await shop.work(DAY)
    await cancel(shop.store, await shop.request())
    await shop.work()
    await shop.work(LONGEST_LOOK)
    assert await shop.result(shop.pay) == Finished("skipped")


async def test_a_skip_without_a_reason_still_explains_the_failure_of_the_workflow():
    shop = Shop({5: "before"})

    @shop.serve
    async def order(run: Run, cents: int) -> int:
        return await run.ask("pay", shop.account, 1, cents)

    await shop.run(order, 5)
    await cancel(shop.store, await shop.request())
    await shop.work()
    await shop.work(LONGEST_LOOK)
    assert "the request of 'pay' was skipped" in (await shop.result(order)).reason


@pytest.mark.parametrize("is_whole_key", [False, True])
async def test_a_deletion_fails_the_workflow_and_sends_nothing_again(is_whole_key):
    """RUN-ENTITY-RUN-ASK-LOOK"""
    shop = Shop({5: "before"})
    await shop.run(shop.pay, 5)
    shop.faults.clear()
    await delete(shop.store, "account/1" if is_whole_key else await shop.request())
    await shop.work()
    await shop.work(LONGEST_LOOK)
    assert "was deleted" in (await shop.result(shop.pay)).reason
    assert shop.booked == []


async def test_a_request_that_is_swept_before_its_line_answers_is_not_taken_for_deleted():
    """RUN-ENTITY-RUN-ASK-LOOK"""
    shop = Shop(queue="accounts")
    await shop.run(shop.pay, 5)
    with patch("durable_flow.entities._request.calls.starts_carry", side_effect=ConnectionError):
        await shop.work(queue="accounts")
    await shop.purge()
    assert await shop.ids("account/1/") == []
    await shop.work(LONGEST_LOOK)
    assert await shop.result(shop.pay) is None
    await shop.work(queue="accounts")
    await shop.work()
    assert await shop.result(shop.pay) == Finished(5)


# Mistakes


@pytest.mark.parametrize("is_in_child", [False, True])
async def test_an_entity_cannot_ask(is_in_child):
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop()

    @entity(retry=ONE_ATTEMPT)
    async def payment(run: Run, cents: int) -> None:
        if is_in_child:
            await run.child("pay", shop.pay, 1, cents)
        else:
            await run.ask("pay", shop.account, 1, cents)

    shop.functions.append(payment)
    await payment.send(shop.store, 1, 5, once=1)
    await shop.work()
    assert "send with then()" in (await shop.status("payment/1/1")).reason
    assert await shop.ids("account/") == []


@pytest.mark.parametrize(
    ("call", "advice"),
    [
        (lambda run, shop: run.ask("pay", shop.account, 1, "five"), "does not take this message"),
        (lambda run, shop: run.ask("pay", shop.account, "", 5), "empty"),
        (lambda run, shop: run.ask("sleep:pay", shop.account, 1, 5), "sleep:pay"),
        (lambda run, shop: run.ask("pay", shop.pay, 2, 5), "takes an @entity"),
        (lambda run, shop: run.child("pay", shop.account, 1, 5), "run.ask(name, account, key"),
        (lambda run, shop: shop.account.ask(run, 1, 5, once=1), "run.ask(name, account, key"),
    ],
)
async def test_a_wrong_call_fails_before_it_records_or_sends(call, advice):
    shop = Shop()

    @shop.serve
    async def order(run: Run, _: int) -> None:
        await call(run, shop)

    assert advice in (await shop.run(order, 0)).reason
    assert await shop.ids() == ["order/1"]
    assert not any("pay" in key for key in await shop.store.checkpointer.load("order/1"))


async def test_a_step_cannot_ask_and_sends_nothing():
    """RUN-ENTITY-RUN-ASK"""
    shop = Shop()

    @shop.serve
    async def order(run: Run, cents: int) -> int:
        async def charge() -> int:
            return await run.ask("pay", shop.account, 1, cents)

        return await run.step("charge", charge)

    assert "only the workflow function can do" in (await shop.run(order, 5)).reason
    assert await shop.ids() == ["order/1"]


@pytest.mark.parametrize("end", [delete, cancel])
async def test_a_workflow_that_has_the_id_of_the_key_gets_no_message(end):
    shop = Shop()

    @workflow(name="account")
    async def older(run: Run) -> None:
        await run.sleep("wait", DAY)

    old_queue = shop.store.in_queue("old")
    await older.start(old_queue, 1)
    await Worker(old_queue).settle([older])
    assert (
        "'account/1' belongs to a workflow that is no entity"
        in (await shop.run(shop.pay, 5)).reason
    )
    assert "asker" not in str(await shop.store.checkpointer.load("account/1"))
    await end(old_queue, "account/1")
    await Worker(old_queue).settle([older])
    await revive(shop.store, "pay/1")
    await shop.work()
    assert await shop.result(shop.pay) == Finished(5)


async def test_a_repeated_name_is_reported_as_it_was_written():
    shop = Shop()

    @shop.serve
    async def order(run: Run, cents: int) -> None:
        for _ in range(2):
            await run.ask("pay", shop.account, 1, cents)

    assert "uses the name 'pay' for two calls" in (await shop.run(order, 5)).reason
    assert shop.booked == [5]


async def test_a_call_that_is_not_awaited_fails_the_workflow():
    shop = Shop()

    @shop.serve
    async def order(run: Run, cents: int) -> None:
        run.ask("pay", shop.account, 1, cents)

    assert "write `await run.ask('pay', ...)`" in (await shop.run(order, 5)).reason


async def test_the_timeout_of_an_ask_in_a_step_names_the_cure():
    shop = Shop(queue="accounts")

    async def pay(cents: int) -> int:
        asking = asyncio.create_task(shop.account.ask(current_store(), 1, cents, once=1))
        while not (await asyncio.wait([asking], timeout=0))[0]:
            shop.clock.advance(MINUTE / 60)
        return asking.result()

    @shop.serve
    async def order(run: Run, cents: int) -> int:
        return await run.step("pay", pay, cents)

    assert "`await run.ask(name, entity, key, message)`" in (await shop.run(order, 5)).reason
