"""Reads the id that somebody has typed for a new workflow, and refuses one that could not run.

The console does not have the application's code. So it refuses a name only if the store has no
workflow of that name, no worker has announced it, and there is evidence of a typo.
"""

from durable_console._service.actions import entity_guards
from durable_console._service.fleet.workers import Fleet, read_fleet
from durable_console._service.reading import other_queues
from durable_console._service.reading.entities import read_role
from durable_console._service.reading.queries import body_of, name_of
from durable_console._service.reading.spellings import bare, find_name
from durable_console._service.text.formatting import shortened
from durable_core import Store, keys
from durable_flow.runtime import status

_MOST_NAMED = 5


async def read_new_id(store: Store, typed: str, *, queue: str = "", source: str = "") -> str:
    """Returns a typed id without surrounding quotes and white space. Raises: `ValueError`.

    Args:
        store: The store that is to hold the workflow.
        typed: The text. It stays as it is if a workflow has that very id.
        queue: Where it will run, by default in the store's queue.
        source: The workflow of which it is a fork.
    """
    if not typed.strip():
        raise ValueError("the id is empty: write one such as order/42")
    keys.check_workflow(typed)
    workflow = bare(typed)
    if workflow != typed and await status(store, typed):
        return typed
    # An entity's key or request cannot be forked under any id. The fork itself reports that.
    if source and await read_role(store, source):
        return workflow
    await entity_guards.check_start(store, workflow)
    if not await store.workflows(prefix=f"{body_of(workflow)}/", limit=1):
        await _check_new_name(store, workflow, queue or other_queues.own_queue(store), source)
    return workflow


async def _check_new_name(store: Store, workflow: str, queue: str, source: str) -> None:
    fleet = await read_fleet(store)
    announced = [one for one in fleet.of_queue(queue) if one.profile and one.profile.names]
    if any(one.may_know(workflow) for one in announced) or await status(store, workflow):
        return
    name, slash, key = workflow.partition("/")
    refusal = f"no worker could run {shortened(workflow, 200)}, so nothing was started"
    if slash and name.strip() and (meant := await find_name(store, name.strip())):
        raise ValueError(f"{refusal}: did you mean {meant}/{key.strip()}?")
    names = _names_of_workers(fleet, queue)
    if source and (names or not _has_function_of(source, workflow)):
        raise ValueError(
            f"{refusal}: the part before the slash names the function, as in "
            f"{body_of(source)}/{key if slash else workflow}"
        )
    if names:
        listed = ", ".join(names[:_MOST_NAMED]) + (" and more" if names[_MOST_NAMED:] else "")
        raise ValueError(
            f"{refusal}: the part before the slash names the function, and the workers of the "
            f"queue {queue} have {listed}. If yours is new, first start a worker that has it"
        )


def _has_function_of(source: str, workflow: str) -> bool:
    """Returns whether two ids select the same workflow function.

    All ids without a slash do: they run the function with the name "".
    """
    return body_of(source) == body_of(workflow) or name_of(source) == name_of(workflow) == ""


def _names_of_workers(fleet: Fleet, queue: str) -> list[str]:
    """Returns the functions of a queue's live workers, or [] unless all have announced theirs."""
    found = set[str]()
    for one in fleet.serving(queue):
        if one.profile is None or one.profile.names is None or fleet.has_unplaced:
            return []
        found.update(name or "one for ids without a slash" for name in one.profile.names)
    return sorted(found)
