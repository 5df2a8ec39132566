"""The id and the input of a *handler*: the workflow that runs when a job fails or is cancelled."""

from collections.abc import Mapping
from typing import NotRequired, TypedDict, cast

from durable_core import keys
from durable_core.contract import Failed
from durable_core.engines.failures import details_of
from durable_core.engines.records import History, as_noted
from durable_core.engines.values import is_dict
from durable_flow.runtime.history.bad_ends import BadEnd, bad_end_key, count_bad_ends

HANDLER_SUFFIX = ":on_failure"
"""The suffix that turns a job's name into that of its failure handler's workflow."""
_DIGEST_LENGTH = 32


class HandledError(TypedDict):
    """The exception that has failed a job."""

    type: str
    trace: str


class HandlerInput[Details](TypedDict):
    """The input of a failure handler, which says how the job has ended."""

    workflow: str
    reason: str
    cancelled: bool
    error: NotRequired[HandledError | None]  # a stored input may lack it
    details: Details  # what `failure_details` has taken from the job's records
    carried: NotRequired[object]  # the data that the exception carries


def handler_id(workflow: str, token: int) -> str:
    """Returns the id of a job's failure handler.

    The fencing token makes it unique, also after the job was deleted and started anew.
    """
    name, _, key = workflow.partition("/")
    handler = f"{name}{HANDLER_SUFFIX}/{key}/{token}"
    if len(handler.encode()) <= keys.MAX_BYTES:
        return handler
    import hashlib  # slower to import than the rest of the client, and rarely needed

    digest = hashlib.sha256(handler.encode()).hexdigest()[:_DIGEST_LENGTH]
    return handler.encode()[: keys.MAX_BYTES - _DIGEST_LENGTH].decode(errors="ignore") + digest


def job_name(name: str) -> str:
    """Returns the name of a handler's job, or any other name of a workflow unchanged."""
    return name.removesuffix(HANDLER_SUFFIX)


def handler_input[Details](
    workflow: str, records: History, end: BadEnd, details: Details
) -> HandlerInput[Details]:
    """Returns the input for the handler of a job's last failure or cancellation."""
    record = records[bad_end_key(count_bad_ends(records))]
    given: HandlerInput[Details] = {
        "workflow": workflow,
        "reason": end.reason,
        "cancelled": end.cancelled,
        "error": cast("Mapping[str, HandledError]", record).get("error"),  # written by `JobLink`
        "details": details,
    }
    carried = details_of(as_noted(records, Failed(end.reason)))
    if not end.cancelled and carried is not None:
        given["carried"] = carried
    return given


def read_handler_input(workflow: str, given: object) -> HandlerInput[object] | None:
    """Reads the input of a workflow; `None` unless a worker has started it as a handler."""
    if handled_job(workflow, given) and is_dict(given):
        is_whole = isinstance(given.get("reason"), str) and "details" in given
        return cast("HandlerInput[object]", given) if is_whole else None
    return None


def handled_job(workflow: str, given: object) -> str:
    """Returns the job whose end a workflow with this input handles, or ""."""
    match given:
        case {"workflow": str(job)} if workflow.partition("/")[0].endswith(HANDLER_SUFFIX):
            return job
        case _:
            return ""


def handlers_in(records: Mapping[str, object]) -> tuple[str, ...]:
    """Returns the id of the handler of each failure or cancellation of a job, oldest first."""
    found: list[str] = []
    for number in range(1, count_bad_ends(records) + 1):
        match records[bad_end_key(number)]:
            case {"handler": str(handler)}:
                found.append(handler)
            case _:
                pass
    return tuple(found)
