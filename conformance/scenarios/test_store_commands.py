"""The stores' own commands, such as `python -m durable_sqlite`. No case needs a server."""

from importlib import import_module

import pytest

from durable_postgres._schema import printed, printed_for_coordinator


def run(command: str) -> object:
    """Returns the exit code of a command, whose first word is the store."""
    store, *arguments = command.split()
    try:
        return import_module(f"durable_{store}.__main__").main(arguments)
    except SystemExit as stop:
        return stop.code


@pytest.mark.parametrize(
    "command", ["sqlite migrate", "sqlite schema", "sqlite", "postgres schema", "redis migrate"]
)
def test_help_shows_the_usage(command, capsys):
    assert run(f"{command} --help") == 0
    assert capsys.readouterr().out.startswith(f"usage: python -m durable_{command}")


@pytest.mark.parametrize(
    "command",
    [
        "sqlite",
        "sqlite migrate",
        "sqlite schema a.db b.db",
        "sqlite schema a.db postgresql://ann:hunter2@localhost/shop",
        "postgres",
        "postgres schema s -4",
        "postgres schema s 4 --layout=citus",
        "postgres schema s 4 --on-coordinator",
        "postgres schema s --layout=citus --on-coordinator",
        "postgres schema s --layout=sharded",
        "postgres schema s postgresql://ann:hunter2@localhost/shop",
        "postgres schema s 4 user=ann password=hunter2",
        "postgres postgresql://ann:hunter2@localhost/shop",
        "redis redis://:hunter2@localhost",
        "redis migrate one redis://:a hunter2@localhost",
        "redis migrate one --password hunter2",
        "redis migrate --partitions redis://:hunter2@localhost",
    ],
)
def test_a_wrong_command_shows_the_usage_and_no_password(command, capsys):
    assert run(command) == 2
    said = capsys.readouterr()
    assert said.out == ""
    assert said.err.startswith("usage: ")
    assert "hunter2" not in said.err


@pytest.mark.parametrize(
    ("arguments", "script"),
    [
        ("", lambda: printed("public")),
        ("shop", lambda: printed("shop")),
        ("shop 16", lambda: printed("shop", partitions=16)),
        ("--layout=citus", lambda: printed("public", layout="citus")),
        ("shop --layout citus", lambda: printed("shop", layout="citus")),
        ("--on-coordinator", lambda: printed_for_coordinator("public")),
        ("shop --on-coordinator", lambda: printed_for_coordinator("shop")),
    ],
)
def test_each_form_prints_its_script_for_postgres(arguments, script, capsys):
    assert run(f"postgres schema {arguments}") == 0
    assert capsys.readouterr().out == f"{script()}\n"
