"""Repeats the Django shop's webhook. It runs in a process of its own, with the shop's settings."""

from datetime import timedelta

from asgiref.sync import sync_to_async
from django.test import TestCase

from durable_flow.django.testing import simulate
from examples.django_shop.workflows import subscription
from examples.tests.redelivery import NO_FAULTS, redeliver

DAY = timedelta(days=1)


class WebhookTest(TestCase):
    def test_a_payment_counts_only_for_its_own_invoice(self):
        get, post = sync_to_async(self.client.get), sync_to_async(self.client.post)

        async def pay(invoice):
            return (await post(f"/invoices/{invoice}/paid")).status_code

        async def are_paid():
            return [one["is_paid"] for one in (await get("/accounts/1")).json()["invoices"]]

        async def scenario(sim):
            await post("/accounts", {"email": "ada@example.com"})
            await sim.run(until=DAY)
            assert await redeliver(sim, pay, [1]) == [200]

            await sim.run(until=30 * DAY)
            assert await redeliver(sim, pay, [1]) == [200]
            assert await are_paid() == [True, False]
            assert await redeliver(sim, pay, [2, 1]) == [200, 200]

            await post("/accounts/1/cancel")
            await sim.run(until=DAY)
            await post("/accounts", {"email": "ada@example.com"})
            assert await redeliver(sim, pay, [1, 2]) == [200, 200]
            assert await are_paid() == [True, True, False]

        simulate(scenario, [subscription], skip=NO_FAULTS)
