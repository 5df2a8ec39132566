"""The overview and `doctor` name the keys that are held up, and no idle one."""

from bank import HOUR
from desk import text_of

from durable_console._service.reading import held_up_keys, queries
from durable_console.doctor import examined
from durable_core import GiveUp
from durable_flow import entity
from durable_flow.runtime import Run, start


async def test_the_overview_and_the_doctor_name_a_key_and_count_the_others(desk, bank):
    await bank.hold_up("before")
    await bank.hold_up("after", key=8)
    await bank.deposit("first", 1, key=9)
    await bank.work()
    others = "So is 1 more key of account."
    page = await desk.page("overview")
    assert f"The entity account/7 is held up. {others}" in text_of(page)
    assert 'href="workflow?id=account/7"' in page
    assert await desk.verdicts(f"`durable show account/7` says what to do. {others}") == ["note"]


async def test_a_request_that_retries_counts_after_a_minute(desk, bank):
    await bank.hold_up("retried")
    assert await desk.verdicts("is held up") == []
    await bank.work(queries.LATE)
    assert text_of(await desk.page("overview")).count("1 entity is held up") == 1


async def test_idle_keys_need_no_attention(desk, bank, monkeypatch):
    monkeypatch.setattr(queries, "_SAMPLE", 2)

    @entity
    async def counter(run: Run, message: int, state: list[int]) -> None:
        state.append(message)

    bank.functions["counter"] = counter
    for key in range(5):
        await counter.send(desk.store, key, 1, once="a")
        await bank.deposit("first", 1, key=key)
    await bank.work()
    await bank.work(48 * HOUR)
    assert "Nothing needs attention" in await desk.page("overview")
    assert "counter/" not in await desk.cli("list", "--stuck")
    assert [one for one in await examined(desk.store) if "wait" in one.said] == []


async def test_many_failures_neither_hide_an_entity_nor_cost_more_reads(desk, bank, monkeypatch):
    async def abandoned(_run):
        raise GiveUp("no")

    bank.functions["abandoned"] = abandoned
    for number in range(30):
        await start(desk.store, f"abandoned/{number}/part", None)
    for key in range(3):
        await bank.hold_up("before", key=key)
    monkeypatch.setattr(held_up_keys, "_PAGE", 2)
    monkeypatch.setattr(held_up_keys, "_MOST_PAGES", 3)
    (found,), are_all = await held_up_keys.find_held_up_keys(desk.store)
    assert (found.others, are_all) == ("So is at least 1 more key of account.", True)

    monkeypatch.setattr(held_up_keys, "_MOST_PAGES", 1)
    assert await desk.verdicts("whether every entity that is held up") == ["unknown"]
