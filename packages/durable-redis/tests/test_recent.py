"""`recent` merges two ranges of one index: the running workflows, and the others."""

from datetime import timedelta

import pytest

from durable_redis import RedisDurable, _catalog

HOUR = timedelta(hours=1)


@pytest.mark.parametrize(("limit", "first_look"), [(1, 100), (2, 100), (4, 2)])
async def test_pages_have_each_workflow_in_order(
    durable: RedisDurable, limit: int, first_look: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also if a page ends amid the turns of one batch, or takes several requests."""
    monkeypatch.setattr(_catalog, "_FIRST_LOOK", first_look)
    for batch in ("abc", "de", "fghij"):
        for workflow in batch:
            await durable.arrive(workflow, "input", 1)
        for turn in await durable.begin(timedelta(0), HOUR, limit=len(batch)):
            if batch == "abc":
                await durable.finish(turn, 1)
    seen, before = "", None
    while page := await durable.recent(before=before, limit=limit):
        seen += "".join(one.workflow for one in page)
        assert page[-1].moved is not None
        before = page[-1].moved, page[-1].workflow
    assert seen == "jihgfedcba"
