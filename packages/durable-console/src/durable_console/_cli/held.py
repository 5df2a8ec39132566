"""`durable retry` for one held workflow."""

import click

from durable_console._cli.confirming import ask
from durable_console._cli.recovery import warn
from durable_console._service.actions import operations
from durable_console._service.actions.operations import WorkflowHandle
from durable_console._service.confirmations import overrides
from durable_console._service.reading.held import HeldGroup, HeldRun
from durable_console._service.recovery.held import summarize
from durable_console._service.status.obstacles import describe_next_pass
from durable_console._service.text.formatting import one_line
from durable_core import Store


async def try_again(store: Store, run: HeldRun, *, dry_run: bool) -> None:
    """Makes a held workflow run now, without waiting for the rest of its backoff."""
    if dry_run:
        click.echo(f"would retry {one_line(run.workflow)}")
    else:
        await operations.retry(store, run.listed)
        soon = await describe_next_pass(store, run.listed)
        click.echo(one_line(f"it is tried again {soon}"))
        click.echo("it stays held unless its code has changed")
    warn(summarize(HeldGroup(run, 1)))


async def force(store: Store, run: HeldRun, *, dry_run: bool, yes: bool) -> None:
    """Asks for confirmation, and then lets a held workflow continue without its recorded call."""
    change = overrides.of_forcing_held(run)
    ask(change, yes=yes, dry_run=dry_run)
    # Read the workflow again, because it may have changed while the prompt was open.
    handle = await WorkflowHandle.open(store, run.workflow)
    await handle.force(run.at.call)
    soon = await describe_next_pass(store, run.listed)
    click.echo(one_line(f"forced {change.what}: it runs {soon}"))
