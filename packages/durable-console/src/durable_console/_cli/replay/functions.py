"""Imports the workflow functions that `durable replay` checks."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import click

from durable_console._cli.options import Trouble
from durable_console._service.reading import queries
from durable_core.errors import DurableError
from durable_flow.inputs._objects import make_working_directory_importable
from durable_flow.jobs._records.handlers import job_name

# These load the engine, which no other command needs.
lazy from durable_flow.worker._frameworks import load_framework
lazy from durable_flow.worker._targets import WorkflowFunction, import_target, load_workflows

# A lazy alias, so that `dataclass` can read the annotation without importing the engine.
type Function = WorkflowFunction


@dataclass(frozen=True, slots=True)
class Functions:
    """The workflow functions by name, as a worker takes them. `fallback` is for all other ids."""

    named: Mapping[str, Function]
    fallback: Function | None = None

    def of(self, workflow: str) -> Function | None:
        """Returns the function of a workflow."""
        name = queries.body_of(workflow)
        function = self.named.get(name)
        if function is None and name == workflow:
            function = self.named.get("")
        return function or self.fallback

    def is_failure_handler(self, name: str) -> bool:
        """Returns whether a name is that of a job's `on_failure`, which has only one step."""
        return name not in self.named and job_name(name) in self.named


def load_functions(targets: Sequence[str], *, serves_all: bool) -> Functions:
    """Imports the workflow functions as the worker command does.

    If the only target is a function, it also runs the ids without a slash, as under `serve`. With
    `serves_all`, it runs every id.
    """
    make_working_directory_importable()
    try:
        framework = load_framework()
        if framework is not None and not targets:
            targets = framework.find_targets()
        named = load_workflows(targets, is_main_application=False)
    except DurableError as error:
        raise Trouble(str(error)) from None
    except Exception as error:
        raise Trouble(f"the code cannot be loaded: {type(error).__name__}: {error}") from error
    if not named:
        raise click.UsageError("name the modules that the worker runs, such as shop.workflows")
    if len(targets) > 1 or not callable(import_target(targets[0])):
        return Functions(named)
    (function,) = named.values()
    return Functions({**named, "": function}, fallback=function if serves_all else None)
