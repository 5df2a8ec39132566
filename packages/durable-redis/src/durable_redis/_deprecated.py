"""Detects deprecated arguments, without showing them to type checkers.

`_compat.arguments` handles them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import wraps
from typing import ParamSpec, TypeVar, cast

from redis.asyncio.cluster import RedisCluster

from durable_redis._server import Client

P = ParamSpec("P")
T = TypeVar("T")


def accepts_declared(function: Callable[P, T]) -> Callable[P, T]:
    """Lets a function take `declared=`."""

    @wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        if kwargs.pop("declared", None) is not None:
            from durable_redis._compat.arguments import warn_of_declared

            warn_of_declared()
        return function(*args, **kwargs)

    return call


def accepts_workflow_first(hash_key: Callable[P, str]) -> Callable[P, str]:
    """Lets the `hash_key` of a checkpointer take `(workflow, name=name)`.

    It also marks the key that two positional arguments give.
    """

    @wraps(hash_key)
    def call(*args: P.args, **kwargs: P.kwargs) -> str:
        is_ambiguous = bool(args[2:])  # after `self`, two that the releases take in opposite orders
        if is_ambiguous:
            from durable_redis._compat.arguments import AmbiguousKey

            return AmbiguousKey.of(hash_key(*args, **kwargs), *args[1:])
        is_workflow_first = kwargs.keys() == {"name"} and bool(args[1:])
        if not is_workflow_first:
            return hash_key(*args, **kwargs)
        from durable_redis._compat.arguments import HasHashKey, workflow_first

        # `self`, and the one positional argument
        checkpointer, workflow = cast("tuple[HasHashKey, str]", args)
        # as that release declared it
        return workflow_first(checkpointer, workflow, cast("str", kwargs["name"]))

    return call


def check_argument_order(workflow: str, keys: Sequence[str | bytes]) -> None:
    """Refuses the key of a `LuaEffect` that came from `hash_key(workflow, name)`.

    Raises: `Misconfigured`.
    """
    for key in keys:
        if type(key) not in (str, bytes):
            from durable_redis._compat.arguments import refuse_workflow_first

            refuse_workflow_first(workflow, key)


def partitions_of(half: object, client: Client, partitions: int | None) -> int | None:
    """Lets a checkpointer or a scheduler on a cluster go without `partitions=`."""
    if partitions is not None or not isinstance(client, RedisCluster):
        return partitions
    from durable_redis._compat.arguments import partitions_of_half

    return partitions_of_half(type(half).__name__)
