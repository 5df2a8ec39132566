"""The subscription service by its requests: in simulated time, and with workers that are killed."""

import asyncio
import signal
import sys
from datetime import timedelta

import httpx
import pytest
from fastapi.testclient import TestClient

import durable_flow
from durable_conformance.testing import simulate
from durable_flow.runtime import delete
from examples.subscriptions import billing, service
from examples.subscriptions.provider import Provider
from examples.tests.redelivery import NO_FAULTS

HOUR, DAY = timedelta(hours=1), timedelta(days=1)
FUNCTIONS = [billing.subscription, billing.charge, billing.mail]
TRIAL, ENDED = "mail: Your trial has begun", "mail: Your subscription has ended"


def paid(invoice):
    return [f"charge {invoice}", f"mail: Invoice {invoice} is paid"]


def reminder(invoice):
    return f"mail: Please pay invoice {invoice}"


class Customer:
    """Sends each request twice, and then every older one again."""

    def __init__(self, store, provider, number=1):
        service.app.state.store = store
        self.number, self._provider, self._sent = number, provider, []

    async def click(self, action):
        return await self._deliver(
            f"/customers/{self.number}/{action}?click_id={len(self._sent)}", None
        )

    async def report(self, kind, invoice):
        event = {"id": str(len(self._sent)), "type": kind, "invoice": invoice}
        await self._deliver("/webhooks", {**event, "customer": self.number})

    async def status(self):
        return (await self._call("GET", f"/customers/{self.number}")).json()["status"]

    def done(self):
        return sorted(self._provider.done_for(str(self.number)))

    async def _deliver(self, path, body):
        reply = await self._post(path, body)
        self._sent.insert(0, (path, body, reply))
        for older_path, older_body, first_reply in self._sent:
            assert await self._post(older_path, older_body) == first_reply
        return reply

    async def _post(self, path, body):
        for _ in range(100):
            response = await self._call("POST", path, body)
            if response.status_code != 504:
                break
        return response.raise_for_status().text.strip('"')

    async def _call(self, method, path, body=None):
        transport = httpx.ASGITransport(service.app)
        async with httpx.AsyncClient(transport=transport, base_url="http://test") as web:
            return await web.request(method, path, json=body)


@pytest.fixture
def play(tmp_path, monkeypatch):
    """Returns a function that simulates a story, which gets the simulation and a customer."""

    async def play(story, skip=NO_FAULTS):
        async def scenario(sim):
            (path := tmp_path / "provider.db").unlink(missing_ok=True)
            provider = Provider(str(path))
            monkeypatch.setattr(billing, "provider", sim.service(provider, raises=TimeoutError))
            await story(sim, Customer(sim.store, provider))

        await simulate(scenario, FUNCTIONS, skip=skip)

    return play


async def test_a_cancelled_trial_is_never_charged_and_is_not_given_again(play):
    async def story(sim, customer):
        assert await customer.click("subscribe") == "trial"
        assert await customer.click("cancel") == "trial"
        await sim.run(until=60 * DAY)
        assert (await customer.status(), customer.done()) == ("ended", sorted([TRIAL, ENDED]))
        assert await customer.click("subscribe") == "charging"

    await play(story)


@pytest.mark.parametrize(
    "skip",
    [
        pytest.param(NO_FAULTS, id="plain"),
        # A test below kills real workers.
        pytest.param(
            ["cancel", "crash"], id="faults", marks=[pytest.mark.slow, pytest.mark.timeout(300)]
        ),
    ],
)
async def test_a_payment_in_the_grace_period_counts_and_a_late_failure_does_not(play, skip):
    async def story(sim, customer):
        await customer.click("subscribe")
        await sim.run(until=15 * DAY)
        await customer.report("failed", 1)
        await sim.run(until=6 * DAY)
        assert await customer.status() == "past due"
        await customer.report("paid", 1)
        await sim.run(until=24 * DAY)
        await customer.report("failed", 1)
        await sim.run(until=HOUR)
        assert await customer.status() == "charging"
        assert customer.done() == sorted([TRIAL, reminder(1), *paid(1), "charge 2"])

    await play(story, skip)


async def test_an_invoice_without_a_webhook_ends_the_subscription_until_it_is_paid(play):
    async def story(sim, customer):
        await customer.click("subscribe")
        await sim.run(until=90 * DAY)
        assert await customer.click("subscribe") == "ended"
        await customer.report("paid", 1)
        await sim.run(until=29 * DAY)
        assert await customer.status() == "active"
        assert customer.done() == sorted([TRIAL, reminder(1), ENDED, *paid(1)])

    await play(story)


async def test_an_outage_of_the_workers_does_not_shorten_the_grace_period(play):
    async def story(sim, customer):
        await customer.click("subscribe")
        await sim.run(until=15 * DAY)
        await customer.report("failed", 1)
        sim.clock.advance(10 * DAY)
        await sim.run(until=6 * DAY)
        assert await customer.status() == "past due"

    await play(story)


async def test_a_webhook_that_is_repeated_after_retention_buys_no_second_month(play):
    async def story(sim, customer):
        await customer.click("subscribe")
        await sim.run(until=15 * DAY)
        await customer.report("paid", 1)
        await sim.run(until=5 * DAY)
        assert await delete(sim.store, billing.subscription.id(1, "event-1"))
        await customer.click("cancel")
        await sim.run(until=25 * DAY)
        assert customer.done() == sorted([TRIAL, *paid(1), ENDED])

    await play(story)


def test_the_service_runs_its_own_worker_and_refuses_a_reused_click(store, tmp_path, monkeypatch):
    monkeypatch.setattr(service, "URL", store)
    monkeypatch.setattr(billing, "provider", Provider(str(tmp_path / "provider.db")))
    with TestClient(service.app) as web:
        assert web.post("/customers/1/subscribe?click_id=a").json() == "trial"
        assert web.post("/customers/1/cancel?click_id=a").status_code == 409
        assert web.post("/customers/1/cancel?click_id=").status_code == 422
        assert web.get("/customers/1").json()["renews"] is True


async def keep_a_worker(points, exit_codes):
    """Starts a worker for each point at which one dies, and then one that lives."""
    for point in [*points, "0"]:
        command = [sys.executable, "-m", "examples.tests.dying_billing", point]
        worker = await asyncio.create_subprocess_exec(*command)
        try:
            exit_codes.append(await worker.wait())
        finally:
            if worker.returncode is None:
                worker.kill()
            await worker.wait()
    raise AssertionError(f"the last worker has ended: {exit_codes}")


async def until_done(customer, what):
    while what not in customer.done():  # noqa: ASYNC110 - another process does it
        await asyncio.sleep(0.05)


async def pay_twice_and_lapse(customer):
    await customer.click("subscribe")
    for invoice in 1, 2:
        await until_done(customer, f"charge {invoice}")
        for kind in "failed", "paid", "failed":
            await customer.report(kind, invoice)
    await until_done(customer, reminder(3))
    return [TRIAL, *paid(1), *paid(2), "charge 3", reminder(1), reminder(2), reminder(3)]


async def pay_once_and_cancel(customer):
    await customer.click("subscribe")
    await until_done(customer, reminder(1))
    await customer.click("cancel")
    await customer.report("paid", 1)
    await until_done(customer, "mail: Invoice 1 is paid")
    return [TRIAL, reminder(1), *paid(1)]


async def check_books(story, customer):
    """On a busy machine a payment comes after the end, so a subscription may end several times."""
    expected = await story(customer)
    while await customer.status() != "ended":  # noqa: ASYNC110
        await asyncio.sleep(0.05)
    for what in [*expected, ENDED]:
        await until_done(customer, what)
    assert [what for what in customer.done() if what != ENDED] == sorted(expected)


@pytest.mark.slow
@pytest.mark.timeout(300)
async def test_each_charge_and_mail_happens_once_while_workers_are_killed(
    store, tmp_path, monkeypatch
):
    provider = Provider(str(tmp_path / "provider.db"))
    monkeypatch.setenv("DURABLE_URL", store)
    monkeypatch.setenv("PROVIDER", provider.path)
    monkeypatch.setenv("SECONDS_PER_DAY", "0.02")
    points, exit_codes = ["5", "effect", "19", "effect"], []

    async with durable_flow.open(store) as opened, asyncio.TaskGroup() as group:
        workers = group.create_task(keep_a_worker(points, exit_codes))
        await asyncio.gather(
            check_books(pay_twice_and_lapse, Customer(opened, provider, 1)),
            check_books(pay_once_and_cancel, Customer(opened, provider, 2)),
        )
        workers.cancel()
    assert exit_codes == [-signal.SIGKILL] * len(points)
