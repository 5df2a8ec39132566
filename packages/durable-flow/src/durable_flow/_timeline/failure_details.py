"""The details of failures, as people read them. `None` stands for a failure without details."""

from collections.abc import Mapping

from durable_core.contract import Failed, Listed, Written
from durable_core.engines.failures import details_of
from durable_core.engines.records import as_noted, details_in
from durable_flow.runtime.history._details import readable_details
from durable_flow.runtime.history.reader._inspection import Inspection


def of_workflow(one: Listed, records: Mapping[str, object]) -> object:
    """Returns the details of a workflow's permanent failure."""
    if one.state != "failed":
        return None
    return readable_details(details_of(as_noted(records, Failed(one.reason or ""))))


def of_call(name: str, end: Written | None, records: Mapping[str, object]) -> object:
    """Returns the details of a failed call, from its `end` or else from its last attempt."""
    if end is not None:
        return readable_details(details_in(end.value))
    return readable_details(Inspection(records).call(name).last_details)
