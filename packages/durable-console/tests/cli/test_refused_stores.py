"""On a store that would lose data, commands that only read open, and the others are refused."""

import json

import pytest
from click.testing import CliRunner

from durable_console._cli import main, serve
from durable_console._cli.commands import COMMANDS
from durable_console._cli.options import _READERS
from durable_sqlite import _mounts

pytestmark = pytest.mark.usefixtures("mounted_alone")


@pytest.fixture
def mounted_alone(monkeypatch, shop):
    monkeypatch.delenv("DURABLE_ACCEPT", raising=False)
    monkeypatch.setattr(_mounts, "is_mounted_alone", lambda *_: True)

    async def serve_nothing(*_, **__):
        pass

    monkeypatch.setattr(serve, "serve", serve_nothing)


def durable(shop, line):
    return CliRunner().invoke(main, line.split(), env={"DURABLE_URL": shop})


@pytest.mark.parametrize(
    "line", ["list", "show invoice/3", "stats", "queues", "console", "sweep --older 1d --dry-run"]
)
def test_a_command_that_only_reads_opens(shop, line):
    done = durable(shop, line)
    assert done.exit_code == 0, done.output


@pytest.mark.parametrize(
    "line", ["start order/9", "queue pause default", "console --write", "sweep --older 1d --yes"]
)
def test_a_command_that_writes_is_refused(shop, line):
    done = durable(shop, line)
    assert (done.exit_code, "DURABLE_ACCEPT=file-mount" in done.output) == (1, True)


def test_each_reader_is_a_command():
    assert {command.name for command in COMMANDS} >= _READERS


def test_the_doctor_prints_the_refusal_once(shop):
    done = durable(shop, "doctor --json")
    (finding,) = [json.loads(line) for line in done.stdout.splitlines() if "mount the" in line]
    assert (done.exit_code, finding["verdict"]) == (1, "bad")
    refusal = finding["said"].removeprefix("the store is refused for writing: ")
    assert refusal != finding["said"]
    assert refusal in durable(shop, "start order/9").output


def test_the_doctor_prints_each_refusal_that_is_not_accepted(shop, monkeypatch):
    line = "doctor --json --queue ${QUEUE}"
    assert durable(shop, line).stdout.count("refused for writing") == 2
    monkeypatch.setenv("DURABLE_ACCEPT", "file-mount,odd-names")
    said = durable(shop, line).stdout
    assert ("refused" in said, "mount the folder" in said) == (False, True)
