"""What the commands do only to a job: withdraw it, or run a cancelled one again."""

from collections.abc import Callable

import click

from durable_console._cli import confirming
from durable_console._cli.options import YES, Trouble, check_chosen_queue, known, with_store
from durable_console._cli.typed_ids import changes_workflow
from durable_console._service.actions import jobs
from durable_console._service.confirmations import endings, overrides
from durable_console._service.confirmations.confirmation import Confirmation
from durable_console._service.text.formatting import one_line
from durable_core import Store
from durable_core.engines.records import command_line
from durable_flow._recovery.members import Member
from durable_flow.jobs._records.withdrawals import why_not_rerun


@click.command()
@click.argument("workflow", metavar="JOB")
@YES
@with_store
@changes_workflow
async def withdraw(store: Store, workflow: str, yes: bool) -> None:
    """Cancel a job unless it has begun.

    A job that waits in its queue, for its delay or for a limit never runs, and ends as cancelled.
    One that is running, or waits for its next attempt, is left alone, and the command exits with 1.
    """
    await check_chosen_queue(store, workflow)
    await known(store, workflow)
    confirming.ask(endings.of_withdrawal(workflow), yes=yes)
    match await jobs.withdraw(store, workflow):
        case "withdrawn":
            click.echo(f"{one_line(workflow)} is withdrawn: it had not begun")
        case "begun":
            cancel = command_line("cancel", workflow)
            raise Trouble(f"{workflow} has begun, and goes on: `{cancel}` stops it all the same")
        case "ended":
            raise Trouble(f"{workflow} has ended already")
        case _:
            raise Trouble(f"{workflow} has not been enqueued")


async def retry_cancelled(
    store: Store, member: Member, *, is_safe: bool, ask: Callable[[Confirmation], None]
) -> None:
    """Implements `durable retry` for a job or a workflow that has ended as cancelled."""
    workflow = member.workflow
    if why := why_not_rerun(workflow, member.records):
        raise Trouble(f"{workflow} has not failed, but was cancelled, and cannot run again: {why}")
    if is_safe:
        raise Trouble(
            f"left out {workflow}, which was cancelled: if its work is still wanted, pass --force"
        )
    ask(overrides.of_rerun(workflow))
    if await jobs.rerun(store, workflow):
        click.echo("it was cancelled, and runs again")
    else:
        raise Trouble(f"left out {workflow}, which has changed meanwhile")
