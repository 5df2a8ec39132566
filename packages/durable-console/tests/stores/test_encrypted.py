"""A store with an encrypting codec: nothing is in the clear, and the command and the pages need the
codec.
"""

import asyncio
import logging
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
import redis
import vault
from click.testing import CliRunner
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from psycopg.sql import SQL, Identifier
from vault import SECRET

import durable_core
from asking import ask, console
from durable_console._cli import main
from durable_console._service.reading.encoded import revealing
from durable_console.telemetry import Telemetry
from durable_core import Failed, Finished
from durable_flow.runtime import result, start, status

REASON = f"LookupError: no such account: {SECRET}"
OTHER_APPS = ["vault:Encrypting", "vault:store", "vault:lifespan"]
WRITES = [
    ("answer", "choice/1", "account", "none"),
    ("send", "choice/1", "12"),
    ("cancel", "choice/1", "--yes"),
    ("delete", "choice/1", "--yes"),
    ("supply", "payout/1", "transfer", "null"),
    ("fork", "choice/1", "choice/2", "--before", "look up"),
]


def durable(url, *arguments, **environment):
    return CliRunner().invoke(
        main, arguments, env={"DURABLE_URL": url, "DURABLE_APP": None, **environment}
    )


def using(url, codec, act):
    async def opened():
        async with durable_core.open(url, codec=codec) as store:
            return await act(store)

    return asyncio.run(opened())


def content(url):
    with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as connection:
        return list(connection.iterdump())


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    folder = tmp_path_factory.mktemp("vault")
    for codec in (vault.Encrypting, vault.Envelope):
        using(f"sqlite:///{folder}/{codec.__name__}.db", codec(), vault.fill)
    return folder


@pytest.fixture
def url(originals, tmp_path, request):
    name = getattr(request, "param", "Encrypting")
    return f"sqlite:///{shutil.copy(originals / f'{name}.db', tmp_path)}"


def sqlite_bytes(url):
    return b"".join(
        file.read_bytes() for file in Path(url.removeprefix("sqlite:///")).parent.iterdir()
    )


def postgres_bytes(url):
    with psycopg.connect(url) as connection:
        tables = connection.execute(
            "SELECT schemaname, relname FROM pg_stat_user_tables"
        ).fetchall()
        rows = [
            connection.execute(SQL("SELECT * FROM {}").format(Identifier(*table))).fetchall()
            for table in tables
        ]
    return repr(rows).encode()


def redis_bytes(url):
    reads = {
        b"string": ["GET"],
        b"hash": ["HGETALL"],
        b"set": ["SMEMBERS"],
        b"stream": ["XRANGE", "-", "+"],
    }
    reads |= {b"list": ["LRANGE", 0, -1], b"zset": ["ZRANGE", 0, -1]}
    with redis.Redis.from_url(url) as client:
        commands = {key: reads[client.type(key)] for key in client.scan_iter()}
        return repr(
            [
                (key, client.execute_command(name, key, *rest))
                for key, (name, *rest) in commands.items()
            ]
        ).encode()


@pytest.mark.parametrize(
    ("kind", "codec"),
    [
        ("sqlite", vault.Binary),
        pytest.param("postgres", vault.Encrypting, marks=pytest.mark.slow),
        pytest.param("redis", vault.Binary, marks=pytest.mark.slow),
    ],
)
def test_a_secret_is_neither_in_the_database_nor_in_the_log_nor_in_a_trace(
    kind, codec, request, tmp_path, caplog
):
    url, raw = {
        "sqlite": lambda: (f"sqlite:///{tmp_path}/vault.db", sqlite_bytes),
        "postgres": lambda: (request.getfixturevalue("postgres_database"), postgres_bytes),
        "redis": lambda: (request.getfixturevalue("own_redis").url, redis_bytes),
    }[kind]()
    caplog.set_level(logging.DEBUG)
    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))

    async def fill_and_read(store):
        await vault.fill(store, Telemetry(store, tracer_provider=provider))
        assert await result(store, "payout/1") == await store.result("payout/1") == Failed(REASON)
        assert await result(store, "choice/cancelled") == Failed(
            f"{SECRET} is closed", cancelled=True
        )
        assert (await status(store, "patient/1")).reason == f"step 'transfer': {REASON}"
        assert (await store.workflows(prefix="parent/"))[0].reason.endswith(REASON)
        assert REASON in (await store.failure("payout/1")).trace

    using(url, codec(), fill_and_read)
    stored = raw(url)
    assert b"LookupError: <encoded:" in stored
    assert SECRET.encode() not in stored
    assert "LookupError" in caplog.text
    assert SECRET not in caplog.text
    exported = "".join(span.to_json() for span in spans.get_finished_spans())
    assert "LookupError" in exported
    assert SECRET not in exported


@pytest.mark.parametrize(
    ("url", "app"),
    [("Encrypting", ()), ("Envelope", ()), ("Envelope", ("--app", "vault:wrong_key"))],
    indirect=["url"],
)
def test_no_command_writes_past_the_codec(url, app):
    before = content(url)
    for command in WRITES:
        refused = durable(url, *command, *app)
        assert refused.exit_code == 1
        assert "nothing was changed, because this codec cannot decode" in refused.output
        assert "--app module:attribute" in refused.output
    assert content(url) == before


@pytest.mark.parametrize("url", ["Encrypting", "Envelope"], indirect=True)
async def test_no_route_writes_past_the_codec(url):
    form = {
        "workflow": "choice/1",
        "key": "account",
        "value": "none",
        "new": "choice/2",
        "step": "look up",
    }
    before = content(url)
    async with durable_core.open(url) as store:
        site = console(revealing(store, is_codec_assumed=True), may_write=True)
        for route in ("/answer", "/cancel", "/delete", "/fork", "/revive"):
            refused = await ask(site, route, form)
            assert (refused.status, "--app module:attribute" in refused.text) == (400, True)
        assert "--app module:attribute" in (await ask(site, "/workflow?id=choice/1")).text
        for view in ("/overview", "/list", "/failed"):
            assert (await ask(site, view)).status == 200
    assert content(url) == before


@pytest.mark.parametrize("is_alone", [False, True])
def test_a_workflow_without_records_is_not_written_to_without_the_codec(url, tmp_path, is_alone):
    url = f"sqlite:///{tmp_path}/empty.db" if is_alone else url
    using(url, vault.codec, lambda store: store.scheduler.make_due("choice/new"))
    assert "nothing was changed" in durable(url, "send", "choice/new", "12").output
    assert durable(url, "send", "choice/new", "12", "--app", "vault:codec").output == "sent\n"


def test_a_workflow_that_is_older_than_the_codec_is_not_written_to_without_it(url):
    using(url, None, lambda store: start(store, "choice/old", "plain"))
    assert "nothing was changed" in durable(url, "send", "choice/old", "12").output
    assert (
        durable(url, "send", "choice/old", "12", "--app", "durable_core:JsonCodec").output
        == "sent\n"
    )


def test_a_record_that_was_written_past_the_codec_does_not_block_a_cancellation(url):
    using(url, None, lambda store: store.deliver("choice/1", "plain"))
    assert durable(url, "cancel", "choice/1", "--yes", "--app", "vault:codec").exit_code == 0


@pytest.mark.parametrize(
    "app", ["vault:codec", *(pytest.param(app, marks=pytest.mark.slow) for app in OTHER_APPS)]
)
def test_with_the_application_a_command_reads_and_writes(url, app):
    environment = {"DURABLE_APP": app, "VAULT_URL": url}
    assert REASON in durable(url, "show", "payout/1", **environment).output
    assert (
        "has to be"
        in durable(url, "answer", "choice/1", "account", "another", **environment).output
    )
    assert (
        durable(url, "answer", "choice/1", "account", SECRET, **environment).output == "answered\n"
    )
    using(url, vault.codec, vault.work)
    assert using(url, vault.codec, lambda store: result(store, "choice/1")) == Finished(SECRET)
    assert SECRET.encode() not in sqlite_bytes(url)


async def test_a_mounted_console_shows_the_reason(url):
    async with durable_core.open(url, codec=vault.codec) as store:
        for view in ("/list", "/workflow?id=payout/1"):
            assert REASON in (await ask(console(store), view)).text


def test_without_the_codec_reading_says_what_to_do(url):
    assert (
        "'input' of workflow 'payout/1': pass the application's codec"
        in durable(url, "show", "payout/1").output
    )
    assert "LookupError: (encoded: pass the application's codec" in durable(url, "list").output
    [group] = [
        line for line in durable(url, "list", "--group").output.splitlines() if " payout " in line
    ]
    assert group.split()[0] == "2"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("--app", "vault"), "--app takes module:attribute"),
        (("--app", "vault:missing"), "--app vault:missing cannot be loaded: AttributeError"),
        (("--app", "vault:SECRET"), "is a str: name a codec, a store"),
        (("--app", "vault:store", "--queue", "other"), "omit --store, --queue and --option"),
    ],
)
def test_a_wrong_app_is_one_sentence(url, arguments, words):
    refused = durable(url, "list", *arguments, VAULT_URL=url)
    assert (refused.exit_code, len(refused.output.splitlines())) == (1, 1)
    assert words in refused.output


def test_a_typed_address_is_not_ignored_for_the_store_of_the_application(url):
    for arguments in (
        ("--store", "sqlite:///other.db", "list"),
        ("list", "--store", "sqlite:///other.db"),
    ):
        assert (
            "omit --store" in durable(url, *arguments, "--app", "vault:store", VAULT_URL=url).output
        )
