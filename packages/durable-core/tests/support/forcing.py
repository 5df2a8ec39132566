"""Retries that need `force`, if the engine refuses a plain one."""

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


async def revive_in_any_case(store, workflow):
    """Is `revive`, also for a workflow that has run a harmless step since its failure."""
    try:
        return await revive(store, workflow)
    except RetryRefused:
        return await revive(store, workflow, force=True)
