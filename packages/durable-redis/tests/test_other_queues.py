"""A client of another queue reaches a workflow that has not run yet."""

from datetime import timedelta

import pytest

from durable_flow.runtime import status
from durable_redis import RedisDurable

NOW, HOUR = timedelta(0), timedelta(hours=1)


@pytest.fixture
async def mail(client, namespace):
    async with RedisDurable(client, namespace=namespace, queue="mail") as store:
        yield store


async def start_without_noting_the_queue(store):
    """Leaves a start that has not noted its queue in the claim, as old data has them."""
    await store.checkpointer.supply("w", "input", None)
    await store.scheduler.make_due("w")


async def test_its_status_names_its_queue(durable, mail):
    await mail.arrive("w", "input", None)
    assert (await status(durable, "w")).other_queue == "mail"


async def test_one_that_an_older_client_has_started_is_deleted(durable, mail):
    await start_without_noting_the_queue(mail)
    await durable.delete("w")
    assert await mail.begin(NOW, HOUR) == []


async def test_one_that_has_only_a_wakeup_is_deleted(durable, mail):
    await mail.scheduler.make_due("w")
    await durable.delete("w")
    assert await mail.begin(NOW, HOUR) == []


async def test_one_that_an_older_client_has_started_stays_in_its_queue(durable, mail):
    await start_without_noting_the_queue(mail)
    await durable.arrive("w", "approved", True)
    await durable.arrive("w", "input", None)
    await durable.deliver("w", "hello")
    assert await durable.begin(NOW, HOUR) == []
    assert len(await mail.begin(NOW, HOUR)) == 1


async def test_twin_an_early_message_does_not_choose_the_queue(durable, mail):
    await durable.deliver("w", "early")
    await mail.arrive("w", "input", None)
    assert len(await mail.begin(NOW, HOUR)) == 1
