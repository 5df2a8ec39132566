"""`durable list` with a key in place of a prefix names the option that finds it."""

import pytest

from durable_flow.runtime import start


async def test_a_key_leads_to_its_run(desk):
    await start(desk.store, "order/1006")
    assert "did you mean --contains 1006? It finds order/1006" in await desk.cli("list", "1006")
    assert "order/1006" in await desk.cli("list", "--contains", "1006")


@pytest.mark.parametrize("words", [["1007"], ["1006", "--failed"], ["order", "--asking"]])
async def test_twin_no_hint_if_that_would_find_no_more(desk, words):
    await start(desk.store, "order/1006")
    assert "--contains" not in await desk.cli("list", *words)
