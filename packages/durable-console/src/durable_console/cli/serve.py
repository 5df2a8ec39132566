"""`durable console`: serves the pages to this machine or, with a token, to others."""

from __future__ import annotations

import secrets
import socket
from urllib.parse import urlsplit

import click

from durable_console.cli.options import takes_store, use
from durable_core import Store

_LOCAL = ("127.0.0.1", "localhost", "::1")


@click.command("console")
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

    async def command(store: Store) -> None:
        await serve(store, address or url or "", host=host, port=port, may_write=write, opens=opens)

    use(address or url, queue, options, command)


async def serve(
    store: Store, url: str, *, host: str, port: int, may_write: bool, opens: bool
) -> None:
    """Serves until Ctrl+C. Raises: `OSError` where the port is taken."""
    # the other commands start faster without these
    import uvicorn

    from durable_console.web import console
    from durable_console.web.guard import LOCAL

    is_local = host in _LOCAL
    token = None if is_local else secrets.token_urlsafe(16)
    described = await store.describe()
    parts = urlsplit(url)
    database = parts.path.rpartition("/")[2]
    name = parts.hostname if database.isdigit() else database
    app = console(
        store,
        name=name or described.product,
        product=f"{described.product} {described.version}",
        may_write=may_write,
        hosts=LOCAL if is_local else frozenset(),
        token=token,
    )
    with _listen(host, port) as listening:
        url_host = f"[{host}]" if ":" in host else host
        query = f"?token={token}" if token else ""
        address = f"http://{url_host}:{listening.getsockname()[1]}/{query}"
        hint = "" if may_write else " It only shows; --write lets you answer and run again."
        click.echo(f"{address}\nCtrl+C ends it.{hint}")
        if opens:
            click.launch(address)
        server = uvicorn.Server(uvicorn.Config(app, log_level="warning", lifespan="off"))
        await server.serve(sockets=[listening])


def _listen(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        return socket.create_server((host, port), family=family)
    except OSError as error:
        raise OSError(
            f"cannot listen on {host}, port {port}: {error.strerror}. --port 0 takes a free one"
        ) from None
