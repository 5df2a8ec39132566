"""What the test tools know of entities.

The workflow of a key, such as `account/7`, is called its *line*. It starts a *request* for each
message and each timer, such as `account/7/evt_1`. The note of the start says which of the two a
workflow is.
"""

from collections.abc import Iterable, Mapping

from durable_core import keys
from durable_core.contract import Failed, Listed, Wait
from durable_core.errors import Misconfigured
from durable_flow.entities import Entity
from durable_flow.entities._records.answers import ASKED, begun_name
from durable_flow.entities._records.forms import IDLE, line_of
from durable_flow.entities._records.roles import role_of
from durable_flow.runtime.history import parent_of
from durable_flow.runtime.history.waiters import read_end
lazy from durable_conformance.memory import MemoryDurable


def refuse_entity(function: object, tool: str) -> None:
    """Raises `Misconfigured` for an entity, in a test tool that follows a single workflow."""
    if isinstance(function, Entity):
        raise Misconfigured(
            f"{tool}() follows one workflow, and {function!r} runs one for each message: use "
            "simulate(..., fail_on_io=True)"
        )


def replies_in(records: Mapping[str, object]) -> dict[str, str]:
    """Maps the record key of each `run.ask` that has a reply to the call's name."""
    return {
        key: key
        for key, answer in records.items()
        if keys.CLOCK + begun_name(key) in records and not isinstance(read_end(answer), Failed)
    }


def asked_line(store: MemoryDurable, workflow: str, wait: Wait) -> str | None:
    """Returns the id of the key whose reply a `run.ask` waits for, or `None` for another wait."""
    records = records_of(store, workflow)
    match records.get(ASKED + wait.key):
        case {"request": str(request)}:
            return line_of(request)
        case _:
            return None


def failed_request_of(line: Listed, listed: Iterable[Listed]) -> Listed | None:
    """Returns the failed request that blocks a key, if any."""
    awaited = {wait.key for wait in line.waiting if wait.key.startswith(f"{line.workflow}/")}
    return next((one for one in listed if one.workflow in awaited and one.state == "failed"), None)


def is_line(store: MemoryDurable, workflow: str) -> bool:
    """Returns whether a workflow is that of an entity's key."""
    return role_of(records_of(store, workflow)) == "line"


def is_request(store: MemoryDurable, workflow: str) -> bool:
    """Returns whether an id is that of a request, even if the request has not been started yet."""
    parts = workflow.split("/", 2)
    return len(parts) == 3 and is_line(store, "/".join(parts[:2]))


def is_idle_line(one: Listed) -> bool:
    """Returns whether a workflow is that of a key, and waits for a message or a timer."""
    return any(wait.key == IDLE for wait in one.waiting)


def works_for_entity(store: MemoryDurable, workflow: str) -> bool:
    """Returns whether a workflow or an ancestor is a key's workflow or an open request.

    These ignore a plain `cancel`.
    """
    records = records_of(store, workflow)
    while keys.OUTCOME not in records:
        if (parent := parent_of(records)) is None:
            return role_of(records) is not None
        records = records_of(store, parent)
    return False


def records_of(store: MemoryDurable, workflow: str) -> Mapping[str, object]:
    """Reads the records without a call of the store."""
    return store.checkpointer.view(workflow, store.memory.see(workflow).ledger.records)
