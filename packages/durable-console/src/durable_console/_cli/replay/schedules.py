"""Checks that the code could run what the stored schedules are going to start."""

from collections.abc import AsyncIterator

from durable_console._cli.options import chosen_queue
from durable_console._cli.replay.functions import Function
from durable_core import Store, keys
from durable_flow.runtime import status

# These load the engine, which no other command needs.
lazy from durable_flow.runtime._interface.passes import why_unreadable
lazy from durable_flow.schedule import schedules
lazy from durable_flow.schedule._reading import latest_state
lazy from durable_flow.schedule._records import run_id


async def active_schedules(store: Store) -> AsyncIterator[str]:
    """Yields the names of the schedules that have a next run, in the chosen queue if any."""
    for one in await schedules(store):
        listed = None if one.next_run is None else await status(store, keys.SCHEDULE + one.name)
        if listed is not None and not (chosen_queue() and listed.other_queue):
            yield one.name


async def describe_unreadable_input(store: Store, name: str, function: Function) -> str | None:
    """Returns why the function could not read the input of a schedule's next run, if so."""
    state = await latest_state(store, keys.SCHEDULE + name)
    # The new worker replaces a plan that a job or Django's settings have declared.
    if state is None or state.plan.is_of_job or state.plan.is_of_settings:
        return None
    value = state.plan.input_or(state.due)
    problem = await why_unreadable(store, run_id(name, state.due), function, value)
    if problem is None:
        return None
    given = "its due time" if value is state.due else "the stored `input=`"
    return (
        f"its next run would get {given}, and {problem.rstrip('.')}. Keep a version that can read "
        "it, or pause the schedule until you have given it a new input"
    )
