"""Shows a `Confirmation` in a terminal, and asks its question."""

import sys
from collections.abc import Awaitable, Callable

import click

from durable_console._cli.options import Trouble, confirm
from durable_console._cli.recovery import warn
from durable_console._service.confirmations.confirmation import Confirmation
from durable_console._service.text.formatting import count, first_few, one_line


def explain(change: Confirmation) -> None:
    """Prints the notes and cautions on the affected runs, even if no confirmation follows."""
    warn(*change.notes)
    for one in change.subjects:
        if one.caution and one.detail:
            warn(f"caution for {one.workflow}: {one.caution}", one.detail)
        elif not change.is_spelled_out:
            # If the command itself spelled out the change, `approve` prints the detail, with its
            # prompt.
            warn(one.detail)
    if unlisted := sum(1 for one in change.subjects if one.caution and not one.detail):
        warn(f"{count(unlisted, 'more has', 'more have')} a caution: --dry-run lists them")


def approve(
    change: Confirmation, *, yes: bool, dry_run: bool = False, is_filtered: bool = False
) -> None:
    """Asks for confirmation if the change needs it, and exits on a "no" or a dry run.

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
    """Returns a sentence that names the first affected runs, or "" if the question does."""
    ids = [*(one.workflow for one in change.subjects), *change.others]
    if not ids or (len(ids) == 1 and ids[0] in change.what):
        return ""
    return f"It acts on {first_few(ids)}."


def ask(change: Confirmation, *, yes: bool, dry_run: bool = False) -> None:
    """Prints the notes on a change, and then asks for confirmation as `approve` does."""
    explain(change)
    approve(change, yes=yes, dry_run=dry_run)


async def ask_and_check(describe: Callable[[], Awaitable[Confirmation]], *, yes: bool) -> None:
    """Like `ask`, but refuses the change if its effects have grown while the prompt was open."""
    shown = await describe()
    ask(shown, yes=yes)
    current = await describe()
    if not yes and current.hazards and not current.is_covered_by(shown.token):
        raise Trouble("nothing was changed, because it would now do more: repeat the command")
