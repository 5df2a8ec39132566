"""Why a workflow does not run, and what an operator can do about it.

An obstacle is named only where the store shows it. A worker whose store lacks `Roster` reports
neither its slots nor its functions. So a queue that it may serve is never said to lack a function,
nor one in which it works to be full.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from durable_console._service.fleet import queues
from durable_console._service.fleet.workers import Fleet, WorkerReport, read_fleet
from durable_console._service.reading import other_queues, queries
from durable_console._service.reading.concurrency import together
from durable_console._service.status import activity
from durable_console._service.text.formatting import count, grouped
from durable_core import Store
from durable_core.contract import LimitSeen, Listed, WaitList, offers
from durable_core.engines.records import command_line, shell_option
from durable_flow.limit._records import period_of
from durable_flow.runtime._interface.records import POSTPONED

type Kind = Literal["paused", "no worker", "unknown name", "full", "limit"]

_MOST_LIMITS = 100
_RAISE_OR_CANCEL = (
    "Raise the limit, or cancel a holder that runs too long. One that hangs in a thread frees its "
    "slot only when its worker is killed."
)


@dataclass(frozen=True, slots=True)
class Obstacle:
    """What keeps a workflow from running.

    Attributes:
        said: The reason, as a clause.
        remedy: What to do, as a sentence.
        subject: The name of the limit, as the store lists it, or else of the queue.
    """

    kind: Kind
    said: str
    remedy: str
    subject: str

    @property
    def is_fault(self) -> bool:
        """Whether the obstacle is unintended, and does not go away by itself."""
        return self.kind in ("no worker", "unknown name")


@dataclass(frozen=True, slots=True)
class Conditions:
    """The queues, workers and limits of a store at one moment."""

    own_queue: str
    queues: Sequence[queues.QueueReport]
    fleet: Fleet
    limits: Sequence[LimitSeen]

    @classmethod
    async def read(cls, store: Store) -> Conditions:
        """Reads as much as the store can tell."""
        fleet, backlogs = await together(read_fleet(store), queues.read_backlogs(store))
        reports = queues.describe(backlogs, fleet)
        limits = await store.limits(limit=_MOST_LIMITS) if offers(store, WaitList) else ()
        return cls(other_queues.own_queue(store), reports, fleet, limits)

    def find(self, one: Listed) -> Obstacle | None:
        """Returns what keeps a workflow from running now or, if it is retrying, when it is due."""
        if one.state in ("due", "retrying"):
            queue = one.other_queue or self.own_queue
            return self.find_in_queue(queue, one.workflow, is_due=one.state == "due")
        if not activity.limited_step(one):
            return None
        for limit in self.limits:
            if any(waiter == one.workflow for waiter, _ in limit.waiters):
                return self._describe_taken(limit)
        # The store lists only the first waiters of each limit, so this one's limit is unknown.
        return Obstacle("limit", "a concurrency or rate limit is taken", _RAISE_OR_CANCEL, "")

    def find_in_queue(self, queue: str, workflow: str | None, *, is_due: bool) -> Obstacle | None:
        """Returns why no worker takes a workflow of a queue, or with `None` any of them."""
        report = next((one for one in self.queues if one.queue == queue), None)
        if report is not None and report.paused:
            return _paused(queue)
        if report is not None and not report.has_worker:
            return _without_worker(queue)
        serving = self.fleet.serving(queue)
        able = [one for one in serving if workflow is None or one.may_know(workflow)]
        if workflow is not None and serving and not able and not self.fleet.has_unplaced:
            return _unknown(queries.body_of(workflow), queue)
        # Ignore idle workers of unknown queues: one that served this queue would have taken what is
        # due.
        if is_due and able and all(one.is_full for one in able):
            return _full(queue, able, are_all=len(able) == len(serving))
        return None

    def find_limit(self, name: str) -> Obstacle | None:
        """Returns the first limit for which workflows of a name wait."""
        for limit in self.limits:
            if any(queries.name_of(waiter) == name for waiter, _ in limit.waiters):
                return self._describe_taken(limit)
        return None

    def _describe_taken(self, limit: LimitSeen) -> Obstacle:
        """Describes a full limit. Its wait list does not show whether slots or a rate ran out."""
        name = queries.declared_name(limit)
        parts = [one for one in self.limits if queries.declared_name(one) == name]
        advice = _RAISE_OR_CANCEL
        period = period_of(limit.name)
        if period and sum(map(queries.is_rate, parts)) > 1:
            advice = "The limit has several rates: `durable limits` shows the use of each."
        elif period:
            advice = f"A slot is free {period} after it was taken. Wait, or raise the rate."
        elif any(map(queries.is_rate, parts)):
            advice = "The limit also has a rate: `durable limits` shows the use of both."
        slots = count(limit.taken, "slot is", "slots are")
        remedy = f"{slots} in use, with {grouped(limit.waiting)} waiting. {advice}"
        return Obstacle("limit", f"the limit {name} is taken", remedy, limit.name)


async def describe_next_pass(store: Store, one: Listed) -> str:
    """Says when a workflow that was just made due will run, as the end of a sentence."""
    conditions = await Conditions.read(store)
    queue = one.other_queue or conditions.own_queue
    obstacle = conditions.find_in_queue(queue, one.workflow, is_due=True)
    if obstacle is None or obstacle.kind == "full":
        return "as soon as a worker is free"
    return f"when a worker takes it, but {obstacle.said}. {obstacle.remedy}"


def is_postponed(one: Listed, obstacle: Obstacle | None) -> bool:
    """Returns whether the last failure of a workflow only repeats that no worker knows its name."""
    is_unknown = obstacle is not None and obstacle.kind == "unknown name"
    return is_unknown and (one.reason or "").startswith(POSTPONED)


def may_be_kept(one: Listed) -> bool:
    """Returns whether a workflow is in a state in which it may have an obstacle."""
    return one.state in ("due", "retrying") or bool(activity.limited_step(one))


def _paused(queue: str) -> Obstacle:
    remedy = f"Resume it with `{command_line('queue resume', queue)}`."
    return Obstacle("paused", f"the queue {queue} is paused", remedy, queue)


def advice_without_worker(queue: str) -> str:
    """Says what to do about a queue that has no worker."""
    return f"Start a worker with `{shell_option('--queue', queue)}`."


def _without_worker(queue: str) -> Obstacle:
    remedy = advice_without_worker(queue)
    return Obstacle("no worker", f"the queue {queue} has no worker", remedy, queue)


def _unknown(name: str, queue: str) -> Obstacle:
    said = f"no worker of the queue {queue} knows the name {name}"
    remedy = "Check the spelling and the queue, or deploy a worker that has the function."
    return Obstacle("unknown name", said, remedy, queue)


def _full(queue: str, workers: Sequence[WorkerReport], *, are_all: bool) -> Obstacle:
    which = "" if are_all else " that know the name"
    said = f"the workers of the queue {queue}{which} are full"
    slots = count(sum(one.in_use for one in workers), "slot is", "slots are")
    remedy = f"{slots} in use. Add a worker, raise `--concurrency`, or cancel what runs too long."
    return Obstacle("full", said, remedy, queue)
