"""One run for a burst of messages."""

import pytest
from shop import SECOND, Shop

from durable_conformance.testing import Messages, crash_everywhere
from durable_flow.debounce import debounce
from durable_flow.runtime import Run, send


@pytest.mark.parametrize(
    ("most", "expected"), [(None, ["abcd", "e"]), (8 * SECOND, ["abc", "d", "e"])]
)
async def test_a_burst_is_one_run(most, expected):
    """RUN-DEBOUNCE: it ends after a pause, or after `most`."""
    shop = Shop()

    async def body(run: Run):
        edits = await debounce(run, "edits", str, quiet=5 * SECOND, most=most)
        await run.step("index", shop.note, "".join(edit.value for edit in edits))

    for message, pause in zip("abcde", [3, 3, 3, 6, 6], strict=True):
        await send(shop.store, "index/1", message, start=None)
        await shop.settle(body)
        await shop.settle(body, pause * SECOND)
    assert shop.log == expected


async def test_it_survives_every_crash():
    async def body(run: Run) -> int:
        return len(await debounce(run, "edits", str, quiet=SECOND, most=9 * SECOND))

    answers = {"edits 0": Messages("a"), "edits 1": Messages("b", "c")}
    assert (await crash_everywhere(body, answers)).value == 3
