"""The commands that run until they are stopped: `durable console` and `durable worker`."""

import html
import logging
import re
import secrets
import socket
import tempfile
from collections.abc import Generator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import click

from durable_console._cli.options import choose_url, takes_store, use
from durable_core import Store
from durable_core.backend import urls

_LOCAL = ("127.0.0.1", "localhost", "::1")


@click.command("console")
@click.argument("address", metavar="[URL]", required=False)
@click.option("--write", is_flag=True, help="Allow changes, and log each of them.")
@click.option(
    "--host",
    default="127.0.0.1",
    show_default=True,
    help="The address to listen on.",
)
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    metavar="INTEGER",
    default=8090,
    show_default=True,
    help="0 chooses a free port.",
)
@click.option("--open", "opens", is_flag=True, help="Open it in the browser.")
@click.option(
    "--no-token",
    is_flag=True,
    help="Let everyone on this machine in, without a token. Only for a loopback address.",
)
@takes_store
def console_(
    address: str | None,
    write: bool,
    host: str,
    port: int,
    opens: bool,
    no_token: bool,
    url: str | None,
    queue: str | None,
    options: tuple[str, ...],
) -> None:
    """Serve the web console.

    It prints an address with a new token, which a browser needs for access. It is read-only unless
    you pass --write. It shows all queues; --queue names the one in which it retries, forks and
    deletes."""
    if not host.strip():  # with an empty host, the socket would listen on every address
        raise click.UsageError("--host is empty: name an address, or 0.0.0.0 for all of them")
    if no_token and host not in _LOCAL:
        raise click.UsageError(
            f"--no-token would admit everyone who can reach {host}: leave it out, or listen on "
            f"one of {', '.join(_LOCAL)}"
        )
    token = None if no_token else secrets.token_urlsafe(16)
    url = choose_url(address, url)

    async def command(store: Store) -> None:
        await serve(
            store, url or "", host=host, port=port, token=token, may_write=write, opens=opens
        )

    use(url, queue, options, command)


async def serve(
    store: Store, url: str, *, host: str, port: int, token: str | None, may_write: bool, opens: bool
) -> None:
    """Serves until Ctrl+C. Raises: `OSError` where the port is taken."""
    # Imported here, so that the other commands start faster.
    import uvicorn

    from durable_console._web import audit, console
    from durable_console._web.admission import admit_everyone
    from durable_console._web.guard import LOCAL

    described = await store.describe()
    app = console(
        store,
        name=_name_in(url) or described.product,
        product=f"{described.product} {described.version}",
        may_write=may_write,
        hosts=LOCAL if host in _LOCAL else frozenset(),
        token=token,
        admit=admit_everyone if token is None else None,
    )
    if not audit.log.hasHandlers():
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
        audit.log.addHandler(handler)
    with _listen(host, port) as listening:
        url_host = f"[{host}]" if ":" in host else host
        query = f"?token={token}" if token else ""
        address = f"http://{url_host}:{listening.getsockname()[1]}/{query}"
        hint = "" if may_write else " It is read-only: pass --write to allow changes."
        click.echo(f"{address}\nCtrl+C stops it.{hint}")
        server = uvicorn.Server(uvicorn.Config(app, log_level="warning", lifespan="off"))
        if opens and token is None:
            click.launch(address)
        with _open_privately(address) if opens and token else nullcontext():
            await server.serve(sockets=[listening])


@contextmanager
def _open_privately(address: str) -> Generator[None]:
    """Opens the address in a browser, through a temporary file that redirects to it.

    The address has the token, and other users could read it in the browser's command line.
    """
    # Only its owner can read this folder.
    with tempfile.TemporaryDirectory(prefix="durable-console-") as folder:
        page = Path(folder, "console.html")
        redirect = f'<meta http-equiv="refresh" content="0; url={html.escape(address)}">'
        page.write_text(f"<!doctype html>{redirect}", encoding="utf-8")
        click.launch(str(page))
        yield


def _name_in(url: str) -> str:
    """Returns the name of a URL's file or database, or else of its host, and never of its login."""
    _, _, rest = (url and urls.normalize(url)).partition("://")
    address, _, query = rest.partition("?")
    if "@" in query:  # the "?" may be inside a password, so no part of the URL is safe to show
        return ""
    hosts, _, path = address.rpartition("@")[2].partition("/")
    database = path.rpartition("/")[2]
    return re.sub(r":\d+$", "", hosts) if database.isdigit() else database


def _listen(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        return socket.create_server((host, port), family=family)
    except OSError as error:
        raise OSError(
            f"cannot listen on {host}, port {port}: {error.strerror}. --port 0 picks a free one"
        ) from None


@click.command(add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", metavar="MODULE[:ATTRIBUTE]...", nargs=-1, type=click.UNPROCESSED)
def worker(arguments: tuple[str, ...]) -> None:
    """Run workflows until Ctrl+C or SIGTERM.

    `durable worker shop.flows --concurrency 20`. `durable worker --help` lists its options."""
    from durable_flow.worker import main  # the other commands start faster without the engine

    raise click.exceptions.Exit(main(arguments, prog="durable worker"))
