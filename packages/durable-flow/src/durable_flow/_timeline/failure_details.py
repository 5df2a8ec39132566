"""The details of failures, as people read them. `None` stands for a failure without details."""

from collections.abc import Mapping

from durable_core._flow.history import (
    as_noted,
    details_in,
    details_of,
    read_caught,
    readable_details,
)
from durable_core.contract import Failed, Listed, Written
from durable_core.history import attempt_keys


def of_workflow(one: Listed, records: Mapping[str, object]) -> object:
    """Returns the details of a workflow's permanent failure."""
    if one.state != "failed":
        return None
    return readable_details(details_of(as_noted(records, Failed(one.reason or ""))))


def of_call(name: str, end: Written | None, records: Mapping[str, object]) -> object:
    """Returns the details of a failed call, from its `end` or else from its last attempt."""
    if end is not None:
        return readable_details(details_in(end.value))
    attempts = list(attempt_keys(records, name))
    last = records[attempts[-1]] if attempts else None
    caught = read_caught(last)
    return readable_details(details_in(last if caught is None else caught.form))
