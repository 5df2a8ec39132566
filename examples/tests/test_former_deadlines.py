"""A deadline that the sender checks: the result and each reply agree, whenever workers run."""

from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from sqlalchemy import create_engine, text

from durable_conformance.testing import crash_everywhere, simulate, skip_time
from durable_flow import Again, BlockingClient, Finished, NotAsked, Run, Worker, workflow
from durable_flow.runtime import delete
from examples.tests.pages import FormerRecipes
from examples.tests.redelivery import NO_FAULTS, redeliver

SECOND, HOUR, DAY = timedelta(seconds=1), timedelta(hours=1), timedelta(days=1)
PAST, FUTURE = datetime(2000, 1, 1, tzinfo=UTC), datetime(2100, 1, 1, tzinfo=UTC)


def with_a_reminder(page):
    @workflow
    async def offer(run: Run, closes: datetime) -> str | None:
        left = closes - HOUR - await run.now("opened")
        buyer = await run.awaiting("buyer", str | None, timeout=left, default="")
        if buyer != "":
            return buyer
        await run.step("remind", page["send_reminder"])
        left = closes + page["MARGIN"] - await run.now("reminded")
        return await run.awaiting("buyer", str | None, timeout=left, default=None)

    return offer


@pytest.mark.parametrize("reminds", [False, True])
@pytest.mark.parametrize("workers", ["run", "stop", "have not begun"])
@pytest.mark.parametrize(("seconds_late", "buyer"), [(-1, "ada"), (0, None), (3600, None)])
async def test_each_click_is_told_the_result(seconds_late, buyer, workers, reminds):
    page = FormerRecipes()
    if reminds:
        page["offer"] = with_a_reminder(page)
    reply = "sold to ada" if buyer else "closed"

    async def scenario(sim):
        closes = sim.clock.now() + DAY
        clicks_at = closes + seconds_late * SECOND
        accept = partial(page["accept_offer"], sim.store, 1, closes)
        await page["offer"].start(sim.store, 1, closes)
        if workers != "have not begun":
            await sim.run(until=HOUR if workers == "stop" else clicks_at - sim.clock.now())
        if workers != "run":
            sim.clock.advance(clicks_at - sim.clock.now())
        assert [await accept("ada"), await accept("bob")] == [reply, reply]
        sim.clock.advance(HOUR)
        assert await redeliver(sim, accept, ["ada", "bob"]) == [reply, reply]
        assert await page["offer"].result(sim.store, 1) == Finished(buyer)

    await simulate(scenario, [page["offer"]], skip=NO_FAULTS)


@pytest.mark.parametrize(
    ("name", "value", "sender", "arguments", "reply"),
    [
        ("offer", [FUTURE], "accept_offer", [FUTURE, "ada"], "sold to ada"),
        ("order", ["tea"], "payment_webhook", [], "received"),
        ("basket", [], "add_item", ["tea", "click"], "added"),
    ],
)
async def test_an_unknown_workflow_is_not_called_closed(
    durable, name, value, sender, arguments, reply
):
    page = FormerRecipes()
    flow, send = page[name], partial(page[sender], durable, 1, *arguments)
    with pytest.raises(NotAsked, match="there is no workflow"):
        await send()
    await flow.start(durable, 1, *value)
    assert await send() == reply
    await skip_time(durable, [flow], until=flow.id(1))
    assert await send() == reply
    await delete(durable, flow.id(1))
    with pytest.raises(NotAsked, match="there is no workflow"):
        await send()


async def test_a_buyer_of_the_wrong_type_is_not_told_closed(durable):
    page = FormerRecipes()
    await page["offer"].start(durable, 1, FUTURE)
    await Worker(durable).settle(page["offer"])
    with pytest.raises(NotAsked, match="has to be"):
        await page["accept_offer"](durable, 1, FUTURE, 7)


@pytest.mark.parametrize("workers_run", [True, False])
@pytest.mark.parametrize(("days_late", "buyer"), [(1, "ada"), (3, None)])
async def test_a_webhook_counts_by_the_time_of_its_event(days_late, buyer, workers_run):
    page = FormerRecipes()

    async def scenario(sim):
        due = sim.clock.now() + DAY
        signed = {"bob": due, "ada": due - SECOND}  # the late event is delivered first

        async def report(name):
            await page["open_for_signing"](sim.store, 1, due)
            return await page["on_signed"](sim.store, 1, due, name, signed[name])

        await page["open_for_signing"](sim.store, 1, due)
        if workers_run:
            await sim.run(until=DAY + days_late * DAY)
        else:
            sim.clock.advance(DAY + days_late * DAY)
        replies = ["too late", "sold to ada" if buyer else "closed"]
        assert [await report(name) for name in signed] == replies
        assert await redeliver(sim, report, signed) == replies
        assert await page["offer"].result(sim.store, 1) == Finished(buyer)

    await simulate(scenario, [page["offer"]], skip=NO_FAULTS)


@pytest.mark.parametrize("buyer", ["ada", None])
async def test_a_crash_changes_no_verdict(buyer):
    survived = await crash_everywhere(FormerRecipes()["offer"], {"buyer": buyer}, value=FUTURE)
    assert survived.value == buyer


async def test_a_child_keeps_the_value_of_its_round_after_again(durable, clock):
    page, closes = FormerRecipes(), clock.now() + DAY

    @workflow
    async def rounds(run: Run, number: int) -> Again[int]:
        await run.child("offer", page["offer"], number, closes)
        return Again(number + 1)

    await rounds.start(durable, 1, 1)
    for number, buyer, winner in (1, "ada", "ada"), (1, "bob", "ada"), (2, "bob", "bob"):
        await skip_time(durable, [rounds, page["offer"]], until=HOUR)
        assert await page["accept_offer"](durable, number, closes, buyer) == f"sold to {winner}"


@pytest.mark.parametrize("kind", ["sqlite", pytest.param("postgres", marks=pytest.mark.slow)])
def test_the_reply_is_true_inside_a_transaction(request, store, kind):
    offer, url = FormerRecipes()["offer"], store
    if kind == "postgres":
        url = request.getfixturevalue("postgres_database").replace(":", "+psycopg:", 1)
    engine = create_engine(url)
    request.addfinalizer(engine.dispose)

    def accept(number, closes, buyer):
        with engine.begin() as connection:
            connection.execute(text("CREATE TABLE IF NOT EXISTS clicks (number int)"))
            connection.execute(text("INSERT INTO clicks VALUES (1)"))
            is_open = client.call(lambda store: store.scheduler.now()) < closes
            value = buyer if is_open else None
            return (
                client.joined(connection).signal(offer, number, "buyer", value, once="buyer").value
            )

    with BlockingClient(url) as client:
        client.start_many(offer, {1: FUTURE, 2: PAST})
        for _ in range(2):  # without a worker, and after the end
            assert accept(1, FUTURE, "ada") == "ada"
            assert accept(1, FUTURE, "bob") == "ada"
            assert accept(1, PAST, "ada") == "ada"
            assert accept(2, PAST, "ada") is None
            client.call(lambda store: Worker(store).settle(offer))
        assert [client.result(offer, key) for key in (1, 2)] == [Finished("ada"), Finished(None)]
