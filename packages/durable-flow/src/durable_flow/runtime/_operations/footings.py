"""Finds a pass's `Footing`: the records that the store must still have at each of its writes."""

from durable_core.backend.footing import Footing, Footings
from durable_core.contract import Pass


def footing_of(checkpointer: object, holder: Pass) -> Footing | None:
    """Returns the `Footing` of a pass, if its store checks for lost writes."""
    footings = getattr(checkpointer, "footings", None)  # `offers` is too slow for every turn
    found = footings.open.get(holder.workflow) if isinstance(footings, Footings) else None
    return found if found and found.holder.token == holder.token else None
