"""Triggers a schedule for an operator, who must get exactly the one run that was meant."""

from collections.abc import Mapping

from durable_console._service.status.referrals import Referral
from durable_console._service.summaries import schedules
from durable_console._service.summaries.schedule_requests import unended_run
from durable_core import Store
lazy from durable_flow.schedule import Scheduled

OUTLOOK: Mapping[str, str] = {
    "skip": "It is skipped if another run begins first.",
    "queue": "It waits until earlier runs have ended.",
    "cancel": "It cancels an earlier run that has not ended, unless that is backfilled or retried.",
}
"""What becomes of a triggered run, by an overlap policy other than "allow"."""


async def check(store: Store, typed: str) -> Scheduled:
    """Returns the schedule to trigger.

    Raises: `ValueError` if an earlier trigger still waits, or the overlap policy would skip it.
    """
    one = await schedules.read_changeable(store, typed)
    if one.state == "failed":  # a failed schedule refuses the trigger itself
        return one
    last = await unended_run(store, one)
    unended = "" if last is None else last.workflow
    if why := why_refused(one, unended):
        raise await _refusal(store, one, why, unended)
    return one


async def trigger(store: Store, typed: str) -> str:
    """Requests one more run, and returns its id. It refuses what `check` does."""
    from durable_flow import schedule

    return await schedule.trigger(store, (await check(store, typed)).name)


def why_refused(one: Scheduled, unended: str) -> str:
    """Returns why a trigger is refused, as a clause, or "". `unended` is the `unended_run`."""
    if one.triggered:
        return f"the run {one.triggered[0]} was triggered before, and has not begun"
    if one.overlap != "skip":
        return ""
    skips = f'{one.name} has overlap="skip", and'
    if unended:
        return f"{skips} {unended} has not ended: wait for it, or cancel it"
    return f"{skips} earlier runs wait for their turn: wait for them" if one.queued else ""


async def _refusal(store: Store, one: Scheduled, why: str, unended: str) -> Referral:
    fact = f"nothing was triggered, because {why}."
    pending = await schedules.reasons_to_wait(store, one) if one.triggered else None
    if pending is None:
        return Referral(fact, workflow=unended)
    fact = " ".join([fact, *pending.own_reasons])
    return Referral(fact, pending.of_obstacle, obstacle=pending.obstacle)
