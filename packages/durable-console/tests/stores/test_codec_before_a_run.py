"""A command without the codec writes nothing, also before any worker has run."""

import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest
import vault
from click.testing import CliRunner

from durable_console._cli import main
from durable_core import JsonCodec
from durable_flow import BlockingClient, Run, entity, workflow


class Quoted(vault.Encrypting):
    """Its output is a text in JSON."""

    def encode(self, value):
        return JsonCodec().encode(super().encode(value))

    def decode(self, encoded):
        return super().decode(JsonCodec().decode(encoded))


@workflow
async def order(run: Run, options: dict) -> None: ...


@entity
async def account(run: Run, cents: int) -> None: ...


def enqueue(client, _file):
    @client.job(name="mail")
    def mail() -> None: ...

    mail.options(key=1).delay()


def start_in_a_transaction(client, file):
    with closing(sqlite3.connect(file)) as connection, connection:
        connection.execute("BEGIN IMMEDIATE")
        client.joined(connection).start(order, 1, {})


FIRST_WRITES = {
    "start": lambda client, _: client.start(order, 1, {}),
    "options": lambda client, _: client.start(order, 1, {"delay": 1}, delay=timedelta(hours=1)),
    "many": lambda client, _: client.start_many(order, {1: {}}),
    "entity": lambda client, _: client.send(account, 1, 5, once=1),
    "job": enqueue,
    "joined": start_in_a_transaction,
}


def start_by_command(file, codec, first_write):
    with BlockingClient(f"sqlite:///{file}", codec=codec) as client:
        client.connect()
        FIRST_WRITES[first_write](client, file)
    environment = {"DURABLE_URL": f"sqlite:///{file}", "DURABLE_APP": None}
    return CliRunner().invoke(main, ["start", "order/2", '"a secret"'], env=environment)


@pytest.mark.parametrize("first_write", FIRST_WRITES)
@pytest.mark.parametrize("codec", [vault.Envelope, Quoted])
def test_a_command_without_the_codec_is_refused(tmp_path, codec, first_write):
    """RUN-CODEC-NOTE"""
    ended = start_by_command(tmp_path / "shop.db", codec(), first_write)
    assert ended.exit_code != 0
    assert "nothing was changed" in ended.output
    assert not any(b"a secret" in file.read_bytes() for file in tmp_path.iterdir())


@pytest.mark.parametrize("first_write", FIRST_WRITES)
def test_twin_with_the_default_codec_it_writes(tmp_path, first_write):
    ended = start_by_command(tmp_path / "shop.db", JsonCodec(), first_write)
    assert ended.exit_code == 0, ended.output


def start_in_empty_store(url, codec, *options):
    with BlockingClient(url, codec=codec) as client:
        client.connect()
    environment = {"DURABLE_URL": url, "DURABLE_APP": None}
    return CliRunner().invoke(main, ["start", "order/1", "{}", *options], env=environment)


def test_an_empty_store_that_was_opened_with_a_codec_needs_it(url):
    refused = start_in_empty_store(url, vault.codec)
    assert refused.exit_code != 0
    assert "opened this store with a custom codec" in refused.output
    started = start_in_empty_store(url, vault.codec, "--app", "vault:codec")
    assert started.output == "order/1 started\n"


def test_twin_an_empty_store_without_a_codec_takes_a_start(url):
    started = start_in_empty_store(url, codec=None)
    assert started.exit_code == 0, started.output


def test_twin_a_service_without_a_codec_shares_a_new_store_with_one_that_encrypts(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with BlockingClient(url, queue="payroll", codec=vault.codec) as payroll:
        payroll.connect()
    with BlockingClient(url, queue="shop") as shop:
        assert shop.start(order, 1, {})


def test_twin_a_job_may_have_a_parameter_with_the_name_of_its_note(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with BlockingClient(url) as client:

        @client.job(name="parse")
        def parse(positional: bool = False) -> None: ...

        parse.options(key=1).delay(positional=True)
    environment = {"DURABLE_URL": url, "DURABLE_APP": None}
    ended = CliRunner().invoke(main, ["start", "order/2", "{}"], env=environment)
    assert ended.exit_code == 0, ended.output
