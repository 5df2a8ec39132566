"""What all commands share: the options that open a store, and errors as one sentence."""

from __future__ import annotations

import asyncio
import functools
import json
import logging
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from datetime import datetime, timedelta
from typing import Concatenate, ParamSpec, TypeGuard, TypeVar, cast

import click

from durable_console._service import encoded, formatting
from durable_console.cli import application
from durable_core import Store, status
from durable_core import open as open_store
from durable_core.contract import Listed
from durable_core.errors import DurableError, NotParsed

P = ParamSpec("P")
F = TypeVar("F", bound=Callable[..., None])

_INTERRUPTED = 130
_APP = "durable_console.app"  # where the context of a command keeps the value of --app


class Trouble(click.ClickException):
    """Something that the person who typed the command can put right: one sentence, no traceback."""

    def show(self, file: object = None) -> None:
        """Prints the sentence."""
        click.echo(f"durable: {formatting.spelled(self.message)}", err=True)


def takes_store(command: F) -> F:
    """Adds the options that say which store."""
    url = "sqlite:///shop.db, postgresql://… or redis://…; otherwise what DURABLE_URL says."
    command = click.option(
        "--option",
        "options",
        metavar="NAME=VALUE",
        multiple=True,
        help="An option of the store's own.",
    )(command)
    app = (
        "The application's codec or store, or a function that returns one; otherwise what "
        "DURABLE_APP says."
    )
    command = click.option(
        "--app",
        metavar="MODULE:ATTRIBUTE",
        envvar="DURABLE_APP",
        help=app,
        expose_value=False,
        callback=_keep_app,
    )(command)
    command = click.option("--queue", help="The queue, where it is not the usual one.")(command)
    return click.option("--store", "url", metavar="URL", envvar="DURABLE_URL", help=url)(command)


def _keep_app(context: click.Context, _: click.Parameter, name: str | None) -> None:
    context.meta[_APP] = name


def with_store(
    command: Callable[Concatenate[Store, P], Awaitable[None]],
) -> Callable[..., None]:
    """Makes a command of a function that takes an open store."""

    @takes_store
    @functools.wraps(command)
    def run(
        url: str | None,
        queue: str | None,
        options: tuple[str, ...],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> None:
        use(url, queue, options, lambda store: command(store, *args, **kwargs))

    return run


def use(
    url: str | None,
    queue: str | None,
    options: Sequence[str],
    command: Callable[[Store], Awaitable[None]],
) -> None:
    """Opens a store for a function, and turns errors into one sentence and an exit code."""
    app: str | None = click.get_current_context().meta.get(_APP)
    # it would log every try, and the final error message is enough
    logging.getLogger("psycopg.pool").setLevel("ERROR")
    try:
        asyncio.run(_run_with_store(url, app, _store_options(queue, options), command))
    except KeyboardInterrupt:
        raise click.exceptions.Exit(_INTERRUPTED) from None
    except (click.ClickException, click.exceptions.Exit, click.Abort):
        raise
    except NotParsed as unreadable:
        raise Trouble(encoded.explain(unreadable)) from None
    except (DurableError, ValueError, OSError) as error:
        # the user did not pass that option
        raise Trouble(str(error).partition(", and create=False")[0]) from None
    except Exception as error:  # the driver's own: a server that is away, a password that is wrong
        if os.environ.get("DURABLE_DEBUG"):
            raise
        first = error
        while isinstance(first, ExceptionGroup):
            first = cast("Exception", first.exceptions[0])
        raise Trouble(f"{type(first).__name__}: {first} (DURABLE_DEBUG=1 shows where)") from None


def _store_options(queue: str | None, own: Sequence[str]) -> dict[str, object]:
    """Returns the options for opening a store."""
    found: dict[str, object] = {}
    if queue is not None:
        found["queue"] = queue
    for option in own:
        name, _, text = option.partition("=")
        try:
            found[name] = formatting.value_of(text)
        except ValueError:
            found[name] = text
    return found


async def _run_with_store(
    url: str | None,
    app: str | None,
    options: Mapping[str, object],
    command: Callable[[Store], Awaitable[None]],
) -> None:
    async with await _choose_store(url, app, options) as store:
        if not _has_catalog(store):
            which = f"of {app}" if app else f"for {str(url).partition(':')[0]}://"
            raise Trouble(f"the store {which} has no catalog, so it cannot be looked at")
        await command(encoded.revealing(store, is_codec_assumed=not app))


async def _choose_store(
    url: str | None, app: str | None, options: Mapping[str, object]
) -> AbstractAsyncContextManager[object]:
    """Returns the application's store, or the one at the URL with the application's codec."""
    if not app:
        return _open_url(url, options)
    loaded = await application.load(app)
    if application.is_codec(loaded):
        return _open_url(url, {**options, "codec": loaded})
    if not isinstance(loaded, AbstractAsyncContextManager) and not _has_catalog(loaded):
        raise Trouble(
            f"--app {app} is a {type(loaded).__name__}: name a codec, a store, or a function that "
            "returns one"
        )
    # DURABLE_URL may be set for other commands, but what was typed for this one must not be
    # ignored.
    url_before_command = click.get_current_context().find_root().params.get("url")
    if options or url_before_command or (url and url != os.environ.get("DURABLE_URL")):
        raise Trouble(
            f"--app {app} is a store with its own address and options: leave out --store, --queue "
            "and --option"
        )
    if isinstance(loaded, AbstractAsyncContextManager):
        return cast("AbstractAsyncContextManager[object]", loaded)  # what it gives is checked
    return nullcontext(loaded)


def _open_url(url: str | None, options: Mapping[str, object]) -> AbstractAsyncContextManager[Store]:
    """Returns the store at a URL. By default, a command creates no file and no schema."""
    if not url:
        raise Trouble("which store? Name it with --store sqlite:///shop.db, or set DURABLE_URL")
    defaults: dict[str, object] = {} if url.startswith("redis") else {"create": False}
    return open_store(url, **{**defaults, **options})


def _has_catalog(store: object) -> TypeGuard[Store]:
    return hasattr(store, "counts")


async def known(store: Store, workflow: str) -> Listed:
    """Returns one workflow. Raises: `Trouble` where there is none of that id."""
    one = await status(store, workflow)
    if one is None:
        raise await not_found(store, workflow)
    return one


async def not_found(store: Store, workflow: str) -> Trouble:
    """Returns the error for an unknown id. It suggests a workflow whose id begins with it."""
    message = f"there is no workflow {workflow}"
    if workflow and (similar := await store.workflows(prefix=workflow, limit=1)):
        message += f", but there is {similar[0].workflow}"
    return Trouble(message)


def print_json(value: Mapping[str, object]) -> None:
    """Prints one object on one line."""
    click.echo(json.dumps(value, ensure_ascii=False, default=_to_json))


def _to_json(value: object) -> object:
    if isinstance(value, datetime):
        return value.isoformat()
    return value.total_seconds() if isinstance(value, timedelta) else formatting.as_text(value)
