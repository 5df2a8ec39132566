"""The worker's side of an entity's request: fixes the ending, and reports it before the finish."""

from collections.abc import Mapping
from typing import cast

from durable_core._engine.records.records import Records
from durable_core._operations.entities import report_ending
from durable_core.contract import Durable, Failed
from durable_core.history._cancellation import read_outcome
from durable_core.history._entities import ENDING, skipped_ending
from durable_core.worker._decisions import Finish


def recorded_finish(records: Records) -> Finish:
    """Returns the decision for a request that has its ending, whatever has happened since."""
    outcome = cast("Mapping[str, object]", records[ENDING])["outcome"]
    ended = read_outcome(outcome)
    return Finish.cancelled(ended.reason) if isinstance(ended, Failed) else Finish(outcome, None)


async def commit(store: Durable, records: Records, finish: Finish) -> Finish:
    """Gives the line the report of a request, and returns how the request finishes.

    The ending is recorded first, so that no later pass and no `delete` can report another one.
    Clauses: [RUN-ENTITY-COMMIT]
    """
    if ENDING not in records:
        await records.note(ENDING, _ending_of(records, finish))
    if not await report_ending(store, records, records[ENDING]):
        await store.delete(records.workflow)  # its key was deleted while the request was starting
    return recorded_finish(records)


def _ending_of(records: Records, finish: Finish) -> object:
    if isinstance(ended := read_outcome(finish.value), Failed):
        return skipped_ending(ended.reason)
    if records.hooks.report is None:
        return skipped_ending("the worker's function of this name is not an entity")
    return {"outcome": finish.value, "report": records.hooks.report}
