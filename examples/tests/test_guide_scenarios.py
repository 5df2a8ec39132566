"""The guides' recipes whose rule needs a scenario of its own: loops, senders, deploys and stock."""

from datetime import timedelta
from uuid import uuid4

import pytest

from durable_conformance.testing import one_pass, simulate, skip_time
from durable_core.errors import DurableError
from durable_flow import (
    BlockingClient,
    Finished,
    Retry,
    Run,
    Worker,
    serve,
    workflow,
)
from examples.tests.effects import Effects
from examples.tests.pages import FormerRecipes, Page

HOUR, DAY = timedelta(hours=1), timedelta(days=1)


@pytest.mark.parametrize("is_down", [False, True])
async def test_an_approval_during_a_reminder_counts(durable, is_down):
    page, replies = FormerRecipes(), []
    request = page["request"]

    async def send_reminder() -> None:
        if not replies:
            replies.append(await page["decide_request"](durable, 1, True))
        if is_down:
            raise ConnectionError("no mail today")

    page["send_reminder"] = send_reminder
    await request.start(durable, 1)
    assert await skip_time(durable, [request], until=request.id(1)) == Finished("approved")
    assert replies == ["received"]
    assert await page["decide_request"](durable, 1, False) == "closed: approved"


async def test_an_approval_after_the_last_wait_is_refused(durable):
    page = FormerRecipes()
    request = page["request"]
    await request.start(durable, 1)
    await skip_time(durable, [request], until=request.id(1))
    assert await page["decide_request"](durable, 1, True) == "closed: gave up"


async def test_a_webhook_tells_a_late_payment_from_a_repeated_one(durable):
    page = FormerRecipes()
    order, webhook = page["order"], page["payment_webhook"]
    await order.start_many(durable, {1: "piano", 2: "stool"})
    for passed in timedelta(0), 3 * DAY, DAY:
        assert await webhook(durable, 1) == "received"
        if passed:
            await skip_time(durable, [order], until=passed)
    for _ in range(2):
        assert await webhook(durable, 2) == "too late"


@pytest.mark.parametrize("has_ended", [True, False])
async def test_a_cancelled_order_refuses_a_payment_once_it_has_ended(durable, has_ended):
    page = FormerRecipes()
    order = page["order"]
    await order.start(durable, 1, "piano")
    await Worker(durable).settle(order)
    await order.cancel(durable, 1)
    if has_ended:
        await Worker(durable).settle(order)
    reply = await page["payment_webhook"](durable, 1)
    assert reply == ("no open order" if has_ended else "received")


@pytest.mark.slow
@pytest.mark.parametrize(
    "events",
    [
        "work pay webhook",
        "cancel pay webhook",
        "work cancel pay webhook",
        "work pay webhook cancel",
        "work pay expire webhook",
        "expire pay webhook",
        "refuse pay webhook",
    ],
)
async def test_an_order_is_paid_exactly_if_it_ships(events):
    page = FormerRecipes()

    async def scenario(sim):
        books = set()

        async def ship(item: str, key: str) -> None:
            if "refuse" in events:
                raise page["Declined"]
            books.add("shipped")

        async def call_off_payment(order_id: str) -> None:
            books.add("closed")
            books.discard("paid")

        page.update(ship=ship, call_off_payment=call_off_payment)
        await page["order"].start(sim.store, 1, "piano")
        for event in events.split():
            match event:
                case "work" | "expire":
                    await sim.run(until=HOUR if event == "work" else 3 * DAY)
                case "pay" if "closed" not in books:
                    books.add("paid")
                case "webhook":
                    await page["payment_webhook"](sim.store, 1)
                case "cancel" if not sim.cancelled:
                    await page["order"].cancel(sim.store, 1)
        is_shipped = await sim.run(until="order/1") == Finished("shipped")
        assert books == ({"paid", "shipped"} if is_shipped else {"closed"})

    await simulate(scenario, [page["order"]])


@pytest.mark.slow
async def test_a_decision_counts_as_soon_as_its_request_is_sent():
    page = Page("messages")

    async def scenario(sim):
        effects = Effects(page, repeatable=["send_request"])
        await page["expense"].start(sim.store, 1)
        await sim.run(until=timedelta(0))
        if not effects.standing:
            await sim.run(until=HOUR)
        said = [await page["decide"](sim.store, 1, approved) for approved in (True, False)]
        assert said == ["thank you", "too late: it was decided otherwise"] or sim.cancelled
        assert await sim.run(until="expense/1") == Finished("approved") or sim.cancelled

    await simulate(scenario, [page["expense"]])


@pytest.mark.parametrize("seconds", [0, 10])
async def test_a_cancel_does_not_hide_the_unknown_outcome_of_a_wire(durable, clock, seconds):
    page = Page("retries")
    wire = page["wire"]

    async def send_money(account: str) -> str:
        await wire.cancel(durable, 1)
        clock.advance(timedelta(seconds=seconds))
        raise TimeoutError("no reply")

    page["send_money"] = send_money
    await wire.start(durable, 1, "ada")
    await skip_time(durable, [wire], until=HOUR)
    ended = await wire.result(durable, 1)
    assert "OutcomeUnknown" in ended.reason
    assert not ended.cancelled


async def test_a_patched_check_refunds_a_charge_without_a_record(durable):
    page, charged = Page("versioning").add_file("former_versions.py"), set()

    async def charge(customer: str, key: str) -> None:
        charged.add(key)
        raise SystemExit  # which `retry=` does not record

    async def refund(key: str) -> None:
        charged.discard(key)

    page.update(charge=charge, refund=refund)
    await page["order"].start(durable, 1, "Mallory")
    with pytest.raises(DurableError):  # no worker notes the step, as after a kill
        await one_pass(durable, "order/1", page["order"])
    assert charged
    ended = await skip_time(durable, [page["order_with_a_check"]], until="order/1")
    assert ended == Finished("undone: suspected fraud")
    assert not charged


async def test_a_patch_removes_a_step_only_for_new_workflows(durable):
    done = []

    async def audit(name: str) -> None:
        done.append(name)

    @workflow(name="order")
    async def before(run: Run) -> None:
        await run.step("audit", audit, run.workflow)
        await run.sleep("pack", DAY)

    @workflow(name="order")
    async def after(run: Run) -> None:
        if not await run.patched("no audit"):
            await run.step("audit", audit, run.workflow)
        await run.sleep("pack", DAY)

    await before.start(durable, 1)
    await Worker(durable).settle(before)
    await after.start(durable, 2)
    for key in 1, 2:
        assert await skip_time(durable, [after], until=after.id(key)) == Finished(None)
    assert done == ["order/1"]


async def test_a_busy_service_gets_its_hour(durable, clock):
    page, calls = Page("retries"), []

    async def fetch_rates() -> str:
        calls.append(clock.now())
        if len(calls) == 1:
            raise page["Busy"]("3600")
        return "rates"

    page["fetch_rates"] = fetch_rates
    await page["rates"].start(durable, 1)
    assert await skip_time(durable, [page["rates"]], until="rates/1") == Finished("rates")
    assert calls[1] - calls[0] >= HOUR


@pytest.mark.slow
@pytest.mark.parametrize("name", ["wire", "payout"])
async def test_money_without_a_key_is_never_sent_twice(name):
    page = Page("retries")

    async def scenario(sim):
        sent, effects = [], Effects(page, repeatable=["save_receipt"])

        async def send_money(account: str) -> str:
            sent.append(account)
            return "receipt"

        page["send_money"] = send_money
        await page[name].start(sim.store, 1, "ada")
        ended = await sim.run(until=page[name].id(1))
        assert sent == ["ada"] or (not sent and not isinstance(ended, Finished))
        if name == "wire" and "send 0" in await sim.store.checkpointer.load("wire/1"):
            assert effects.standing == {"save_receipt": 1}

    await simulate(scenario, [page[name]])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "step", "period"),
    [("thermometer", "save_temperature", DAY), ("subscription", "charge", 30 * DAY)],
)
async def test_a_loop_has_one_effect_in_each_period(name, step, period):
    page = Page("loops")

    async def scenario(sim):
        effects = Effects(page, keyed=[step])
        value = sim.clock.now() if name == "thermometer" else page["Contract"](uuid4(), "ada")
        await page[name].start(sim.store, 1, value)
        await sim.run(until=2.5 * period)
        count = effects.standing[step]
        assert count == 3 or (sim.cancelled and count < 3)
        assert (await page[name].result(sim.store, 1) is None) != sim.cancelled

    await simulate(scenario, [page[name]])


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["invoice", "deadline", "cancel before it begins"])
async def test_an_item_is_either_invoiced_or_released(ending):
    page = Page("starting")
    checkout = page["checkout"]

    async def scenario(sim):
        effects = Effects(page, keyed=["release"])
        await page["place_order"](sim.store, 1, "piano", 7)
        if ending == "cancel before it begins":
            await checkout.cancel(sim.store, 1)
        await sim.run(until=HOUR)
        is_sent = ending == "invoice" and not sim.cancelled
        if is_sent:
            await checkout.signal(sim.store, 1, "invoice", 9)
        is_invoiced = await sim.run(until=checkout.id(1)) == Finished("invoiced")
        assert is_invoiced == is_sent
        assert effects.standing["release"] == (0 if is_invoiced else 1)

    await simulate(scenario, [checkout])


@pytest.mark.slow
async def test_three_customers_share_two_items():
    page, customers = Page("rate-limits"), ["ada", "bob", "eve"]
    checkout = page["checkout"]

    async def scenario(sim):
        stock = {"piano": 2}

        async def count_stock(item: str) -> int:
            return stock[item]

        async def set_stock(item: str, left: int) -> None:
            stock[item] = left

        page.update(count_stock=count_stock, set_stock=set_stock)
        for customer in customers:
            await checkout.start(sim.store, customer, page["Order"](customer, "piano"))
        ends = [await sim.run(until=checkout.id(customer)) for customer in customers]
        assert ends.count(Finished("booked")) == 2
        assert stock == {"piano": 0}

    await simulate(scenario, [checkout])


@pytest.mark.slow
async def test_a_trial_is_counted_once():
    page = Page("monitoring")

    async def scenario(sim):
        page["metrics"].clear()
        await page["trial"].start(sim.store, 1)
        await sim.run(until="trial/1")
        assert page["metrics"] == {"trials": 1}

    await simulate(scenario, [page["trial"]])


@pytest.mark.parametrize(("once", "is_first"), [(None, False), ("event 1", True)])
async def test_only_a_signal_without_once_learns_that_it_is_late(durable, once, is_first):
    @workflow
    async def order(run: Run) -> bool:
        paid = await run.awaiting("paid", bool, timeout=HOUR, default=False)
        await run.sleep("archive", DAY)
        return paid

    await order.start(durable, 1)
    await skip_time(durable, [order], until=2 * HOUR)
    assert (await order.signal(durable, 1, "paid", True, once=once)).first is is_first
    assert await skip_time(durable, [order], until="order/1") == Finished(False)


@pytest.mark.slow
async def test_each_attempt_bills_the_tenant_that_its_caller_has_chosen():
    page, billed = Page("context"), set()
    client = BlockingClient(
        "sqlite:///unused.db", carry=page["capture_tenant"], step_context=page["as_tenant"]
    )

    @client.job(name="bill", retry=Retry())
    def bill(meant: str) -> None:
        billed.add((meant, page["tenant"].get()))

    @client.job(name="bill_both", retry=Retry())
    def bill_both() -> None:
        bill.delay("acme")
        with page["using"]("globex"):
            bill.delay("globex")

    async def scenario(sim):
        billed.clear()
        with page["using"]("acme"):
            await bill_both.adelay()
        await sim.run(until=HOUR)
        both = {("acme", "acme"), ("globex", "globex")}
        assert billed == both or (sim.cancelled and billed < both)

    await simulate(scenario, [bill, bill_both])


@pytest.mark.slow
async def test_the_closed_account_of_the_guide_to_encryption_is_refused():
    verification = Page("encryption")["verification"]

    async def scenario(sim):
        await verification.start(sim.store, 1, "DE-7031")
        ended = await sim.run(until=verification.id(1))
        assert "account DE-7031 is closed" in ended.reason or sim.cancelled

    await simulate(scenario, [verification])


async def test_the_codec_hides_the_errors_of_an_outage(tmp_path):
    """`simulate` has no codec, so this runs the same example on a file."""
    page, calls = Page("encryption", retry=Retry(first=timedelta(milliseconds=1))), []

    async def is_open(account: str) -> bool:
        calls.append(account)
        if len(calls) == 1:
            raise ConnectionError(f"cannot look up {account}")
        return False

    page.update(is_open=is_open)
    verification = page["verification"]
    async with serve(f"sqlite:///{tmp_path}/bank.db", verification, codec=page["codec"]) as store:
        await verification.start(store, 1, "DE-7031")
        ended = await verification.result(store, 1, wait=timedelta(minutes=1))
    assert "account DE-7031 is closed" in ended.reason
    assert calls == ["DE-7031"] * 2
    assert b"DE-7031" not in (tmp_path / "bank.db").read_bytes()
