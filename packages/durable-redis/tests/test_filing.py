"""`Filer` on a full server, and for an id that was deleted. The suite has its clauses."""

from datetime import timedelta

import pytest
from redis.exceptions import OutOfMemoryError

from durable_core.backend._wrappers import files
from durable_core.contract import Finished

NOW, HOUR = timedelta(0), timedelta(hours=1)
HISTORY = {"input": 1, "outcome:": 2}


async def test_a_filed_workflow_does_not_expire_with_the_fence_of_a_deleted_one(durable, client):
    """FIL-FINISHED"""
    assert files(durable)
    await durable.arrive("request", "input", 1)
    await durable.delete("request")
    holder = await durable.checkpointer.claim("line", HOUR, HOUR)
    assert await durable.file(holder, {"k": 1}, {"request": HISTORY})
    keys = durable._layout.of("request")[:3]
    assert [await client.ttl(key) for key in keys] == [-1] * 3


async def test_a_full_server_refuses_a_batch_and_takes_it_once_there_is_room(own_redis, durable):
    await durable.arrive("line", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    own_redis.call("CONFIG", "SET", "maxmemory", "1")
    with pytest.raises(OutOfMemoryError):
        await durable.file(turn.holder, {"k": 1}, {"a": HISTORY})
    with pytest.raises(OutOfMemoryError):
        await durable.file_and_restart(turn, 2, {}, {"b": HISTORY}, None)
    assert await durable.checkpointer.load("line") == {"input": 1}

    own_redis.call("CONFIG", "SET", "maxmemory", "0")
    assert await durable.file_and_restart(turn, 2, {}, {"b": HISTORY}, None)
    assert [await durable.result(one) for one in "ab"] == [None, Finished(2)]


async def test_a_full_server_lets_an_iteration_end_without_a_batch(own_redis, durable):
    """As for `restart`: that frees memory."""
    await durable.arrive("line", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    own_redis.call("CONFIG", "SET", "maxmemory", "1")
    assert await durable.file_and_restart(turn, 2, {}, {}, None)
    assert (await durable.checkpointer.load("line"))["input"] == 2
