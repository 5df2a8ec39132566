"""Shows a `Confirmation` in a terminal, and asks its question."""

import sys
from collections.abc import Awaitable, Callable

import click

from durable_console._cli.options import Trouble, confirm
from durable_console._cli.recovery import warn
from durable_console._service.confirmations.confirmation import Confirmation
from durable_console._service.text.formatting import count, first_few, one_line


def explain(change: Confirmation) -> None:
    """Prints what to know about these very runs, whether or not anybody is asked."""
    warn(*change.notes)
    for one in change.subjects:
        if one.caution and one.detail:
            warn(f"caution for {one.workflow}: {one.caution}", one.detail)
        elif not change.is_spelled_out:  # or else only a person is told, with the question
            warn(one.detail)
    if unlisted := sum(1 for one in change.subjects if one.caution and not one.detail):
        warn(f"{count(unlisted, 'more has', 'more have')} a caution: --dry-run lists them")


def approve(
    change: Confirmation, *, yes: bool, dry_run: bool = False, is_filtered: bool = False
) -> None:
    """Ends the command unless the change is to be made.

    `is_filtered` asks about a harmless change too: nobody has seen yet what a filter selects.
    """
    if dry_run:
        click.echo(one_line(f"would {change.verb} {change.what}"))
        raise click.exceptions.Exit
    is_needed = bool(change.hazards) or is_filtered
    is_settled = yes or (change.is_spelled_out and not sys.stdin.isatty())
    if is_needed and not is_settled:
        warn(*(one.detail for one in change.subjects if change.is_spelled_out))
        warn(_name_runs(change), f"{change.effect} {change.warning}".strip())
        confirm(one_line(change.question))


def _name_runs(change: Confirmation) -> str:
    """Names the first runs, unless the question does."""
    ids = [*(one.workflow for one in change.subjects), *change.others]
    if not ids or (len(ids) == 1 and ids[0] in change.what):
        return ""
    return f"It acts on {first_few(ids)}."


def ask(change: Confirmation, *, yes: bool, dry_run: bool = False) -> None:
    """Explains a change, and ends the command unless it is to be made."""
    explain(change)
    approve(change, yes=yes, dry_run=dry_run)


async def ask_and_check(describe: Callable[[], Awaitable[Confirmation]], *, yes: bool) -> None:
    """Is `ask` for a change that may come to do more while its question is open."""
    shown = await describe()
    ask(shown, yes=yes)
    current = await describe()
    if not yes and current.hazards and not current.is_covered_by(shown.token):
        raise Trouble("nothing was changed, because it would now do more: repeat the command")
