"""`keys` lists the keys of an entity."""

import pytest
from entity_bench import Bank, Diary

from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, entity
from durable_flow.runtime import Run, start

ODD_KEYS = ["7", "7-x", "7.5", "70", "a%2Fb", "a/b", "\U0010ffff"]


async def test_keys_come_back_as_they_were_sent():
    """RUN-ENTITY-KEYS"""
    bank = Bank()
    for key in ODD_KEYS:
        for once in 1, 2, "\U0010ffff", "\U0010ffffx":
            await bank.account.send(bank.store, key, 1, once=once)
    await bank.work()
    listed = await bank.account.keys(bank.store)
    assert sorted(listed) == sorted(ODD_KEYS)

    paged = await bank.account.keys(bank.store, limit=3)
    assert len(paged) == 3
    while page := await bank.account.keys(bank.store, after=paged[-1], limit=1):
        paged += page
    assert paged == listed


async def test_a_page_may_end_between_a_key_and_one_that_it_begins():
    """RUN-ENTITY-KEYS"""
    bank = Bank()
    keys = ["7" + "-" * length for length in range(40)]
    for key in keys:
        await bank.account.send(bank.store, key, 1, once=1)
    assert await bank.account.keys(bank.store) == keys


async def test_a_key_is_listed_while_it_has_a_state_or_a_message():
    """RUN-ENTITY-KEYS"""
    diary = Diary()
    listed = []
    for word in "hello", "end", "back":
        await diary.send(word)
        listed.append(await diary.diary.keys(diary.store))
        await diary.work()
        listed.append(await diary.diary.keys(diary.store))
    assert listed == [["1"], ["1"], ["1"], [], ["1"], ["1"]]


async def test_more_requests_cost_no_more():
    """RUN-ENTITY-KEYS"""

    async def pages_with(requests):
        bank, pages = Bank(), []
        for key in range(3):
            await bank.account.send(bank.store, key, 1, once="first")
            for once in range(requests):
                await bank.store.arrive(bank.account.id(key, once), "input", None)
        list_page = bank.store.workflows

        async def counted(**filters):
            pages.append(len(page := await list_page(**filters)))
            return page

        bank.store.workflows = counted
        assert await bank.account.keys(bank.store) == ["0", "1", "2"]
        return pages

    assert await pages_with(30) == await pages_with(300)


async def test_a_page_has_at_least_one_key():
    bank = Bank()
    with pytest.raises(ValueError, match="limit must be at least 1"):
        await bank.account.keys(bank.store, limit=0)


@pytest.mark.parametrize("limit", ["2", 1.5, True])
async def test_the_size_of_a_page_is_an_int(limit):
    bank = Bank()
    with pytest.raises(TypeError, match=r"account\.keys\(\) takes an int as limit="):
        await bank.account.keys(bank.store, limit=limit)


async def test_a_workflow_with_the_name_of_the_entity_is_no_key():
    """RUN-ENTITY-KEYS"""
    bank = Bank()
    await start(bank.store, "account/0", None)
    await bank.send(5)
    assert await bank.account.keys(bank.store, limit=1) == ["1"]


def test_a_blocking_client_lists_keys(tmp_path):
    @entity
    async def basket(run: Run, item: str) -> None: ...

    with BlockingClient(f"sqlite:///{tmp_path}/store.db") as client:
        for key in 1, 2, 3:
            client.send(basket, key, "tea", once=1)
        assert client.keys(basket) == ["1", "2", "3"]
        assert client.keys(basket, after=1, limit=1) == ["2"]
        with pytest.raises(Misconfigured, match="takes an @entity"):
            client.keys("basket")


async def test_the_advice_for_a_missing_store_has_no_key():
    with pytest.raises(Misconfigured, match=r"write account\.keys\(store\)"):
        await Bank().account.keys("7")
