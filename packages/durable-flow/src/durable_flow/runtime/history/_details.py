"""Takes the details of a failure apart, for a display. [RUN-DETAILS]"""

from collections.abc import Mapping
from typing import cast

from durable_core.engines.failures import Details
from durable_core.engines.records import details_in


def readable_details(details: Details) -> object:
    """Returns the value of stored details, or else why it was refused; `None` without details."""
    return None if details is None else details.get("value", details.get("refused"))


def without_details(record: object) -> object:
    """Returns the record of a failed call, for a display that shows the details separately."""
    if readable_details(details_in(record)) is None:
        return record
    fields = cast("Mapping[str, object]", record)  # since it has details
    return {name: value for name, value in fields.items() if name != "details"}
