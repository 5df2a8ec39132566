"""Serves the pages of one store, to this machine or, with a token, to others."""

from __future__ import annotations

import secrets
import socket
from urllib.parse import urlsplit

import click
import uvicorn

from durable_console.web import console
from durable_console.web.guard import LOCAL
from durable_core import Store

_LOCAL = ("127.0.0.1", "localhost", "::1")


async def serve(
    store: Store, url: str, *, host: str, port: int, may_write: bool, opens: bool
) -> None:
    """Serves until Ctrl+C. Raises: `OSError` where the port is taken."""
    is_local = host in _LOCAL
    token = None if is_local else secrets.token_urlsafe(16)
    said = await store.describe()
    parts = urlsplit(url)
    database = parts.path.rpartition("/")[2]
    app = console(
        store,
        name=(parts.hostname if database.isdigit() else database) or said.product,
        product=f"{said.product} {said.version}",
        may_write=may_write,
        hosts=LOCAL if is_local else frozenset(),
        token=token,
    )
    with _listening(host, port) as listening:
        shown = f"[{host}]" if ":" in host else host
        address = f"http://{shown}:{listening.getsockname()[1]}/" + (
            f"?token={token}" if token else ""
        )
        click.echo(
            f"{address}\nCtrl+C ends it."
            + ("" if may_write else " It only shows; --write lets you answer and run again.")
        )
        if opens:
            click.launch(address)
        await uvicorn.Server(uvicorn.Config(app, log_level="warning", lifespan="off")).serve(
            sockets=[listening]
        )


def _listening(host: str, port: int) -> socket.socket:
    try:
        return socket.create_server(
            (host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET
        )
    except OSError as error:
        raise OSError(
            f"cannot listen on {host}, port {port}: {error.strerror}. --port 0 takes a free one"
        ) from None
