"""`durable send` to a key in an encrypted store, where the inbox's id leaves the message out."""

from unittest.mock import patch

import pytest
from bank import Bank
from vault import codec

from durable_conformance.memory import MemoryDurable
from durable_console._service.actions import entity_messages
from durable_console._service.reading.encoded import revealing
from durable_flow.runtime import cancel, delete


async def open_bank():
    bank = Bank(MemoryDurable(codec=codec))
    await bank.deposit("first", 100)
    await bank.work()
    return bank


@pytest.fixture
async def bank():
    return await open_bank()


async def by_hand(bank, value):
    said = await entity_messages.send(revealing(bank.store), "account/7", value, "evt", None)
    await bank.work()
    return said


async def test_the_inboxs_id_is_the_same_for_any_message():
    ids = []
    for cents in 5, 6:
        bank = await open_bank()
        with patch.object(bank.store, "deliver", wraps=bank.store.deliver) as deliver:
            assert await by_hand(bank, {"cents": cents}) == "sent"
        ids.append(deliver.call_args.kwargs["once"])
    assert ids[0] == ids[1] is not None


async def test_a_correction_replaces_a_skipped_message(bank):
    await by_hand(bank, {"cents": "five"})
    await cancel(bank.store, "account/7/evt")
    await bank.work()
    assert await by_hand(bank, {"cents": 5}) == "sent"
    assert await bank.cents() == 105


async def test_the_command_says_if_the_inbox_still_knows_the_id_of_a_deleted_request(bank):
    await by_hand(bank, {"cents": 5})
    await delete(bank.store, "account/7/evt")
    assert (await by_hand(bank, {"cents": 6})).startswith("not sent again")
    assert await bank.cents() == 105
