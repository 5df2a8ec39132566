"""Prints a run for `durable show`."""

import click

from durable_console._cli import workflow_text
from durable_console._cli.json_fields import run_fields
from durable_console._cli.options import print_json
from durable_console._cli.recovery import print_advice
from durable_console._service.run_view import RunView, read_descendants
from durable_core import Store

_DESCENDANTS_SHOWN = 20
_DESCENDANTS_OF_LARGE = 3  # for very many children, whose failures the advice counts by cause


async def print_run(
    store: Store, view: RunView, *, values: bool, is_full: bool, as_json: bool
) -> None:
    """Prints one JSON object, or else the run, its descendants and the advice."""
    if as_json:
        print_json(run_fields(view))
        return
    click.echo(workflow_text.workflow(view, values=values, is_full=is_full))
    # Read the descendants after printing the run, so that an undecodable child cannot hide its
    # parent.
    most = _DESCENDANTS_OF_LARGE if view.recovery.is_large else _DESCENDANTS_SHOWN
    if found := await read_descendants(store, view, most):
        click.echo(workflow_text.descendants(view, found, is_full=is_full))
    print_advice(view.recovery, is_full=is_full)
