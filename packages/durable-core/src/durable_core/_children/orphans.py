"""Cancels the children that a workflow leaves behind."""

from collections.abc import Collection

from durable_core._operations.family import cancel_children_of
from durable_core._records.records import Records
from durable_core.contract import Durable


async def cancel_children(
    durable: Durable,
    records: Records,
    reason: str,
    spared: Collection[str] = (),
    *,
    is_final: bool = True,
) -> bool:
    """Cancels the children that have not ended, and returns whether there are any. [RUN-CHILD]"""
    if not records.may_have_children:
        return False
    with records.crossing():
        return await cancel_children_of(
            durable,
            records.workflow,
            records,
            reason,
            verify=records.has_former_names,
            spared=spared,
            is_final=is_final,
        )
