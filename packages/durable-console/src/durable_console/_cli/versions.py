"""`durable versions`."""

from dataclasses import asdict

import click

from durable_console._cli.options import (
    JSON_LINES,
    chosen_queue,
    print_json,
    takes_url_as,
    with_store,
)
from durable_console._cli.tables import table
from durable_console._service.summaries.versions import (
    VersionReport,
    count_versions,
    list_needing_code,
)
from durable_console._service.text.formatting import grouped
from durable_core import Store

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
    version. The command reads the history of each run that it counts, so give a NAME in a large
    store.

    `durable versions order`
    """
    runs = await list_needing_code(store, name or "")
    if chosen_queue():
        runs = [one for one in runs if not one.other_queue]
    rows = await count_versions(store, runs)
    if as_json:
        for row in rows:
            print_json(asdict(row))
    else:
        click.echo(table(_HEAD, list(map(_cells, rows))) if rows else "none")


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
