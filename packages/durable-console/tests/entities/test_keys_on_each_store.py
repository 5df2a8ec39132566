"""An operator finds a key on a real store, and makes up for a missed event."""

import asyncio
import json

import pytest
from bank import Bank
from click.testing import CliRunner

import durable_core
from durable_console._cli import main


@pytest.mark.slow
async def test_a_listed_key_takes_an_event_once(url):
    async def cli(*words):
        return (await asyncio.to_thread(CliRunner().invoke, main, [*words, "--store", url])).stdout

    async with durable_core.open(url) as store:
        bank = Bank(store)
        for key in "acme", "acme shop", "shop/eu":
            await bank.deposit("first", 100, key=key)
        await bank.hold_up("before", key="100%")
        listed = map(json.loads, (await cli("keys", "account", "--json")).splitlines())
        assert {one["key"]: one["condition"] for one in listed} == {
            "100%": "held up",
            **dict.fromkeys(["acme", "acme shop", "shop/eu"], "idle"),
        }
        event = '{"cents": 5}', "--kind", "Deposit", "--once", "missed"
        assert await cli("send", "account/shop/eu", *event) == "sent\n"
        await bank.deposit("missed", 5, key="shop/eu")
        await bank.work()
        assert await bank.cents("shop/eu") == 105
