"""Prints the commands, flags, routes, extras and entry points of the code that this process runs.

`python -m conformance.compatibility.interfaces TREE`, where TREE has the `packages` of that code.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import click

from durable_conformance.memory import MemoryDurable
from durable_conformance.plugin import pytest_addoption
from durable_console._cli import main
from durable_console._web import Site
from durable_console._web.forms import Acts
from durable_console._web.manage import Management

# The programs that do not use click, and the arguments for Python that start each.
_PROGRAMS = {
    "durable worker": "-m durable_flow.worker",
    "durable_conformance": "-m durable_conformance",
    "durable_conformance.servers": "-m durable_conformance.servers",
    "durable_redis migrate": "-m durable_redis migrate",
}


def _commands(name: str, command: click.Command) -> Iterator[str]:
    yield name
    for option in command.params:
        if isinstance(option, click.Option):
            yield from (f"{name} {flag}" for flag in (*option.opts, *option.secondary_opts))
            if option.envvar:
                yield f"{name} ${option.envvar}"
        for choice in getattr(option.type, "choices", ()):
            yield f"{name} {option.opts[0]}={choice}"
    if isinstance(command, click.Group):
        context = click.Context(command)
        for word in command.list_commands(context):
            if (subcommand := command.get_command(context, word)) is not None:
                yield from _commands(f"{name} {word}", subcommand)


def _other_flags() -> Iterator[str]:
    for name, arguments in _PROGRAMS.items():
        shown = subprocess.check_output([sys.executable, *arguments.split(), "--help"], text=True)
        for heading in re.findall(r"^  (-\S.*?)(?:  |$)", shown, re.MULTILINE):
            yield from (f"{name} {flag}" for flag in re.findall(r"(?<!\S)-[\w-]+", heading))
    parser = mock.Mock()
    pytest_addoption(parser)
    for call in parser.getgroup.return_value.addoption.call_args_list:
        yield from (f"pytest {flag}" for flag in call.args)


def _routes() -> Iterator[str]:
    store = MemoryDurable()
    yield from (f"console {route.path}" for route in Site(store, "", "", may_write=True).routes())
    yield from (f"console POST /{act}" for act in (*Acts(store).by_name, *Management(store).acts))


def _packaging(tree: Path) -> Iterator[str]:
    for file in tree.glob("packages/*/pyproject.toml"):
        project = tomllib.loads(file.read_text("utf-8"))["project"]
        groups = {
            "extra": project.get("optional-dependencies", {}),
            "script": project.get("scripts", {}),
            **project.get("entry-points", {}),
        }
        for group, names in groups.items():
            yield from (f"{project['name']} {group} {name}" for name in names)


if __name__ == "__main__":
    folder = Path(sys.argv[1])
    print(*_commands("durable", main), *_other_flags(), *_routes(), *_packaging(folder), sep="\n")
