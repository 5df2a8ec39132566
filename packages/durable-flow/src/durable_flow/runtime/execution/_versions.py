"""Chooses the version of a function for a pass, and records it. [RUN-VERSION]"""

from collections.abc import Mapping
from typing import Never

from durable_core import keys
from durable_core.contract import Catalog, Checkpointer, Durable, offers
from durable_core.engines.records import History
from durable_core.engines.stores import listed_in
from durable_flow.runtime._claim import Claim
from durable_flow.runtime._functions.versions import VersionMissing, choose_version, version_of
from durable_flow.runtime.history._arrival import cancellations_in
from durable_flow.runtime.history._order import VERSION, recorded_version, version_record
from durable_flow.runtime.history._traces import step_in_trace
from durable_flow.runtime.history._versions import Beginning, beginning_of, version_by_records
from durable_flow.runtime.history.starts import start_note


def needs_choice(function: object, records: History) -> bool:
    """Returns whether a version has to be chosen, which it never has without `version=`."""
    has_versions = version_of(function) != 1 or recorded_version(records) is not None
    return has_versions and keys.OUTCOME not in records


async def find_version[F](function: F, workflow: str, records: History, store: object) -> F:
    """Returns the version that runs a workflow, and writes nothing. Raises: `VersionMissing`."""
    beginning = await _beginning(workflow, records, store)
    try:
        return choose_version(function, workflow, records, beginning)
    except VersionMissing:
        if beginning.version is None and await _is_overdue(workflow, records, store):
            # The run is past its deadline before it has begun. It has nothing to undo, so any
            # version will do.
            return function
        raise


async def _is_overdue(workflow: str, records: History, store: object) -> bool:
    if start_note(records).deadline is None or not offers(store, Durable):
        return False
    written = await store.checkpointer.history(workflow)
    return bool(cancellations_in(written, await store.scheduler.now()))


async def _beginning(workflow: str, records: History, store: object) -> Beginning:
    if version_by_records(records) is not None or not offers(store, Catalog):
        return beginning_of(records, None)
    beginning = beginning_of(records, await listed_in(store, workflow))
    failure = await store.failure(workflow) if beginning.was_tried else None
    has_failed_in_step = failure is not None and step_in_trace(failure.trace) is not None
    return Beginning(1) if has_failed_in_step else beginning


async def bind_version(
    function: object, checkpointer: Checkpointer[Never], claim: Claim, records: Mapping[str, object]
) -> Mapping[str, object]:
    """Records the version that `find_version` has returned, and returns the records after that.

    They are loaded again, because a pass reads the order only from what was loaded.
    """
    if (version := version_of(function)) == 1 or VERSION in records:
        return records
    await claim.record(checkpointer, VERSION, version_record(version))
    return await checkpointer.load(claim.holder.workflow)
