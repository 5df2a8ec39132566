# pyright: reportUnknownMemberType=false, reportUnknownLambdaType=false, reportPrivateUsage=false
# redis-py leaves its **kwargs untyped.
"""The names of keys: no id leaves its slot, and an effect's keys are asked for theirs on a single
node too.
"""

from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st
from redis.asyncio import Redis
from redis.crc import key_slot

from durable_core.contract import Pass
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_redis import (
    LuaEffect,
    RedisCheckpointer,
    RedisDurable,
    RedisScheduler,
    RedisStreamScheduler,
)
from durable_redis._schema import Layout

HOUR = timedelta(hours=1)
ids = st.text(
    st.characters(exclude_categories=["Cs"], exclude_characters="\0"), min_size=1, max_size=30
)


LAYOUTS = [Layout(Redis(), "n", partitions) for partitions in (1, 7)]


@given(ids)
def test_no_id_leaves_its_slot(workflow: str) -> None:
    """All keys of a workflow are in one slot, whatever braces its id has. [CKP-LOAD-ISOLATED]"""
    for layout in LAYOUTS:
        assert (
            len(
                {
                    key_slot(key)
                    for key in (*layout.names(workflow), layout.hash_key("x", workflow).encode())
                }
            )
            == 1
        )


@given(ids, ids)
def test_two_ids_have_two_names(one: str, other: str) -> None:
    """Different ids never share a key. [CKP-LOAD-ISOLATED]"""
    for layout in LAYOUTS:
        assert set(layout.names(one)[:3]).isdisjoint(layout.names(other)[:3]) is (one != other)


def test_two_namespaces_have_two_names() -> None:
    """A namespace with a colon is not another one and the number of a partition, or an id."""
    for name, partitions in (("n", 7), ("n", 1), ("n:0", 1), ("n%3A0", 1)):
        for other, others in (("n", 7), ("n", 1), ("n:0", 1), ("n%3A0", 1)):
            mine, theirs = Layout(Redis(), name, partitions), Layout(Redis(), other, others)
            shared = {key for place in range(partitions) for key in mine.names("", place)}
            shared &= {key for place in range(others) for key in theirs.names("", place)}
            assert bool(shared) is ((name, partitions) == (other, others))


async def test_a_key_of_another_slot_is_refused_on_one_node(
    durable: RedisDurable, holder: Pass
) -> None:
    """The error names the key and both slots; nothing ran."""
    effect = LuaEffect("return redis.call('INCR', KEYS[1]) and '1'", ["stock"])
    with pytest.raises(ValueError, match=rf"'stock' is in slot {key_slot(b'stock')}, .*hash_key"):
        await durable.checkpointer.transact(holder, "k", effect)
    assert await durable.checkpointer.load("w") == {}


async def test_a_key_of_the_store_is_refused(durable: RedisDurable, holder: Pass) -> None:
    """An effect does not get at records and claims by their names."""
    records = durable._layout.names("w")[1]
    with pytest.raises(ValueError, match="belongs to the store"):
        await durable.checkpointer.transact(holder, "k", LuaEffect("return '1'", [records]))


async def test_hash_key_is_shared_by_all_workflows_of_a_partition(
    durable: RedisDurable, client: Redis
) -> None:
    """With one partition two workflows count in one key; with several, hash_key takes a
    workflow.
    """
    for workflow in ("a", "b"):
        granted = await durable.checkpointer.claim(workflow, HOUR, HOUR)
        assert granted is not None
        effect = LuaEffect("redis.call('INCR', KEYS[1]) return '1'", [durable.hash_key("stock")])
        await durable.checkpointer.transact(granted, "k", effect)
    assert await client.get(durable.hash_key("stock")) == b"2"
    several = RedisDurable(client, namespace="several", partitions=4)
    with pytest.raises(Misconfigured, match="takes a workflow"):
        several.hash_key("stock")
    assert several.hash_key("stock", "w").endswith("/stock")


async def test_a_bare_checkpointer_shares_the_layout(
    durable: RedisDurable, client: Redis, namespace: str
) -> None:
    """What one half by itself records, a durable with the same settings has, and the other way
    round.
    """
    checkpointer = RedisCheckpointer(client, namespace=namespace)
    await checkpointer.prepare()
    await checkpointer.supply("w", "input", 1)
    assert await durable.checkpointer.load("w") == {"input": 1}
    assert checkpointer.hash_key("stock") == durable.hash_key("stock")
    await checkpointer.aclose()


@pytest.mark.parametrize("stream", [True, False])
async def test_a_stream_and_a_set_are_not_mixed_up(
    client: Redis, namespace: str, stream: bool
) -> None:
    """A queue keeps the kind of scheduler that it was made with; another queue may have the other.

    Clauses: [SCH-QUEUE-NAMED]
    """
    kinds = (
        (RedisStreamScheduler, RedisScheduler) if stream else (RedisScheduler, RedisStreamScheduler)
    )
    first, second = (RedisDurable(client, namespace=namespace, scheduler=kind) for kind in kinds)
    await first.prepare()
    with pytest.raises(Misconfigured, match="was made as a"):
        await second.prepare()
    await kinds[1](client, namespace=namespace, queue="other").prepare()


@pytest.mark.usefixtures("durable")
async def test_a_format_of_a_later_release_is_refused(client: Redis, namespace: str) -> None:
    """The version is written down with the layout."""
    assert (
        await client.getset(f"{{{namespace}}}:layout", "partitions 1, version 2")
        == b"partitions 1, version 1"
    )
    with pytest.raises(
        SchemaMismatch, match="knows version 2 of its format, and this one knows 1: upgrade it"
    ):
        async with RedisDurable(client, namespace=namespace):
            pass


async def test_another_number_of_partitions_is_refused(
    durable: RedisDurable, client: Redis, namespace: str
) -> None:
    """The layout is written down when the store, or one of its halves, is prepared."""
    with pytest.raises(Misconfigured, match="laid out with partitions 1"):
        await RedisDurable(client, namespace=namespace, partitions=2).prepare()
    with pytest.raises(Misconfigured, match="laid out with partitions 1"):
        await RedisScheduler(client, namespace=namespace, partitions=2).prepare()
    await RedisDurable(client, namespace=namespace, partitions=1, queue="other").prepare()


@pytest.mark.parametrize("name", ["", "a{b", "a}b", "\0"])
def test_a_namespace_that_is_no_tag_is_refused(name: str) -> None:
    """Braces, NUL and nothing are refused before anything is done. [ANY-VALID]"""
    with pytest.raises(ValueError, match="namespace"):
        RedisDurable(Redis(), namespace=name)
