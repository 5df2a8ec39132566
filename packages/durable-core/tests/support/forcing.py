"""Retries a child without its parent, which only `force` may do."""

from durable_core import revive
from durable_core.errors import RetryRefused


async def revive_even_alone(store, workflow):
    """Is `revive`. It overrides no other refusal."""
    try:
        return await revive(store, workflow)
    except RetryRefused as refused:
        if refused.has_acted:
            raise
    return await revive(store, workflow, force=True)
