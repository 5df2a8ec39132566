"""Arguments that only the first release took."""

from durable_core.deprecation import warn
from durable_redis.checkpointer import RedisCheckpointer


def warn_of_declared() -> None:
    """Warns of `declared=`, which has no effect."""
    warn("declared=", "a server that lets a script use undeclared keys of its own slot, and leave the argument out")


def partitions_of_half(half: str) -> int:
    """Returns the number of partitions for a checkpointer or scheduler on a cluster that was given none."""
    warn(f"{half} on a cluster without partitions=", "partitions=1 for one slot, or more to spread workflows over nodes")
    return 1


def workflow_first(checkpointer: RedisCheckpointer, workflow: str, name: str) -> str:
    """Returns the key of `hash_key(workflow, name=name)`. A checkpointer by itself had separate keys for each workflow."""
    if checkpointer._count is None:  # pyright: ignore[reportPrivateUsage] # it belongs to a RedisDurable
        warn("hash_key(workflow, name=...)", "hash_key(name, workflow)")
        return checkpointer.hash_key(name, workflow)
    warn("hash_key(workflow, name=...)", "f'{checkpointer.hash_key(workflow)}:{name}'")
    return f"{checkpointer.hash_key(workflow)}:{name}"
