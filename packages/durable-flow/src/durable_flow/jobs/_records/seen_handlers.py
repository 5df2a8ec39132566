"""Shows the input of a job's `on_failure`, which runs as a workflow of its own."""

from durable_flow._timeline.wording import error_first
from durable_flow.jobs._records.forms import read_report


def readable_input(workflow: str, given: object) -> object:
    """Returns a handler's input as the job's arguments and error, and any other one as it is."""
    if (report := read_report(workflow, given)) is None:
        return given
    return {"arguments": report["details"]["input"], "reason": error_first(report["reason"])}
