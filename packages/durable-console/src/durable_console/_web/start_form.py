"""Reads the form that starts a workflow."""

from datetime import UTC

from starlette.datastructures import FormData

from durable_console._service.actions import operations
from durable_console._service.actions.new_ids import read_new_id
from durable_console._service.reading.encoded import check_codec
from durable_console._web.filters import read_tags
from durable_console._web.typed_fields import Mistyped, about
from durable_core import Store, keys
from durable_flow.inputs import parse_time
from durable_flow.inputs._answers import read_typed
from durable_flow.inputs._stored_forms import to_store


async def start_from(store: Store, form: FormData) -> str:
    """Starts the workflow that a form describes, and returns its id. Raises: `ValueError`."""
    value, delay, deadline, queue, tags = (
        str(form.get(name, "")).strip() for name in ("value", "delay", "deadline", "queue", "tag")
    )
    now = await store.scheduler.now()
    if queue:
        with about("queue"):
            keys.check_queue(queue)
    with about("workflow"):
        workflow = await read_new_id(store, str(form.get("workflow", "")), queue=queue)
    await check_codec(store, workflow)  # not blamed on an input: no text would fix it
    with about("value"):
        given = to_store(store, read_typed(value)) if value else None
    with about("tag"):
        tagged = read_tags(tags)
    with about("delay"):
        begins = operations.parse_delay(delay, now, zone=UTC) if delay else None
    with about("deadline"):
        ends = parse_time(deadline, now, zone=UTC, future=True) if deadline else None
    with about():
        is_new = await operations.start(
            store, workflow, given, delay=begins, deadline=ends, queue=queue or None, tags=tagged
        )
    if not is_new:
        refusal = f"{workflow} was started before with this input, and keeps its options"
        raise Mistyped(refusal, "workflow")
    return workflow
