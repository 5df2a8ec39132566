"""The advice for a retried run that waits for its turn in its schedule."""

from durable_console._service.recovery.offers import Action, Recovery
from durable_console._service.status.activity import awaited_turn
from durable_core import keys
from durable_core.contract import Catalog, Listed, offers
from durable_core.engines.records import command_line
from durable_flow._recovery.families import Families
from durable_flow.runtime import status
lazy from durable_flow.schedule._records import schedule_name_of


async def add_advice(families: Families, one: Listed, recovery: Recovery) -> None:
    """Adds a pointer to the run that this one waits for, or else to its schedule."""
    name = schedule_name_of(one.workflow)
    store = families.store
    if name is None or not awaited_turn(one) or not offers(store, Catalog):
        return
    from durable_flow.schedule import schedules  # imported here, because that import is slow

    holder = keys.SCHEDULE + name
    found = await schedules(families.store, name)
    ahead = next((listed.last_run for listed in found if listed.name == name), None)
    last = await status(store, ahead) if ahead else None
    if last and last.workflow != one.workflow and last.state not in ("finished", "failed"):
        note = f"Its schedule allows no overlap, and {last.workflow} has not ended."
        holder = last.workflow
    else:
        note = f"It goes on when a worker next runs {holder}."
    recovery.notes.append(note)
    said = "See what it waits for"
    recovery.actions.append(Action("show", holder, said, command_line("show", holder)))
