"""The details of failures, as people read them. `None` stands for a failure without details."""

from collections.abc import Mapping
from typing import cast

from durable_core.contract import Failed, Listed, Written
from durable_core.engines.failures import Details, details_of
from durable_core.engines.records import as_noted, details_in
from durable_flow.runtime._interface.histories import Inspection


def of_workflow(one: Listed, records: Mapping[str, object]) -> object:
    """Returns the details of a workflow's permanent failure."""
    if one.state != "failed":
        return None
    return _readable(details_of(as_noted(records, Failed(one.reason or ""))))


def of_call(name: str, end: Written | None, records: Mapping[str, object]) -> object:
    """Returns the details of a failed call, from its `end` or else from its last attempt."""
    if end is not None:
        return _readable(details_in(end.value))
    return _readable(Inspection(records).call(name).last_details)


def without_details(record: object) -> object:
    """Returns the record of a failed call, for a display that shows the details separately."""
    if _readable(details_in(record)) is None:
        return record
    fields = cast("Mapping[str, object]", record)  # only a mapping can have details
    return {name: value for name, value in fields.items() if name != "details"}


def _readable(details: Details) -> object:
    """Returns the value of stored details, or else why it was refused; `None` without details."""
    return None if details is None else details.get("value", details.get("refused"))
