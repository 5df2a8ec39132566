"""`durable retry` for one held workflow."""

from __future__ import annotations

import click

from durable_console._cli.options import Trouble, confirm
from durable_console._cli.recovery import warn
from durable_console._service.actions import operations
from durable_console._service.actions.operations import WorkflowHandle
from durable_console._service.reading.held import HeldGroup, HeldRun
from durable_console._service.recovery.held import effect_of_force, refusal_of_force, summarize
from durable_console._service.status.obstacles import describe_next_pass
from durable_console._service.text.formatting import headline, one_line
from durable_core import Store


async def try_again(store: Store, run: HeldRun, *, dry_run: bool) -> None:
    """Spares it the rest of its backoff."""
    if dry_run:
        click.echo(f"would retry {one_line(run.workflow)}")
    else:
        await operations.retry(store, run.listed)
        soon = await describe_next_pass(store, run.listed)
        click.echo(one_line(f"it is tried again {soon}"))
        click.echo("it stays held unless its code has changed")
    warn(summarize(HeldGroup(run, 1)))


async def force(store: Store, run: HeldRun, *, dry_run: bool, yes: bool) -> None:
    """Says what it would go on without, and asks."""
    if not run.at.may_force:
        raise Trouble(refusal_of_force(run.workflow, run.at))
    warn(headline(run.listed.reason or ""), effect_of_force(run.at))
    what = one_line(f"{run.workflow} to go on without {run.at.call!r}")
    if dry_run:
        click.echo(f"would force {what}")
        return
    if not yes:
        confirm(f"Force {what}?")
    handle = await WorkflowHandle.open(store, run.workflow)  # the question may have been open long
    await handle.force(run.at.call)
    click.echo(f"forced {what}: it runs {one_line(await describe_next_pass(store, run.listed))}")
