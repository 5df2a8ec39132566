"""Refuses an action on something that is no longer what its page showed.

A form has the hidden field `seen`, which describes its item as far as that matters to the decision.
A script that posts without it acts on whatever is there.
"""

import hashlib
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

from starlette.datastructures import FormData

from durable_console._service.fleet import queues
from durable_console._service.reading import other_queues
from durable_console._service.reading.queries import Group
from durable_console._service.run_view import RunView
from durable_core import Store, keys
from durable_core.contract import Listed, Written
from durable_flow._timeline.status import read_history
from durable_flow.runtime import status
from durable_flow.runtime._interface.records import has_begun_again
lazy from durable_flow.schedule import Scheduled

# Actions on one call of a run. Their handlers themselves refuse a call that is no longer open.
_FOR_A_CALL = ("answer", "supply", "fork")


class Changed(ValueError):
    """The item of a form has changed, so sending that form again would not help."""

    def __init__(self, change: str) -> None:
        super().__init__(f"Nothing was done: {change} since the page showed it.")


class Gone(Changed):
    """The run of a form has been deleted, so there is no page to go back to."""


class _Run(NamedTuple):
    """The fingerprint of a run in a form's `seen` field.

    It leaves out the steps of an unfinished run, or nobody could cancel a busy one.
    """

    began: str
    life: str  # differs in each iteration of `Again`
    ending: str  # "failed", "finished" or "open"
    failed_at: str

    @classmethod
    def of(cls, one: Listed, history: Mapping[str, Written]) -> _Run:
        life = history.get(keys.LIFE)
        return cls(
            began=_digest(one.first),
            life=_digest(None if life is None else life.value),
            ending=one.state if one.state in ("failed", "finished") else "open",
            failed_at=_digest(one.failed_at if one.state == "failed" else None),
        )


def seen_run(view: RunView, workflow: str | None = None) -> str:
    """Returns the `seen` field for a page's run, or for `workflow` if that is its open request."""
    if workflow in (None, view.workflow):
        return " ".join(_Run.of(view.listed, view.history))
    request = None if view.entity is None else view.entity.request
    return " ".join(_Run.of(request, {})) if request and request.workflow == workflow else ""


def seen_schedule(schedule: Scheduled) -> str:
    """Returns the `seen` field of a schedule: whether it is paused, and a hash of its plan."""
    plan = schedule.cron, schedule.every, schedule.zone, schedule.input, schedule.overlap
    return f"{'paused' if schedule.paused else 'active'} {_digest((*plan, schedule.queue))}"


def seen_cause(group: Group) -> str:
    """Returns the `seen` field of a cause: the number of its failures, and the time of the last."""
    last = max((one.failed_at for one in group.workflows if one.failed_at), default=None)
    return f"{len(group.workflows)} {last.isoformat()}" if last else ""


def those_seen(failed: Sequence[Listed], seen: str) -> Sequence[Listed]:
    """Returns the failures that a page has counted, without later ones. Raises: `Changed`."""
    if not seen:
        return failed
    number, _, time = seen.partition(" ")
    last = datetime.fromisoformat(time).timestamp()
    earlier = [one for one in failed if not one.failed_at or one.failed_at.timestamp() <= last]
    if not earlier:
        raise Changed("all runs of this cause have been retried, cancelled or deleted")
    if len(earlier) > int(number):
        raise Changed(f"this cause has grown from {number} to {len(earlier)} runs")
    return earlier


async def check_unchanged(store: Store, action: str, form: FormData) -> None:
    """Compares the workflow, queue or schedule of a form with its `seen`. Raises: `Changed`."""
    seen = str(form.get("seen", ""))
    if not seen:
        return
    if action.endswith("-queue"):
        await _check_queue(store, str(form.get("queue", "")), seen)
    elif action.endswith("-schedule"):
        await _check_schedule(store, str(form.get("name", "")), seen)
    elif workflow := form.get("workflow"):
        await _check_run(store, str(workflow), seen, is_for_a_call=action in _FOR_A_CALL)


async def _check_run(store: Store, workflow: str, seen: str, *, is_for_a_call: bool) -> None:
    if len(seen.split()) != len(_Run._fields):
        raise ValueError("the field 'seen' does not describe a run: reload the page")
    one = await status(store, workflow)
    if one is None:
        raise Gone(f"{workflow} has been deleted")
    one = await other_queues.in_own_queue(store, one)
    then, now = _Run(*seen.split()), _Run.of(one, {})
    if is_for_a_call or now.began != then.began:
        history = await read_history(store, workflow)
        now = _Run.of(one, history)
        goes_on = has_begun_again({key: written.value for key, written in history.items()})
        if now.began != then.began and not goes_on:
            raise Changed(f"{workflow} has been deleted and started again")
    if is_for_a_call:
        if (now.began, now.life) != (then.began, then.life):
            raise Changed(f"{workflow} has begun again")
    elif now.ending != then.ending:
        change = "been resumed" if now.ending == "open" else now.ending
        raise Changed(f"{workflow} has {change}")
    elif now.failed_at != then.failed_at:
        raise Changed(f"{workflow} has been retried, and has failed again")


async def _check_queue(store: Store, queue: str, seen: str) -> None:
    backlogs = await queues.read_backlogs(store)
    is_paused = any(one.paused for one in backlogs.queues if one.queue == queue)
    _check_pause(f"the queue {queue}", seen, is_paused=is_paused)


async def _check_schedule(store: Store, name: str, seen: str) -> None:
    from durable_flow.schedule import schedules  # its import is slow

    schedule = next(iter(await schedules(store, name)), None)
    if schedule is None:
        raise Changed(f"the schedule {name} has been deleted")
    # The handler refuses a cancelled schedule, and says how to restart it.
    if schedule.state == "finished":
        return
    _check_pause(f"the schedule {name}", seen, is_paused=schedule.paused)
    if seen_schedule(schedule) != seen:
        raise Changed(f"the schedule {name} has got other times, another input or other options")


def _check_pause(item: str, seen: str, *, is_paused: bool) -> None:
    if is_paused != seen.startswith("paused"):
        raise Changed(f"{item} has been {'paused' if is_paused else 'resumed'}")


def _digest(value: object) -> str:
    return hashlib.blake2b(str(value).encode(errors="replace"), digest_size=6).hexdigest()
