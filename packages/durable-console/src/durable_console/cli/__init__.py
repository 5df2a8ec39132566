"""The `durable` command."""

from __future__ import annotations

import os

import click

from durable_console.cli import read, replay, write
from durable_console.cli.options import Trouble, takes_store, use
from durable_core import Store

_COMMANDS: list[click.Command] = [
    read.list_,
    read.show,
    read.watch,
    read.stats,
    read.doctor,
    read.schema,
    replay.replay,
    write.answer,
    write.send,
    write.wake,
    write.cancel_,
    write.delete,
    write.revive,
    write.supply,
    write.fork_,
    write.sweep,
]


@click.group(
    commands=_COMMANDS,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@click.version_option(package_name="durable-console")
@click.option("--store", "url", metavar="URL", help="As after the command.")
@click.option("--app", metavar="MODULE:ATTRIBUTE", help="As after the command.")
def main(url: str | None, app: str | None) -> None:
    """See and steer the workflows of a durable store.

    Name the store with --store, or once with DURABLE_URL. If the application has its own codec,
    name that with --app or DURABLE_APP.
    """
    if url:
        os.environ["DURABLE_URL"] = url  # where the option of each command looks
    if app:
        os.environ["DURABLE_APP"] = app


@main.command("console")
@click.argument("address", metavar="[URL]", required=False)
@click.option("--write", is_flag=True, help="Also let people answer, run again, cancel and delete.")
@click.option(
    "--host", default="127.0.0.1", show_default=True, help="Beyond this machine a token is needed."
)
@click.option("--port", default=8090, show_default=True, help="0 takes a free one.")
@click.option("--open", "opens", is_flag=True, help="Open it in the browser.")
@takes_store
def console_(
    address: str | None,
    write: bool,
    host: str,
    port: int,
    opens: bool,
    url: str | None,
    queue: str | None,
    options: tuple[str, ...],
) -> None:
    """Open a page that shows the workflows.

    `durable console sqlite:///shop.db`"""

    async def serve(store: Store) -> None:
        from durable_console.cli.serve import serve

        await serve(store, address or url or "", host=host, port=port, may_write=write, opens=opens)

    use(address or url, queue, options, serve)


__all__ = ["Trouble", "main"]
