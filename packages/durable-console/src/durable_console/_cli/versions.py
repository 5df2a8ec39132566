"""`durable versions`."""

from dataclasses import asdict

import click

from durable_console._cli.options import (
    JSON_LINES,
    Trouble,
    chosen_queue,
    print_json,
    takes_url_as,
    with_store,
)
from durable_console._cli.tables import table
from durable_console._service.fleet.queues import is_queue_in_use
from durable_console._service.fleet.workers import read_profiles
from durable_console._service.reading.known_names import similar_names
from durable_console._service.reading.search import parse_name
from durable_console._service.summaries.versions import (
    VersionReport,
    count_versions,
    list_needing_code,
)
from durable_console._service.text.formatting import grouped
from durable_core import Store
from durable_flow.runtime import status

_HEAD = ("NAME", "VERSION", "QUEUE", "UNFINISHED", "FAILED", "WORKERS", "EXAMPLE")


@click.command()
@click.argument("name", default="")
@JSON_LINES
@takes_url_as("name")
@with_store
async def versions(store: Store, name: str | None, as_json: bool) -> None:
    """Count the unfinished and failed runs of each version.

    You can delete the function of an old version once it has no line here. The runs in the line
    `new` have not begun, and have no version yet. WORKERS counts the active workers that have the
    version. NAME is the workflow's name, as in its ids, which may differ from the function's.

    `durable versions order`
    """
    name = parse_name(name)
    if name:
        await _check_name(store, name)
    if (queue := chosen_queue()) and not await is_queue_in_use(store, queue):
        raise Trouble(
            f"no unfinished run or worker has the queue {queue}: omit --queue to count all queues"
        )
    runs = await list_needing_code(store, name)
    if queue:
        runs = [one for one in runs if not one.other_queue]
    rows = await count_versions(store, runs)
    if as_json:
        for row in rows:
            print_json(asdict(row))
    else:
        click.echo(table(_HEAD, list(map(_cells, rows))) if rows else "none")


async def _check_name(store: Store, name: str) -> None:
    """Refuses a name that no run or worker has, since "none" is the permission to delete code."""
    if await store.workflows(prefix=f"{name}/", limit=1) or await status(store, name):
        return
    if any(name in (one.names or ()) for one in await read_profiles(store)):
        return
    similar = ", ".join(await similar_names(store, name))
    advice = f"did you mean {similar}?" if similar else "omit it to count all names"
    raise Trouble(f"no run or worker has the workflow name {name}: {advice}")


def _cells(row: VersionReport) -> tuple[str, ...]:
    return (
        row.name or "/",
        str(row.version or "new"),
        row.queue,
        grouped(row.unfinished),
        grouped(row.failed),
        "" if row.workers is None else grouped(row.workers),
        row.example,
    )
