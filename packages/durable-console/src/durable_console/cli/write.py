"""The commands that change something. What cannot be undone asks first, or takes `--yes`."""

from __future__ import annotations

import asyncio
import sys

import click

from durable_console._service import formatting, queries
from durable_console._service.encoded import check_codec
from durable_console._service.operations import run_again
from durable_console.cli.options import Trouble, known, with_store
from durable_core import NotParsed, Store, cancel, keys
from durable_core import answer as give_answer
from durable_core import delete as forget
from durable_flow.fork import fork

_TOGETHER = 100  # workflows are revived at once, so that the store needs few commits
_REPORTED = 2.0  # seconds after which long work says how far it is
_TEXT = click.option(
    "--text", "is_text", is_flag=True, help="Take the value as text, and not as JSON."
)
_YES = click.option("--yes", is_flag=True, help="Do not ask.")


def _ask(question: str) -> None:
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
    await check_codec(store, workflow)
    recorded = await give_answer(
        store,
        workflow,
        key,
        value if is_text else await queries.answer_of(store, workflow, key, value),
    )
    if not recorded.first:
        raise Trouble(
            f"{workflow} had an answer to {key!r} already: {formatting.as_text(recorded.value)}"
        )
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
    await store.deliver(
        workflow, message if is_text else formatting.value_of(message), once=once, asked=True
    )
    click.echo("sent")


@click.command()
@click.argument("workflow")
@with_store
async def wake(store: Store, workflow: str) -> None:
    """Let a workflow look now whether it can go on.

    A sleep that is not over stays."""
    one = await known(store, workflow)
    queries.check_queue(one)
    if one.state in ("finished", "failed"):
        raise Trouble(
            f"{workflow} has {'finished' if one.state == 'finished' else 'failed: use revive'}"
        )
    await store.scheduler.make_due(workflow)
    click.echo("it runs as soon as a worker is free")


async def _was_told(store: Store, workflow: str) -> bool:
    try:
        return keys.CANCELLED in await store.checkpointer.load(workflow)
    except NotParsed:  # a damaged record must not block a cancellation
        return False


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
    await check_codec(store, workflow)
    one = await known(store, workflow)
    if not yes:
        _ask(f"Cancel {formatting.spelled(workflow)}? It will clean up and end.")
    was_told = one.state in queries.FAILING and await _was_told(store, workflow)
    await cancel(store, workflow, reason)
    if one.state == "finished":  # `cancel` takes a repeat
        raise Trouble(f"{workflow} has ended already")
    if was_told:
        click.echo(
            "it was cancelled before, and its cleanup failed: that is retried as soon as a worker "
            "is free"
        )
    elif one.state == "failed":
        click.echo(
            "it had failed: it runs again, and will be cancelled as soon as a worker is free"
        )
    elif one.state == "running":
        click.echo(
            "it is running: it will be cancelled at a later step or wait, unless it finishes first"
        )
    else:
        click.echo("it will be cancelled as soon as a worker is free")


@click.command()
@click.argument("workflow")
@_YES
@with_store
async def delete(store: Store, workflow: str, yes: bool) -> None:
    """Stop a workflow, and forget it.

    It does not clean up after itself. This cannot be undone."""
    await check_codec(store, workflow)
    one = await known(store, workflow)
    queries.check_queue(one)
    if not yes:
        _ask(
            f"Forget {formatting.spelled(workflow)} and its {formatting.count(one.records, 'record')}?"
        )
    click.echo(f"forgot {formatting.count(await forget(store, workflow), 'record')}")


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
        failures = [await known(store, workflow)]
        queries.check_queue(*failures)
        if failures[0].state not in queries.FAILING:
            raise Trouble(f"{workflow} has not failed")
    elif reason or text or prefix:
        since = await queries.moment(store, text)
        failures = await queries.failed(
            store, prefix=prefix, since=since, reason=reason, states=queries.FAILING
        )
    else:
        raise click.UsageError("name a workflow, or select with --reason, --since or --prefix")
    chosen = [one for one in failures if not one.other_queue]
    if not chosen:
        queries.check_queue(*failures)
        click.echo("no failed workflow matches")
        return
    if workflow is None and not yes:
        _ask(f"Run {formatting.count(len(chosen), 'workflow')} again?")
    done = 0
    try:
        with click.progressbar(length=len(chosen), label="running again", file=sys.stderr) as bar:
            for first in range(0, len(chosen), _TOGETHER):
                calls = [run_again(store, one) for one in chosen[first : first + _TOGETHER]]
                ended = await asyncio.gather(*calls, return_exceptions=True)  # noqa: TID251 - so all that were done are counted
                done += ended.count(None)
                bar.update(len(ended))
                if errors := [error for error in ended if error is not None]:
                    raise errors[0]
    finally:  # also when it is interrupted: the same command then goes on with the rest
        click.echo(f"{formatting.count(done, 'workflow runs', 'workflows run')} again")
    queries.check_queue(*failures)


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
    one, records = await known(store, workflow), await store.checkpointer.load(workflow)
    queries.check_queue(one)
    if (
        one.state != "failed"
        or keys.START + step not in records
        or step in records
        or keys.FAILED + step in records
    ):
        raise Trouble(
            f"supply is only for a step that failed with OutcomeUnknown, and {step!r} of "
            f"{workflow} did not"
        )
    await store.checkpointer.supply(
        workflow, step, value if is_text else formatting.value_of(value)
    )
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
    await check_codec(store, workflow)
    queries.check_queue(await known(store, workflow))
    await fork(store, workflow, new, before=before)
    click.echo(f"{formatting.spelled(new)} goes on from {formatting.spelled(before)}")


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
    before = formatting.moment_of(older, await store.scheduler.now())
    if not yes:
        _ask(f"Forget every workflow that finished before {formatting.exact(before)}?")
    sweeping, finished = (
        asyncio.create_task(store.sweep(before)),
        (await store.counts())["finished"],
    )
    while not (await asyncio.wait((sweeping,), timeout=_REPORTED))[0]:
        done = finished - (await store.counts())["finished"]
        click.echo(
            f"\r{formatting.grouped(max(0, done))} so far; Ctrl+C is safe ", nl=False, err=True
        )
    click.echo(f"forgot {formatting.count(await sweeping, 'workflow')}")
