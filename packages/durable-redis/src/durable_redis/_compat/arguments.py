"""Arguments that only the first release took."""

import logging
from functools import cache
from typing import Protocol

from durable_core.backend.deprecation import warn
from durable_core.errors import Misconfigured


class AmbiguousKey(str):
    """The key of `hash_key(name, workflow)`.

    The first release read these arguments as `hash_key(workflow, name)`.

    Only a `LuaEffect` shows which was meant, because its workflow is known. So the key carries the
    arguments there.
    """

    name: object
    workflow: object

    @classmethod
    def of(cls, key: str, name: object, workflow: object) -> "AmbiguousKey":
        """Returns the key with its arguments, and logs once that their order has changed."""
        _log_argument_order()
        made = cls(key)
        made.name = name
        made.workflow = workflow
        return made


@cache
def _log_argument_order() -> None:
    logging.getLogger("durable_redis").warning(
        "RedisCheckpointer.hash_key takes (name, workflow), and the first release took (workflow, "
        "name). Write hash_key(name, workflow=...) or hash_key(workflow, name=...) to specify "
        "which you mean"
    )


def refuse_workflow_first(workflow: str, key: object) -> None:
    """Refuses a key that is named after the step's workflow, in the partition of another.

    Raises: `Misconfigured`.
    """
    if isinstance(key, AmbiguousKey) and key.name == workflow and key.workflow != workflow:
        raise Misconfigured(
            f"a LuaEffect of workflow {workflow!r} uses hash_key({workflow!r}, {key.workflow!r}), "
            "whose arguments are in the first release's order, so it would miss its data: write "
            f"hash_key({workflow!r}, name={key.workflow!r})"
        )


def warn_of_declared() -> None:
    """Warns of `declared=`, which has no effect."""
    warn(
        "declared=",
        "a server that lets a script use undeclared keys of its own slot, and leave the argument "
        "out",
    )


def partitions_of_half(half: str) -> int:
    """Returns the default number of partitions of a checkpointer or scheduler on a cluster."""
    warn(
        f"{half} on a cluster without partitions=",
        "partitions=1 for one slot, or more to spread workflows over nodes",
    )
    return 1


class HasHashKey(Protocol):
    """What `workflow_first` needs of a checkpointer."""

    _count: int | None  # `None` if it belongs to a `RedisDurable`

    def hash_key(self, name: str, workflow: str | None = None) -> str:
        """Returns a key for application data."""
        ...


def workflow_first(checkpointer: HasHashKey, workflow: str, name: str) -> str:
    """Returns the key of `hash_key(workflow, name=name)`.

    A standalone checkpointer had separate keys for each workflow.
    """
    if checkpointer._count is None:  # pyright: ignore[reportPrivateUsage]
        warn("hash_key(workflow, name=...)", "hash_key(name, workflow)")
        return checkpointer.hash_key(name, workflow)
    warn("hash_key(workflow, name=...)", "f'{checkpointer.hash_key(workflow)}:{name}'")
    return f"{checkpointer.hash_key(workflow)}:{name}"
