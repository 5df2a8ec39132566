"""The commands that change something. What cannot be undone asks first, or takes `--yes`."""

from __future__ import annotations

import asyncio
import sys

import click

from durable_console._service import operations, queries
from durable_console._service.encoded import check_codec
from durable_console._service.formatting import (
    as_text,
    count,
    exact,
    grouped,
    moment_of,
    spelled,
    value_of,
)
from durable_console._service.operations import WorkflowHandle
from durable_console.cli.options import Trouble, known, not_found, with_store
from durable_core import Listed, Store, history

_RETRY_BATCH = 100  # workflows are retried at once, so that the store needs few commits
_PROGRESS_INTERVAL = 2.0  # seconds
_TEXT = click.option(
    "--text", "is_text", is_flag=True, help="Take the value as text, and not as JSON."
)
_YES = click.option("--yes", is_flag=True, help="Do not ask.")


def _confirm(question: str) -> None:
    try:
        is_sure = click.confirm(question)
    except click.Abort:  # Ctrl+C, or the input has ended, as under cron
        raise Trouble(
            "nobody answered, and nothing was changed: --yes does it without the question"
        ) from None
    if not is_sure:
        raise click.Abort


@click.command()
@click.argument("workflow")
@click.argument("key")
@click.argument("value")
@_TEXT
@with_store
async def answer(store: Store, workflow: str, key: str, value: str, is_text: bool) -> None:
    """Answer a workflow that waits.

    WORKFLOW gets the VALUE under KEY: true, 12 or '"text"'."""
    handle = await WorkflowHandle.open(store, workflow)
    parsed = value if is_text else await queries.answer_of(store, workflow, key, value)
    recorded = await handle.answer(key, parsed)
    if not recorded.first:
        raise Trouble(f"{workflow} had an answer to {key!r} already: {as_text(recorded.value)}")
    click.echo("answered")


@click.command()
@click.argument("workflow")
@click.argument("message")
@click.option(
    "--once", metavar="ID", help="Send it once, however often this is repeated with the same id."
)
@_TEXT
@with_store
async def send(store: Store, workflow: str, message: str, once: str | None, is_text: bool) -> None:
    """Send a workflow a message."""
    await check_codec(store, workflow)
    value = message if is_text else value_of(message)
    await store.deliver(workflow, value, once=once, asked=True)
    click.echo("sent")


@click.command()
@click.argument("workflow")
@with_store
async def wake(store: Store, workflow: str) -> None:
    """Let a workflow look now whether it can go on.

    A sleep that is not over stays."""
    one = await known(store, workflow)
    queries.check_queue(one)
    if one.state == "finished":
        raise Trouble(f"{workflow} has finished")
    if one.state == "failed":
        raise Trouble(f"{workflow} has failed: use revive")
    await store.scheduler.make_due(workflow)
    click.echo("it runs as soon as a worker is free")


async def _require(handle: WorkflowHandle) -> Listed:
    """Returns the status of a workflow, or raises `Trouble` if it does not exist."""
    if handle.listed is None:
        raise await not_found(handle.store, handle.workflow)
    return handle.listed


@click.command("cancel")
@click.argument("workflow")
@click.option("--reason", default="", help="What its body and others are told.")
@_YES
@with_store
async def cancel_(store: Store, workflow: str, reason: str, yes: bool) -> None:
    """Ask a workflow to end.

    Its body is told, cleans up after itself, and ends. So do the workflows that it has started.
    A failed workflow runs again for that. This cannot be taken back.
    """
    handle = await WorkflowHandle.open(store, workflow)
    one = await _require(handle)
    if not yes:
        _confirm(f"Cancel {spelled(workflow)}? It will clean up and end.")
    has_failed_in_cleanup = await handle.has_failed_in_cleanup()
    await handle.cancel(reason)
    if one.state == "finished":  # `cancel` takes a repeat
        raise Trouble(f"{workflow} has ended already")
    soon = "as soon as a worker is free"
    if has_failed_in_cleanup:
        click.echo(f"it was cancelled before, and its cleanup failed: that is retried {soon}")
    elif one.state == "failed":
        click.echo(f"it had failed: it runs again, and will be cancelled {soon}")
    elif one.state == "running":
        click.echo(
            "it is running: it will be cancelled at a later step or wait, unless it finishes first"
        )
    else:
        click.echo(f"it will be cancelled {soon}")


@click.command()
@click.argument("workflow")
@_YES
@with_store
async def delete(store: Store, workflow: str, yes: bool) -> None:
    """Stop a workflow, and forget it.

    It does not clean up after itself. This cannot be undone."""
    handle = await WorkflowHandle.open(store, workflow)
    one = await _require(handle)
    if not yes:
        queries.check_queue(one)  # refuse before the question
        _confirm(f"Forget {spelled(workflow)} and its {count(one.records, 'record')}?")
    deleted = await handle.delete()
    click.echo(f"forgot {count(deleted, 'record')}")


@click.command()
@click.argument("workflow", required=False)
@click.option("--reason", default="", help="All that failed with this text in the reason.")
@click.option(
    "--since", "text", metavar="TIME", help="All that failed since then: 14:00, noon, 2h."
)
@click.option("--prefix", default="", help="All whose id begins with this.")
@_YES
@with_store
async def revive(
    store: Store, workflow: str | None, reason: str, text: str | None, prefix: str, yes: bool
) -> None:
    """Run workflows now that have failed, or wait for their next attempt.

    One WORKFLOW, or all that --reason, --since and --prefix select together. What was recorded
    stands: each goes on from where it stopped.
    """
    if workflow is not None:
        one = await known(store, workflow)
        queries.check_queue(one)
        if one.state not in queries.FAILING:
            raise Trouble(f"{workflow} has not failed")
        failures = [one]
    elif reason or text or prefix:
        since = await queries.moment(store, text)
        selection = queries.WorkflowFilter(prefix=prefix, since=since, reason=reason)
        failures = await selection.failures(store, queries.FAILING)
    else:
        raise click.UsageError("name a workflow, or select with --reason, --since or --prefix")
    chosen = operations.in_own_queue(failures)
    if not chosen:
        click.echo("no failed workflow matches")
        return
    if workflow is None and not yes:
        _confirm(f"Run {count(len(chosen), 'workflow')} again?")
    await _retry_with_progress(store, chosen)
    queries.check_queue(*failures)


async def _retry_with_progress(store: Store, chosen: list[Listed]) -> None:
    done = 0

    def advance(retried: int) -> None:
        nonlocal done
        done += retried
        bar.update(retried)

    try:
        with click.progressbar(length=len(chosen), label="running again", file=sys.stderr) as bar:
            await operations.retry_all(store, chosen, at_once=_RETRY_BATCH, on_progress=advance)
    finally:  # also when it is interrupted: the same command then goes on with the rest
        click.echo(f"{count(done, 'workflow runs', 'workflows run')} again")


@click.command()
@click.argument("workflow")
@click.argument("step")
@click.argument("value")
@_TEXT
@with_store
async def supply(store: Store, workflow: str, step: str, value: str, is_text: bool) -> None:
    """Write down the result of a step whose outcome is unknown.

    For OutcomeUnknown, once you have found out that the STEP was done. WORKFLOW then goes on from
    there.
    """
    await check_codec(store, workflow)
    one = await known(store, workflow)
    records = await store.checkpointer.load(workflow)
    queries.check_queue(one)
    if one.state != "failed" or not history.is_outcome_unknown(records, step):
        raise Trouble(
            f"supply is only for a step that failed with OutcomeUnknown, and {step!r} of "
            f"{workflow} did not"
        )
    await store.checkpointer.supply(workflow, step, value if is_text else value_of(value))
    await store.scheduler.make_due(workflow, revive=True)
    click.echo("written down; the workflow runs again")


@click.command("fork")
@click.argument("workflow")
@click.argument("new")
@click.option("--before", required=True, metavar="STEP", help="The step that runs again.")
@with_store
async def fork_(store: Store, workflow: str, new: str, before: str) -> None:
    """Run again from a step, under a new id.

    NEW begins with what WORKFLOW had recorded before the step. WORKFLOW stays as it is."""
    handle = await WorkflowHandle.open(store, workflow)
    await _require(handle)
    await handle.fork(new, before)
    click.echo(f"{spelled(new)} goes on from {spelled(before)}")


@click.command()
@click.option(
    "--older",
    required=True,
    metavar="TIME",
    help="What finished longer ago than this: 30d, 12h, 2026-12-01.",
)
@_YES
@with_store
async def sweep(store: Store, older: str, yes: bool) -> None:
    """Forget what finished some time ago.

    What failed, runs or waits is left alone."""
    before = moment_of(older, await store.scheduler.now())
    if not yes:
        _confirm(f"Forget every workflow that finished before {exact(before)}?")
    sweeping = asyncio.create_task(store.sweep(before))
    finished = (await store.counts())["finished"]
    while True:
        await asyncio.wait((sweeping,), timeout=_PROGRESS_INTERVAL)
        if sweeping.done():
            break
        done = finished - (await store.counts())["finished"]
        click.echo(f"\r{grouped(max(0, done))} so far; Ctrl+C is safe ", nl=False, err=True)
    click.echo(f"forgot {count(await sweeping, 'workflow')}")
