"""What tags and priorities leave in Redis when their workflow goes, however it goes."""

import asyncio
from datetime import timedelta

import pytest

from durable_core.contract import Start
from durable_redis import RedisDurable

HOUR, NOW = timedelta(hours=1), timedelta(0)
TAGS = {"customer": "7"}


async def finished(durable, workflow):
    await durable.start_many([Start(workflow, tags=TAGS, ahead=HOUR)])
    (turn,) = await durable.begin(NOW, HOUR)
    await durable.finish(turn, "done")


async def lose_keys(client, durable, workflow):
    """Does what an expiry does, and the delete of a release that knows no tags."""
    await client.delete(*durable._layout.names(workflow)[:4])


async def ids(durable, **filters):
    return [one.workflow for one in await durable.workflows(**filters)]


@pytest.mark.parametrize("expires", [True, False])
async def test_retention_leaves_no_tag_and_no_priority(durable, client, namespace, expires):
    """Also for a workflow that finished under a store without it. [DUR-RETENTION] [TAG-KEPT]"""
    async with RedisDurable(
        client, namespace=namespace, retention=timedelta(milliseconds=1)
    ) as store:
        await finished(store if expires else durable, "w")
        gone = [f"{{{namespace}}}:{name}" for name in ("tags", "tag-index", "i", "f", "r:w")]
        while await client.exists(*gone):
            await store.begin(NOW, HOUR)
            await asyncio.sleep(0.002)
        assert await store.tags_of("w") == {}
        assert await client.exists(f"{{{namespace}}}:q:default:p") == 0


async def test_a_reused_id_has_nothing_of_an_expired_workflow(durable, client):
    """And the sweep does not take it for finished. [TAG-KEPT] [CAT-SWEEP]"""
    await finished(durable, "w")
    await lose_keys(client, durable, "w")
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    assert turn.holder.at - turn.delivery.due < HOUR
    assert await durable.tags_of("w") == {}
    assert await ids(durable, tags=TAGS) == []
    await durable.tag(turn.holder, {"other": "1"})
    await durable.pause(turn, None)
    assert await durable.sweep(await durable.scheduler.now()) == 0
    assert await durable.tags_of("w") == {"other": "1"}
    assert await ids(durable, tags=TAGS) == []


async def test_the_priority_of_a_workflow_outlives_its_worker(client, namespace):
    """[STA-AHEAD] [QUE-LAPSES]"""
    async with RedisDurable(client, namespace=namespace, lease=timedelta(milliseconds=20)) as store:
        await store.start_many([Start("plain"), Start("urgent", ahead=HOUR)])
        (lost,) = await store.begin(NOW, HOUR)
        while await ids(store, state="due") != ["plain", "urgent"]:  # noqa: ASYNC110 - only time tells
            await asyncio.sleep(0.005)
        (again,) = await store.begin(NOW, HOUR)
        assert lost.holder.workflow == again.holder.workflow == "urgent"
        assert again.delivery.lapses == 1


async def test_a_priority_does_not_make_a_workflow_look_late(durable):
    """[STA-AHEAD] [CAT-DUE] [QUE-LIST]"""
    began = await durable.scheduler.now()
    await durable.start_many([Start("plain")])
    await durable.start_many([Start(f"urgent/{number}", ahead=HOUR) for number in range(300)])
    assert await durable.due(began - HOUR / 2) == []
    (first,) = await durable.due(began + HOUR, limit=1)
    (queue,) = await durable.queues()
    assert (first.workflow, queue.due, queue.oldest) == ("plain", 301, first.due)
    assert min(one.due for one in await durable.workflows(prefix="urgent/")) >= first.due >= began
    turn, *_ = await durable.begin(NOW, HOUR)
    assert turn.holder.workflow.startswith("urgent/")
    assert turn.delivery.due >= began


async def test_a_search_goes_on_past_pages_without_a_match(durable):
    """[TAG-FIND] [TAG-CONTAINS]"""
    tags = [{"even": str(number % 2), "third": str(number % 3)} for number in range(300)]
    await durable.start_many([Start(f"w{n:03}", tags=one) for n, one in enumerate(tags)])
    assert await ids(durable, contains="299", limit=1) == ["w299"]
    both = {"even": "1", "third": "2"}
    assert await ids(durable, tags=both, contains="29", after="w029", limit=2) == ["w293", "w299"]
    assert await ids(durable, tags=both, prefix="w1", state="due", limit=2) == ["w101", "w107"]
    assert await ids(durable, tags=both, state="waiting") == []
