"""What every command has in common: it opens a store, and says in one sentence what a person can put right."""

from __future__ import annotations

import asyncio
import functools
import json
import logging
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Concatenate, ParamSpec, TypeGuard, TypeVar, cast

import click

from durable_console import look, words
from durable_core import open as open_store
from durable_core import status
from durable_core.contract import Durable, Listed
from durable_core.errors import DurableError

P = ParamSpec("P")
F = TypeVar("F", bound=Callable[..., None])

_INTERRUPTED = 130


class Trouble(click.ClickException):
    """Something that the person who typed the command can put right: one sentence, no traceback."""

    def show(self, file: object = None) -> None:
        """Prints the sentence."""
        click.echo(f"durable: {words.spelled(self.message)}", err=True)


def takes_store(command: F) -> F:
    """Adds the options that say which store."""
    url = "sqlite:///shop.db, postgresql://… or redis://…; otherwise what DURABLE_URL says."
    command = click.option("--option", "options", metavar="NAME=VALUE", multiple=True, help="An option of the store's own.")(
        command
    )
    command = click.option("--queue", help="The queue, where it is not the usual one.")(command)
    return click.option("--store", "url", metavar="URL", envvar="DURABLE_URL", help=url)(command)


def with_store(command: Callable[Concatenate[look.Store, P], Awaitable[None]]) -> Callable[..., None]:
    """Makes a command of a function that takes an open store."""

    @takes_store
    @functools.wraps(command)
    def run(url: str | None, queue: str | None, options: tuple[str, ...], *args: P.args, **kwargs: P.kwargs) -> None:
        use(url, queue, options, lambda store: command(store, *args, **kwargs))

    return run


def use(url: str | None, queue: str | None, options: Sequence[str], command: Callable[[look.Store], Awaitable[None]]) -> None:
    """Opens a store for a function, and turns errors into one sentence and an exit code."""
    if not url:
        raise Trouble("which store? Name it with --store sqlite:///shop.db, or set DURABLE_URL")
    logging.getLogger("psycopg.pool").setLevel("ERROR")  # it would log every try, and the final error message is enough
    try:
        asyncio.run(_opened(url, _options(url, queue, options), command))
    except KeyboardInterrupt:
        raise click.exceptions.Exit(_INTERRUPTED) from None
    except (click.ClickException, click.exceptions.Exit, click.Abort):
        raise
    except (DurableError, ValueError, OSError) as error:
        raise Trouble(str(error).partition(", and create=False")[0]) from None  # the user did not pass that option
    except Exception as error:  # the driver's own: a server that is away, a password that is wrong
        if os.environ.get("DURABLE_DEBUG"):
            raise
        first = error
        while isinstance(first, ExceptionGroup):
            first = cast("Exception", first.exceptions[0])
        raise Trouble(f"{type(first).__name__}: {first} (DURABLE_DEBUG=1 shows where)") from None


def _options(url: str, queue: str | None, own: Sequence[str]) -> dict[str, object]:
    """Returns the options for opening a store. By default, a command creates no file and no schema."""
    found: dict[str, object] = {} if url.startswith("redis") else {"create": False}
    if queue is not None:
        found["queue"] = queue
    for option in own:
        name, _, text = option.partition("=")
        try:
            found[name] = words.value_of(text)
        except ValueError:
            found[name] = text
    return found


async def _opened(url: str, options: Mapping[str, object], command: Callable[[look.Store], Awaitable[None]]) -> None:
    async with open_store(url, **options) as store:
        if not _lists(store):
            raise Trouble(f"the store for {url.partition(':')[0]}:// has no catalog, so it cannot be looked at")
        await command(store)


def _lists(store: Durable) -> TypeGuard[look.Store]:
    return hasattr(store, "counts")


async def known(store: look.Store, workflow: str) -> Listed:
    """Returns one workflow. Raises: `Trouble` where there is none of that id."""
    if (one := await status(store, workflow)) is not None:
        return one
    like = await store.workflows(prefix=workflow, limit=1) if workflow else ()
    raise Trouble(f"there is no workflow {workflow}" + (f", but there is {like[0].workflow}" if like else ""))


def print_json(value: Mapping[str, object]) -> None:
    """Prints one object on one line."""
    click.echo(json.dumps(value, ensure_ascii=False, default=_plain))


def _plain(value: object) -> object:
    if isinstance(value, datetime):
        return value.isoformat()
    return value.total_seconds() if isinstance(value, timedelta) else words.as_text(value)
