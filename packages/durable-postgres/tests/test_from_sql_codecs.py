"""The functions for SQL never write in the clear to a store that has a codec."""

import asyncio
import base64
import json
from contextlib import aclosing
from datetime import timedelta

import psycopg
import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import JsonCodec
from durable_flow.runtime import Worker, result, start
from durable_postgres import PostgresCheckpointer, PostgresDurable, _sql
from durable_postgres._connection import Connections
from durable_split import SplitDurable

NOW, HOUR = timedelta(0), timedelta(hours=1)
WRITES = (
    "start('new/1')",
    "start('w/2')",
    "signal('w/1', 'k', '1')",
    "send('w/1', '1')",
    "cancel('w/1')",
)


class Hiding:
    def encode(self, value):
        return "v1:" + base64.b64encode(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(base64.b64decode(encoded[3:]).decode())


class HidingInJson(Hiding):
    def encode(self, value):
        return json.dumps({"ciphertext": super().encode(value)})

    def decode(self, encoded):
        return super().decode(json.loads(encoded)["ciphertext"])


async def done(run):
    return "secret"


@pytest.fixture
async def unopened(durable, operator):
    """The database is as the schema command leaves it."""
    operator.execute("DELETE FROM workflow_codec")


def assert_refused(operator, words, calls=WRITES):
    for expression in calls:
        with pytest.raises(psycopg.Error, match=words) as raised:
            operator.execute(f"SELECT durable_{expression}")
        assert raised.value.sqlstate == "DU008", expression


def starts(operator):
    return operator.execute("SELECT durable_start('new/1')").fetchone() == (True,)


@pytest.mark.slow
async def test_nothing_is_written_until_a_program_has_said_its_codec(unopened, operator, pool):
    assert_refused(operator, "may be encrypted")
    async with PostgresDurable.on(pool):
        assert starts(operator)


async def test_the_hint_says_how_to_do_without_a_program(unopened, operator):
    with pytest.raises(psycopg.Error) as raised:
        starts(operator)
    operator.execute(raised.value.diag.message_hint.rpartition(": ")[2])
    assert starts(operator)


async def test_a_worker_counts_and_the_cli_without_its_codec_does_not(unopened, operator, pool):
    async with PostgresDurable.on(pool, create=False) as store:
        await store.counts()
        await store.revive("w/1")
        await store.delete("w/1")
        assert_refused(operator, "may be encrypted")
        await store.begin(NOW, HOUR)
        assert starts(operator)


async def test_a_client_counts_from_its_first_start(unopened, operator, pool):
    async with PostgresDurable.on(pool, create=False) as store:
        await start(store, "w/1")
    assert starts(operator)


async def test_a_client_with_a_codec_counts_without_being_opened(durable, operator, pool):
    """Its records look like plain JSON, so only the note can show the codec."""
    async with aclosing(PostgresDurable.on(pool, codec=HidingInJson())) as store:
        await start(store, "w/1")
    assert_refused(operator, "has a codec")


async def test_a_codec_counts_if_its_first_use_is_joined(durable, operator, pool):
    async with (
        aclosing(PostgresDurable.on(pool, codec=HidingInJson())) as store,
        pool.connection() as connection,
        connection.transaction(),
    ):
        await start(store.joined(connection), "w/1")
    assert_refused(operator, "has a codec")


async def test_concurrent_first_writes_share_one_note(unopened, pool, monkeypatch):
    statements, call = [], Connections.call

    async def counted(self, text, *params, **options):
        statements.append(text)
        return await call(self, text, *params, **options)

    monkeypatch.setattr(Connections, "call", counted)
    async with PostgresDurable.on(pool, create=False) as store:
        await asyncio.gather(*(start(store, f"w/{number}") for number in range(20)))
    assert statements.count(_sql.NOTE_CODEC) == 1


async def test_an_unopened_client_writes_before_the_migration(unopened, operator, pool):
    operator.execute("ALTER FUNCTION workflow_note_codec_v1 RENAME TO not_yet")
    async with aclosing(PostgresDurable.on(pool)) as store:
        await start(store, "w/1")
        operator.execute("ALTER FUNCTION not_yet RENAME TO workflow_note_codec_v1")
        await start(store, "w/2")
        assert len(await store.workflows()) == 2
    assert starts(operator)


async def test_the_hint_says_how_to_go_on_after_a_codec(durable, operator, pool):
    async with PostgresDurable.on(pool, codec=Hiding()):
        with pytest.raises(psycopg.Error) as raised:
            starts(operator)
    operator.execute(raised.value.diag.message_hint.rpartition(": ")[2])
    assert starts(operator)


@pytest.mark.parametrize("create", [True, False])
async def test_an_empty_store_with_a_codec_is_refused_for_good(unopened, operator, pool, create):
    async with PostgresDurable.on(pool, codec=Hiding(), create=create):
        assert_refused(operator, "has a codec")
    async with PostgresDurable.on(pool) as without_codec:
        await without_codec.begin(NOW, HOUR)
    assert_refused(operator, "has a codec", [*WRITES, "status('w/1')"])


async def test_a_store_that_gains_a_codec_is_refused_from_then_on(durable, operator, pool):
    operator.execute("SELECT durable_start('w/1')")
    async with PostgresDurable.on(pool, codec=Hiding()):
        assert_refused(operator, "has a codec")


@pytest.mark.slow
@pytest.mark.parametrize(("codec", "was_plain"), [(Hiding(), False), (HidingInJson(), True)])
async def test_the_records_of_programs_that_note_no_codec_count(
    durable, operator, pool, codec, was_plain
):
    """Data from before the table `workflow_codec` has no row there."""
    async with PostgresDurable.on(pool, codec=codec) as old:
        await start(old, "secret/1")
        async with Worker(old).running(done):
            await result(old, "secret/1", wait=HOUR)
    operator.execute("DELETE FROM workflow_codec WHERE NOT is_json")
    for name in ["new/0", "w/1", "z/1"] if was_plain else []:
        await start(durable, name)
    assert_refused(operator, r"^workflow '(new|w)/\d': the store has a codec")
    assert_refused(operator, "has a codec", ["status('secret/1')"])


async def test_the_records_of_a_workflow_that_has_not_run_reveal_its_codec(durable, operator, pool):
    async with PostgresDurable.on(pool, codec=Hiding()) as old:
        await start(old, "secret/1")
    operator.execute("DELETE FROM workflow_codec WHERE NOT is_json")
    assert_refused(operator, "has a codec")


async def test_no_value_of_the_default_codec_is_taken_for_another(durable, operator):
    values = [None, True, False, -1.5e-300, 10**200, "", "x" * 5_000, [], {}]
    for number, value in enumerate(values):
        await start(durable, f"w/{number}", value)
        operator.execute("SELECT durable_send(%s, '1')", (f"w/{number}",))


async def test_a_server_that_takes_no_writes_is_opened_with_a_codec(durable, make_pool):
    read_only = make_pool(options="-c default_transaction_read_only=on")
    async with read_only as pool, PostgresDurable.on(pool, codec=Hiding(), create=False) as store:
        assert await store.workflows() == []


@pytest.mark.parametrize(
    "first_call",
    [
        pytest.param(lambda store: store.begin(NOW, HOUR), id="idle worker"),
        pytest.param(lambda store: store.arrive("w/1", "input", 1), id="start"),
        pytest.param(lambda store: store.deliver("w/1", 1), id="message"),
        pytest.param(lambda store: store.checkpointer.claim("w/1", HOUR, HOUR), id="claim"),
    ],
)
async def test_a_split_store_says_its_codec(durable, operator, pool, first_call):
    """`durable` has made the schema, and has noted the default codec."""
    async with aclosing(PostgresCheckpointer(pool, codec=HidingInJson())) as half:
        await first_call(SplitDurable(half, MemoryDurable().scheduler))
    assert_refused(operator, "has a codec")


async def test_twin_a_split_store_without_a_codec_says_nothing(unopened, operator, pool):
    async with aclosing(PostgresCheckpointer(pool)) as half:
        await start(SplitDurable(half, MemoryDurable().scheduler), "w/1")
    assert operator.execute("SELECT FROM workflow_codec").rowcount == 0
