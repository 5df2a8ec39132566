"""The children for which the slot of a failed or deleted holder stays taken."""

from durable_core.contract import Durable, KeptSlot
from durable_flow.runtime._operations.held_children import (
    children_in_store,
    has_failed,
    is_still_held,
    read_bequest,
)


async def kept_for(store: Durable, limit: str, slot: KeptSlot) -> list[str]:
    """Returns the children for which a slot stays taken: none while its holder lives."""
    children = await read_bequest(store, limit, slot)
    if not children and await has_failed(store, slot.workflow):
        children = await children_in_store(store, slot.workflow)
    return [child for child in children if await is_still_held(store, limit, slot, [child])]
