"""Opens a store by URL."""

from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from typing import Protocol, cast

from durable_core._values.hints import signature_of
from durable_core._values.subclasses import as_queue
from durable_core.backend import urls
from durable_core.backend._schemes import ENTRY_POINTS, STORES
from durable_core.backend.sizes import SizeLimits
from durable_core.codec import set_limits
from durable_core.contract import Catalog, Durable
from durable_core.errors import Misconfigured
from durable_core.frozen import AsyncTransparent
from durable_core.simulation import Simulator


class Store(Durable, Catalog, Protocol):
    """A store that was opened by URL, as `open` and `serve` yield it. It keeps your workflows.

    Give it to calls such as `order.start(store, 42)`, or to a `Worker`. It also has methods that
    list and count workflows, such as `workflows` and `counts`.
    """


def open(url: urls.StoreUrl, /, **options: object) -> AbstractAsyncContextManager[Store]:
    """Opens the store for a URL.

    Args:
        url: For example `sqlite:///shop.db`, `postgresql://…` or `redis://…`, or the path of an
            SQLite file. `durable_core.backend.urls.normalize` lists the spellings.
        **options: `queue` is the queue to which starts go and which a worker serves. `lease` is how
            long a worker that has died keeps its workflows, a minute by default. `codec` encodes
            the values, by default as JSON. `limits` is a `SizeLimits`. Each store has further
            options of its own.

    Returns:
        A context manager that yields the store, and closes the store afterwards.

    Raises:
        Misconfigured: No installed package has a store for the URL. The error names the one to
            install. Or the store does not have an option, or cannot use its value.

    Example:
        ```python
        async with open("sqlite:///shop.db") as store:
            await start(store, "order/42")
        ```
    """
    url = urls.normalize(url)
    if "queue" in options:
        options["queue"] = as_queue(options["queue"])
    _check_codec(options.get("codec"))
    if (simulator := Simulator.of_caller()) is not None:
        stand_in = simulator.open(str(options.get("queue", "default")))
        return nullcontext(cast("Store", stand_in))  # the simulated store implements `Catalog` too
    # Imported here because it is slow to import, and most programs never call `open`.
    from importlib.metadata import entry_points

    scheme = url.partition("://")[0].lower()
    points = entry_points(group=ENTRY_POINTS, name=scheme)
    # redis-py writes the URL of a Unix socket with this scheme.
    if not points and scheme == "unix":
        points = entry_points(group=ENTRY_POINTS, name="redis")
    found = {point.value: point for point in points}
    if not found:
        if scheme in STORES:
            what = f"install durable-{STORES[scheme]} from the repository, not from PyPI"
        else:
            what = f"the known schemes are {', '.join(STORES)}"
        raise Misconfigured(f"no store for {scheme}:// is installed: {what}")
    if len(found) > 1:
        raise Misconfigured(
            f"several stores are installed for {scheme}://: {', '.join(sorted(found))}; open one "
            "by its own name"
        )
    opener: Callable[..., AbstractAsyncContextManager[Store]] = next(iter(found.values())).load()
    # `set_limits` checks the type later.
    limits = cast("SizeLimits | None", options.pop("limits", None))
    try:
        opening = opener(url, **options)
    except TypeError as error:
        unknown = [name for name in options if not _takes(opener, name)]
        if not unknown:
            raise
        if "create" in unknown:
            raise _UnknownOption(
                f"the opener {next(iter(found))} for {scheme}:// takes no option `create`, which "
                "the CLI passes: add the parameter `create=True`, and create no store if it is "
                "false"
            ) from error
        known = ", ".join([*list(signature_of(opener).parameters)[1:], "limits"])
        raise _UnknownOption(
            f"the store for {scheme}:// has no option {unknown[0]!r}: it takes {known}"
        ) from None
    return opening if limits is None else AsyncTransparent(_with_limits(opening, limits))


class _UnknownOption(Misconfigured, TypeError):
    """Also a `TypeError`, as for any other keyword that an opener does not take."""


def _check_codec(codec: object) -> None:
    """Refuses an object that is no codec. The error omits the value, which may be a secret key."""
    if codec is not None and not (hasattr(codec, "encode") and hasattr(codec, "decode")):
        raise Misconfigured(
            f"codec is a {type(codec).__name__}: pass an object with the methods encode and "
            "decode, or name it with --app in a command"
        )


def _takes(opener: Callable[..., object], option: str) -> bool:
    try:
        signature_of(opener).bind_partial(**{option: None})
    except TypeError:
        return False
    return True


@asynccontextmanager
async def _with_limits(
    opening: AbstractAsyncContextManager[Store], limits: SizeLimits
) -> AsyncGenerator[Store]:
    """Opens a store, and sets its limits."""
    async with opening as store:
        set_limits(store, limits)
        yield store
