"""The id and the input of a *handler*: the workflow that runs after one of a job's `bad_ends`."""

from collections.abc import Mapping
from typing import NotRequired, TypedDict, cast

from durable_core import keys
from durable_core.contract import Failed
from durable_core.engines.failures import details_of
from durable_core.engines.records import History, as_noted
from durable_core.engines.values import is_dict
from durable_flow.runtime.history.bad_ends import BadEnd, bad_end_key, count_bad_ends

HANDLER_SUFFIX = ":on_failure"
"""Ends the name of a handler's workflow."""
_DIGEST_LENGTH = 32


class HandledError(TypedDict):
    """The exception that has failed a job."""

    type: str
    trace: str


class HandlerInput[Details](TypedDict):
    """How a job has ended."""

    workflow: str
    reason: str
    cancelled: bool
    error: NotRequired[HandledError | None]  # a stored input may lack it
    details: Details  # what the job's function keeps of its records
    carried: NotRequired[object]  # the details of the exception


def handler_id(workflow: str, token: int) -> str:
    """Returns an id that no other end has, also after the workflow was deleted and started anew."""
    name, _, key = workflow.partition("/")
    handler = f"{name}{HANDLER_SUFFIX}/{key}/{token}"
    if len(handler.encode()) <= keys.MAX_BYTES:
        return handler
    import hashlib  # costs more than the rest of the client, and few programs need it

    digest = hashlib.sha256(handler.encode()).hexdigest()[:_DIGEST_LENGTH]
    return handler.encode()[: keys.MAX_BYTES - _DIGEST_LENGTH].decode(errors="ignore") + digest


def job_name(name: str) -> str:
    """Returns the name of a handler's job, or any other name of a workflow unchanged."""
    return name.removesuffix(HANDLER_SUFFIX)


def handler_input[Details](
    workflow: str, records: History, end: BadEnd, details: Details
) -> HandlerInput[Details]:
    """Returns the input for the handler of a job's last bad end."""
    record = records[bad_end_key(count_bad_ends(records))]
    given: HandlerInput[Details] = {
        "workflow": workflow,
        "reason": end.reason,
        "cancelled": end.cancelled,
        "error": cast("Mapping[str, HandledError]", record).get("error"),  # as the worker noted it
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
    """Returns the id of the handler of each failure or cancellation of a job, the first first."""
    found: list[str] = []
    for number in range(1, count_bad_ends(records) + 1):
        match records[bad_end_key(number)]:
            case {"handler": str(handler)}:
                found.append(handler)
            case _:
                pass
    return tuple(found)
