"""`durable show` and the lists say each thing about the children of a batch once."""

from datetime import UTC, datetime, timedelta

import pytest

from durable_core.contract import Listed, Written
from durable_flow._timeline.timeline import build_timeline


async def test_an_ended_child_is_listed_again_only_if_its_state_has_changed(outage):
    await outage.fail("three_parcels/1")
    shown = await outage.cli("show three_parcels/1")
    assert "STATE" not in shown
    assert "descendants: 3 failed" in shown
    await outage.do("cancel shipment/b --yes")
    tree = (await outage.cli("show three_parcels/1")).partition("STATE")[2].split("\n\n")[0]
    assert [name for name in "abc" if f"shipment/{name}" in tree] == ["b"]


async def test_a_part_of_a_tree_has_no_totals(outage):
    await outage.fail("batch/1", 21)
    for line in "show batch/1", "tree batch/1 --limit 2":
        assert "descendants:" not in await outage.cli(line)
    assert "descendants: 21 failed" in await outage.cli("tree batch/1")


@pytest.mark.slow
async def test_the_groups_of_a_batch_are_no_cause_of_their_own(outage):
    await outage.fail("batch/1", 60)
    assert "durable:children" not in await outage.cli("list --group")
    assert "2 causes" in await outage.page("failed")
    assert "durable:children" in await outage.cli("list --group --name durable:children")


@pytest.mark.parametrize(("children", "was_cut"), [("ab", False), ("a", True)])
def test_a_child_that_ends_as_a_pass_begins_interrupts_nothing(children, was_cut):
    now = datetime(2026, 1, 1, tzinfo=UTC)
    tokens = {"one": 1, **{f"ended:{child}": None for child in children}, "two": 2, "three": 3}
    history = {
        key: Written(None, now + timedelta(seconds=second), None, token, "")
        for second, (key, token) in enumerate(tokens.items())
    }
    one = Listed("batch/1", "waiting", len(history), now, now, None, None, None, None)
    passes = build_timeline(one, history, None, now).passes
    assert [seen.was_cut for seen in passes] == [False, was_cut, False]
