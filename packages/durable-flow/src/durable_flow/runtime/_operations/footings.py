"""Finds the footing of a pass: the records that each of its writes requires."""

from durable_core.backend.footing import Footing, Footings
from durable_core.contract import Pass


def footing_of(checkpointer: object, holder: Pass) -> Footing | None:
    """Returns the footing of a pass, if its store keeps one."""
    footings = getattr(checkpointer, "footings", None)  # `offers` is too slow for every turn
    found = footings.open.get(holder.workflow) if isinstance(footings, Footings) else None
    return found if found and found.holder.token == holder.token else None
