"""A form acts on the id that its page shows, whatever characters that has."""

from urllib.parse import quote

import pytest
from polling import until

from durable_core import GiveUp
from durable_flow.runtime import Run, Worker, start, status


@pytest.mark.parametrize("key", ["a\n", "a\rb", "a\r\nb", "\na%0A", "a%0A", "\t\x85 "])
async def test_an_id_survives_a_form(desk, key):
    async def load(_run: Run) -> None:
        raise GiveUp("no space")

    workflow = f"load/{key}"
    await start(desk.store, workflow)
    await Worker(desk.store).settle({"load": load})
    page = await desk.page(f"workflow?id={quote(workflow)}")
    await desk.submit(page, "revive")
    assert (await status(desk.store, workflow)).state == "due"
    await desk.submit(await desk.page(f"bulk?action=delete&prefix={quote(workflow)}"), "bulk")

    async def is_deleted():
        return await status(desk.store, workflow) is None

    await until(is_deleted)
