"""Goes on from a stop on a real store, by the real clock.

Only the records are written, through the contract. The times in them have long passed, so this
suits a stop after which nothing waits.
"""

import json
from collections import defaultdict
from datetime import timedelta
from typing import Any

from conformance.compatibility.histories.corpus import Ending, History, Stop
from conformance.compatibility.histories.outside import Services
from conformance.compatibility.histories.script import TWICE, Script
from conformance.compatibility.histories.stage import ends_in
from durable_core import Store
from durable_flow.runtime import Worker

_CLAIM = timedelta(minutes=5)


def before_last_effect(history: History) -> tuple[Stop, Ending]:
    """Returns the last stop from which the release calls a service."""
    return next(entry for entry in reversed(history) if entry[1].effects)


async def restore(store: Store, stop: Stop) -> None:
    """Fills an empty store, and makes each workflow due."""
    histories: dict[str, list[Any]] = defaultdict(list)
    for row in stop.store:
        if row[0] == "record":
            histories[row[1]].append(row[2]["Record"])
    for workflow, records in histories.items():
        holder = await store.checkpointer.claim(workflow, _CLAIM, _CLAIM)
        assert holder is not None
        for record in records:
            key, value = record["key"], json.loads(record["value"])
            if record["token"] is None and not key.startswith("inbox:"):
                await store.checkpointer.supply(workflow, key, value)
            else:
                await store.checkpointer.record(holder, key, value)
        await store.checkpointer.release(holder)
        await store.scheduler.make_due(workflow)


async def play_on(store: Store, script: Script, stop: Stop) -> Ending:
    """Works until nothing is due."""
    await restore(store, stop)
    services = Services(script.faults, stop.outside)
    await Worker(store, retry=TWICE).settle(script.functions)
    return Ending(await ends_in(store), services.effects)
