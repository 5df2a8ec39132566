"""The `limit=` of a `@workflow` or a `@job`."""

from collections.abc import Callable, Iterator, Sequence
from inspect import iscoroutinefunction
from typing import Never, cast

from durable_core.contract import KeptSlots, offers
from durable_core.errors import Misconfigured, shortened
from durable_flow.limit._limit import Limit
from durable_flow.limit._records import DECLARED
from durable_flow.runtime import Run
from durable_flow.runtime.events import log

type Limits = Limit | Sequence[Limit | None] | None
type DeclaredLimits = Limits | Callable[..., Limits]


def limits_in(given: object) -> list[Limit] | None:
    """Returns the limits that a value names, or `None` for any other value."""
    several = cast("Sequence[object]", given) if isinstance(given, tuple | list) else (given,)
    if not all(isinstance(one, Limit | None) for one in several):
        return None
    return [one for one in several if isinstance(one, Limit)]


def check_declared(owner: str, declared: object) -> None:
    """Refuses anything but limits or a plain function. `owner` is a workflow or a job."""
    if iscoroutinefunction(declared):
        raise Misconfigured(f"the limit function of {owner} is async: write a plain one")
    if callable(declared):
        return
    if (limits := limits_in(declared)) is None:
        raise Misconfigured(describe_wrong(owner, declared, "Limit('name', at_once=1)"))
    _refuse_repeated(owner, limits)


def describe_wrong(owner: str, declared: object, example: str) -> str:
    """Says what to write in place of a `limit=` that is neither limits nor a function."""
    written = shortened(declared)
    several = cast("Sequence[object]", declared) if isinstance(declared, tuple | list) else ()
    if any(map(callable, several)):
        return (
            f"{owner} has a function among its limits: write one function that returns them all, "
            "such as limit=lambda tenant: (Limit(tenant, at_once=1), SHARED)"
        )
    return f"{owner} has limit={written}: write limit={example}"


def returned_limits(owner: str, returned: object) -> list[Limit]:
    """Returns the limits that a limit function has returned, and refuses anything else."""
    if (limits := limits_in(returned)) is None:
        raise Misconfigured(
            f"the limit function of {owner} returned {shortened(returned)}: return a Limit or "
            "None, or a tuple of limits"
        )
    _refuse_repeated(owner, limits)
    return limits


def _refuse_repeated(owner: str, limits: Sequence[Limit]) -> None:
    names = [limit.name for limit in limits if limit.at_once is not None]
    for name in names[1:]:
        if names.count(name) > 1:
            raise Misconfigured(
                f"{owner} has the limit {name!r} twice, and could wait for itself: remove one"
            )


def warn_if_store_cannot_hold(store: object, declared: str) -> None:
    """Warns at startup that a declared limit will fail, if the store cannot hold its slots.

    This does not raise, so the worker's other workflows still run.
    """
    if not offers(store, KeptSlots):
        log.warning(
            "%s, and will fail, because %s cannot hold a limit over several steps: upgrade the "
            "store's package to one with durable_core.contract.KeptSlots",
            declared,
            type(store).__name__,
        )


async def hold_until_end(run: Run[Never], limits: Sequence[Limit]) -> None:
    """Takes a slot of each limit, in order, for the rest of the workflow."""
    for key, limit in zip(block_keys(limits), limits, strict=True):
        await limit._block(run, key).hold_until_end()  # pyright: ignore[reportPrivateUsage]


def block_keys(limits: Sequence[Limit]) -> Iterator[str]:
    """Yields the key under which each limit of a `limit=` is held.

    A key has the limit's name, and not its position, which a deploy may change. [RUN-HOLD-CHANGED]
    """
    names: list[str] = []
    for limit in limits:
        repeats = names.count(limit.name)  # several rate limits may have the same name
        names.append(limit.name)
        yield f"{DECLARED}{repeats or ''} {limit.name}"
