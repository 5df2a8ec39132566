"""Reads the last entry of a workflow's stream, which is its state or progress."""

import logging

from durable_console._service.reading.encoded import ADVICE
from durable_core import NotParsed, Store
from durable_core.contract import Published, Streams, offers
from durable_flow.runtime import last_told

log = logging.getLogger("durable_console")


async def read_last_entry(store: Store, workflow: str) -> Published[object] | None:
    """Returns the last entry that a workflow has published, or `None`, also without streams.

    An entry that the codec cannot decode is logged, so that the history can still be shown.
    """
    if not offers(store.checkpointer, Streams):
        return None
    try:
        return await last_told(store, workflow)
    except NotParsed:
        log.warning("this codec cannot decode the last entry of workflow %r: %s", workflow, ADVICE)
        return None
