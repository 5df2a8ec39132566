"""Prints the surface of the code that this process runs, as JSON.

    python -m conformance.compatibility.describe TREE [OLD]

TREE has the `packages` folder of that code. OLD is a file with the surface of a release, whose
names are looked up.
"""

from __future__ import annotations

import argparse
import importlib
import sys
import tomllib
import warnings
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import cast
from unittest import mock

import click
from starlette.applications import Starlette
from starlette.routing import Route

from conformance.compatibility import api
from conformance.compatibility.surface import Surface

_ARGPARSE_PROGRAMS = ("durable_conformance", "durable_conformance.servers")


def describe(tree: Path, old: Surface | None) -> Surface:
    """Returns the Python API, the command lines, the console's routes and the packaging."""
    projects = sorted(tree.glob("packages/*/pyproject.toml"))
    packages = [project.parent.name.replace("-", "_") for project in projects]
    surface = Surface(
        old.places
        if old
        else [place for package in packages for place in api.public_names(package)]
    )
    wanted = list(old.offers) if old else []
    for place in surface.places:
        api.add(surface, place, wanted)

    names = [name for project in projects for name in _packaging(project)]
    names += _pytest_options()
    for program in _ARGPARSE_PROGRAMS:
        _add_argparse(surface, program)
    if "durable_console" in packages:
        _add_click(surface, "durable", importlib.import_module("durable_console.cli").main)
        names += _routes()
    surface.offers |= dict.fromkeys(names)
    return surface


def _packaging(file: Path) -> Iterator[str]:
    project = tomllib.loads(file.read_text())["project"]
    yield from (f"{project['name']}[{extra}]" for extra in project.get("optional-dependencies", ()))
    yield from (f"{project['name']} script {script}" for script in project.get("scripts", ()))
    for group, entries in project.get("entry-points", {}).items():
        yield from (f"{project['name']} entry point {group} {entry}" for entry in entries)


def _pytest_options() -> list[str]:
    parser = mock.Mock()
    importlib.import_module("durable_conformance.plugin").pytest_addoption(parser)
    return [
        f"pytest {flag}"
        for call in parser.getgroup.return_value.addoption.call_args_list
        for flag in call.args
    ]


def _add_argparse(surface: Surface, program: str) -> None:
    """Runs a program until it parses its arguments."""
    command = f"python -m {program}"
    with mock.patch.object(
        argparse.ArgumentParser, "parse_args", autospec=True, side_effect=SystemExit
    ) as parse:
        with suppress(SystemExit):
            importlib.import_module(f"{program}.__main__").main([])
    surface.offers[command] = None
    for action in parse.call_args.args[0]._actions:
        for flag in action.option_strings:
            surface.offers[f"{command} {flag}{'' if action.nargs == 0 else ' VALUE'}"] = None
            if action.required:
                surface.demands[f"{command} {flag}"] = command


def _add_click(surface: Surface, name: str, command: click.Command) -> None:
    surface.offers[name] = None
    positional = [
        parameter for parameter in command.params if isinstance(parameter, click.Argument)
    ]
    for parameter in command.params:
        if isinstance(parameter, click.Option):
            flags = [
                f"{name} {flag}{'' if parameter.is_flag else ' VALUE'}"
                for flag in parameter.opts + parameter.secondary_opts
            ]
            flags += [f"{name} ${parameter.envvar}"] if parameter.envvar else []
        else:
            flags = [f"{name} argument {positional.index(cast('click.Argument', parameter)) + 1}"]
        choices = [f"{flags[0]}={choice}" for choice in getattr(parameter.type, "choices", ())]
        surface.offers |= dict.fromkeys(flags + choices)
        if parameter.required:
            surface.demands[flags[0]] = name
    if isinstance(command, click.Group):
        for word, subcommand in command.commands.items():
            _add_click(surface, f"{name} {word}", subcommand)


def _routes() -> Iterator[str]:
    web = importlib.import_module("durable_console.web")
    store = mock.Mock()
    with mock.patch.object(web, "Starlette", wraps=Starlette) as application:
        web.console(store)
    routes: list[Route] = application.call_args.kwargs["routes"]
    yield from (
        f"console {method} {route.path}" for route in routes for method in route.methods or ()
    )
    yield from (f"console POST /{act}" for act in web.Acts(store).by_name)


if __name__ == "__main__":
    warnings.simplefilter("ignore", DeprecationWarning)
    _, folder, *released = sys.argv
    print(
        describe(
            Path(folder), Surface.loads(Path(released[0]).read_text()) if released else None
        ).dumps()
    )
