"""DUR104 finds the coroutines that a worker refuses in `asyncio.as_completed`, and no tasks."""

import pytest

from checked_shop import codes, write_shop

COLLECTIONS = {
    "list": "given = [ITEM for item in items]",
    "display": "item = 1; given = (ITEM, ITEM)",
    "append": "given = []\nfor item in items: given.append(ITEM)",
    "add": "given = set()\nfor item in items: given.add(ITEM)",
    "extend": "given = []\ngiven.extend(ITEM for item in items)",
    "converted": "given = list(ITEM for item in items)",
    "joined": "given = [] + [ITEM for item in items]",
    "unpacked": "given = [*(ITEM for item in items)]",
    "unpacked in a comprehension": "given = [*[ITEM] for item in items]",
}
ITEMS = [
    ("ask(item)", ["DUR104"]),
    ("asyncio.wait_for(ask(item), 5)", ["DUR104"]),
    ("asyncio.create_task(ask(item))", []),
]


def found_in(folder, setup, given="given", loop="for"):
    body = (
        "async def ask(item) -> str:\n"
        "    return await run.step(f'quote {item}', quote, item)\n"
        f"{setup}\n"
        f"{loop} offer in asyncio.as_completed({given}):\n"
        "    await offer\n"
    )
    return codes(write_shop(folder, body))


@pytest.mark.parametrize(("item", "found"), ITEMS)
@pytest.mark.parametrize("setup", COLLECTIONS.values(), ids=COLLECTIONS)
def test_it_follows_the_collection(tmp_path, setup, item, found):
    assert found_in(tmp_path, setup.replace("ITEM", item)) == found


@pytest.mark.parametrize(("item", "found"), ITEMS)
def test_it_follows_the_values_of_a_dict_into_an_async_for(tmp_path, item, found):
    setup = f"given = {{item: {item} for item in items}}"
    assert found_in(tmp_path, setup, "given.values()", "async for") == found


def test_coroutines_that_are_wrapped_later_are_right(tmp_path):
    setup = (
        "given = []\n"
        "for item in items: given.append(ask(item))\n"
        "given = [asyncio.create_task(one) for one in given]"
    )
    assert found_in(tmp_path, setup) == []
