"""The commands that only read: lists, one workflow, statistics and checks."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import datetime, timedelta

import click

from durable_console._service import formatting, queries
from durable_console._service.encoded import read_history
from durable_console.cli import tables
from durable_console.cli.options import Trouble, known, print_json, with_store
from durable_core import Store
from durable_core.contract import Listed, State, Streams

_NO_SCHEMA = ("durable_redis",)  # its `__main__` has other commands only


@dataclass(frozen=True, slots=True)
class _Listing:
    """The workflows that `list` prints, and a line below them."""

    workflows: Sequence[Listed]
    footer: str = ""


@click.command("list")
@click.argument("prefix", default="")
@click.option("--state", type=click.Choice(formatting.STATES), help="Only those in this state.")
@click.option(
    "--stuck",
    is_flag=True,
    help="Those that may need somebody: failed, retrying, late, waiting without a deadline.",
)
@click.option(
    "--asking", is_flag=True, help="Those that wait for an answer: `durable answer` gives it."
)
@click.option("--failed", is_flag=True, help="Those that failed, the last one first.")
@click.option("--group", is_flag=True, help="What failed or is retrying, by reason.")
@click.option(
    "--since",
    "text",
    metavar="TIME",
    help="Only what failed since then: 14:00, noon, 2h, 2026-12-01.",
)
@click.option("--reason", default="", help="Only what failed with this text in its reason.")
@click.option(
    "--limit", default=50, show_default=True, type=click.IntRange(1), help="At most so many."
)
@click.option("--json", "as_json", is_flag=True, help="One JSON object a line.")
@with_store
async def list_(
    store: Store,
    prefix: str,
    state: State | None,
    stuck: bool,
    asking: bool,
    failed: bool,
    group: bool,
    text: str | None,
    reason: str,
    limit: int,
    as_json: bool,
) -> None:
    """List workflows, the last change first.

    With PREFIX, those whose id begins with it."""
    now = await store.scheduler.now()
    since = await queries.moment(store, text)
    selection = queries.WorkflowFilter(prefix=prefix, state=state, since=since, reason=reason)
    if group:
        _print_groups(await selection.groups(store, with_retrying=True), now, as_json=as_json)
        return
    if failed or since or reason:
        listing = await _list_failed(store, selection, limit)
    elif stuck:
        listing = await _list_stuck(store, prefix, limit)
    elif asking:
        asked = await queries.asking(store, await store.counts(), prefix, all_of_them=True)
        listing = _Listing(asked.workflows[:limit], str(asked))
    else:
        listing = _Listing(await selection.page(store, limit))
    if as_json:
        for one in listing.workflows:
            print_json(asdict(one))
        return
    results = await queries.results(store, listing.workflows)
    click.echo(tables.workflows(listing.workflows, results, now))
    if listing.footer:
        click.echo(listing.footer)


async def _list_failed(store: Store, selection: queries.WorkflowFilter, limit: int) -> _Listing:
    failures = await selection.failures(store)
    if len(failures) <= limit:
        return _Listing(failures)
    more = formatting.grouped(len(failures) - limit)
    footer = f"and {more} more: --group puts together what failed for one reason"
    return _Listing(failures[:limit], footer)


async def _list_stuck(store: Store, prefix: str, limit: int) -> _Listing:
    async with asyncio.TaskGroup() as both:  # each may read much of what is there
        counting = both.create_task(store.counts())
        found = await queries.stuck(store, prefix=prefix, limit=limit)
    counts = counting.result()
    totals = [f"{formatting.grouped(counts[state])} {state}" for state in queries.STUCK]
    return _Listing(found, f"in all {', '.join(totals)}")


def _print_groups(found: Sequence[queries.Group], now: datetime, *, as_json: bool) -> None:
    if not as_json:
        click.echo(tables.groups(found, now))
        return
    for group in found:
        ids = [one.workflow for one in group.workflows]
        print_json(
            {"body": group.body, "reason": group.reason, "new": group.is_new, "workflows": ids}
        )


@click.command()
@click.argument("workflow")
@click.option("--values", is_flag=True, help="Also what each step gave.")
@click.option("--json", "as_json", is_flag=True, help="All records, as one JSON object.")
@with_store
async def show(store: Store, workflow: str, values: bool, as_json: bool) -> None:
    """Show one workflow.

    Its steps, what it waits for, and why it failed."""
    from durable_console._service.timeline import build_timeline

    one = await known(store, workflow)
    history = await read_history(store, workflow)
    failure = await store.failure(workflow)
    if as_json:
        records = {key: asdict(written) for key, written in history.items()}
        print_json(asdict(one) | {"failure": failure and asdict(failure), "history": records})
        return
    now = await store.scheduler.now()
    timeline = build_timeline(one, history, failure, now)
    click.echo(tables.workflow(one, timeline, failure, now, values=values, history=history))


@click.command()
@click.argument("workflow", required=False)
@with_store
async def watch(store: Store, workflow: str | None) -> None:
    """Follow a workflow until it ends.

    Without WORKFLOW, follow the figures of all until Ctrl+C. The exit code is 1 when the workflow
    failed.
    """
    while workflow is None:
        figures = await _format_stats(store)
        click.clear()
        click.echo(figures)
        await asyncio.sleep(2)
    seen = set[tuple[str, datetime]]()
    last_entry = 0
    streams = store.checkpointer
    while True:
        one = await known(store, workflow)
        while isinstance(streams, Streams) and (
            entries := await streams.published(workflow, after=last_entry)
        ):
            last_entry = entries[-1].number
            click.echo("\n".join(map(tables.stream_entry, entries)))
        history = await read_history(store, workflow)
        for key, written in history.items():
            if (key, written.at) not in seen and (line := tables.record(key, written)):
                click.echo(line)
        # not their number: after `Again` there are others
        seen = {(key, written.at) for key, written in history.items()}
        if one.state == "failed":
            raise Trouble(f"{workflow} failed: {one.reason}")
        if one.state == "finished":
            return
        await store.watch(workflow, timedelta(seconds=0.5))


@click.command()
@click.option("--json", "as_json", is_flag=True, help="One JSON object.")
@with_store
async def stats(store: Store, as_json: bool) -> None:
    """Count workflows and workers.

    How many are in each state, how many end a minute, and who works."""
    if not as_json:
        click.echo(await _format_stats(store))
        return
    ended = await store.ended(await store.scheduler.now() - timedelta(hours=1))
    minutes = [asdict(minute) for minute in ended]
    workers = [asdict(worker) for worker in await store.workers()]
    print_json({"counts": dict(await store.counts()), "ended": minutes, "workers": workers})


async def _format_stats(store: Store) -> str:
    now = await store.scheduler.now()
    return tables.stats(
        await store.counts(),
        await store.ended(now - timedelta(hours=1)),
        await store.workers(),
        now,
    )


@click.command()
@click.option("--json", "as_json", is_flag=True, help="One JSON object a line.")
@with_store
async def doctor(store: Store, as_json: bool) -> None:
    """Check how the store is set up.

    Whether it keeps what it acknowledges, how fast it answers, and whether anybody works. The exit
    code is 1 when something is bad.
    """
    from durable_console.doctor import examined

    findings = await examined(store)
    if as_json:
        for finding in findings:
            print_json(asdict(finding))
    else:
        click.echo(tables.findings(findings))
    if any(finding.verdict == "bad" for finding in findings):
        raise click.exceptions.Exit(1)


@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("store")
@click.argument("arguments", nargs=-1)
def schema(store: str, arguments: tuple[str, ...]) -> None:
    """Print the SQL of a store's tables.

    For those who apply it themselves: `durable schema sqlite shop.db`, `durable schema postgresql`.
    """
    import runpy
    import sys
    from importlib.metadata import entry_points
    from importlib.util import find_spec

    points = list(entry_points(group="durable.stores", name=store.partition(":")[0]))
    module = points[0].module if points else ""
    if not module or module in _NO_SCHEMA or find_spec(f"{module}.__main__") is None:
        raise Trouble(
            f"{store} is not installed, or has no schema: the names are sqlite and postgresql"
        )
    sys.argv = [module, "schema", *arguments]
    # `runpy` warns of a module that is imported already
    sys.modules.pop(f"{module}.__main__", None)
    runpy.run_module(module, run_name="__main__")
