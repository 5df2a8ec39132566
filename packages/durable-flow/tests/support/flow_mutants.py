"""The wrong schedules, graphs, limits and forks of `test_flow_mutants.py`: at least one for each
clause.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, timedelta

import blocking_mutants
import burst_mutants
import calls_mutants
import catch_up_mutants
import details_mutants
import entity_mutants
import hold_mutants
import inbox_mutants
import input_mutants
import job_mutants
import limitation_mutants
import log_mutants
import option_mutants
import saga_mutants
import sending_mutants
import start_next_mutants
import waiting_mutants

from durable_core import Recorded
from durable_flow.graph import Node
from replacing import Mutants

MUTANTS = Mutants()
MUTANTS.extend(blocking_mutants.MUTANTS)
MUTANTS.extend(burst_mutants.MUTANTS)
MUTANTS.extend(calls_mutants.MUTANTS)
MUTANTS.extend(catch_up_mutants.MUTANTS)
MUTANTS.extend(details_mutants.MUTANTS)
MUTANTS.extend(entity_mutants.MUTANTS)
MUTANTS.extend(hold_mutants.MUTANTS)
MUTANTS.extend(inbox_mutants.MUTANTS)
MUTANTS.extend(input_mutants.MUTANTS)
MUTANTS.extend(job_mutants.MUTANTS)
MUTANTS.extend(limitation_mutants.MUTANTS)
MUTANTS.extend(log_mutants.MUTANTS)
MUTANTS.extend(option_mutants.MUTANTS)
MUTANTS.extend(saga_mutants.MUTANTS)
MUTANTS.extend(sending_mutants.MUTANTS)
MUTANTS.extend(start_next_mutants.MUTANTS)
MUTANTS.extend(waiting_mutants.MUTANTS)
breaks = MUTANTS.breaks


@breaks(
    "RUN-GRAPH",
    "durable_flow.graph:Node.needs",
    "a node does not wait for those that it comes after",
)
def _(_real: object, node: Node[object]) -> list[object]:
    return [argument for argument in node.arguments if isinstance(argument, Node)]


@breaks(
    "RUN-GRAPH-VERIFIED",
    "durable_flow.graph._verifying:difference",
    "values that compare equal count as the same",
)
def _(real: Callable[..., object], before: object, after: object) -> object:
    return None if before == after else real(before, after)


@breaks(
    "RUN-GRAPH-CONTENDED",
    "durable_core.codec:first_by_value",
    "a pass that lost the race for a node goes on",
)
def _(_real: object, _store: object, _value: object, recorded: Recorded) -> Recorded:
    return replace(recorded, first=True)


@breaks(
    "RUN-SCHEDULE", "durable_flow.schedule._plan:times_after", "every zone has the clocks of London"
)
def _(real: Callable[..., object], cron: str, _zone: str, after: datetime) -> object:
    return real(cron, "Europe/London", after)


@breaks(
    "RUN-SCHEDULE-EVERY",
    "durable_flow.schedule._plan:multiples_after",
    "an interval counts from the call",
)
def _(_real: object, every: timedelta, _zone: str, after: datetime) -> object:
    return (after + number * every for number in range(1, 1000))


@breaks("RUN-SCHEDULE-INPUT", "durable_flow.schedule._plan:Plan.input_or", "runs get no input")
def _(_real: object, _plan: object, default: object) -> object:
    return default


@breaks(
    "RUN-SCHEDULE-MISSED",
    "durable_flow.schedule._round:runs_to_start",
    "all missed runs are made up for",
)
def _(_real: object, due: object, _now: object) -> object:
    return due


@breaks(
    "RUN-SCHEDULE-CHANGE",
    "durable_flow.schedule._round:Round._sent_at",
    "a change takes effect when a worker reads it",
)
async def _(_real: object, _round: object, _key: str, now: datetime) -> datetime:
    return now


@breaks(
    "RUN-SCHEDULE-SKIPPED", "durable_flow.schedule._round:tell", "skipped runs are not published"
)
def _(_real: object, _notice: str) -> None:
    return None


@breaks("RUN-STEP-LIMIT", "durable_flow.limit:Entrance.run", "there is no limit")
def _(_real: object, _entrance: object, _call: object, attempt: Callable[[], object]) -> object:
    return attempt()


@breaks("RUN-STEP-FIFO", "durable_flow.limit._slots:source_for", "the wait list is not used")
def _(real: Callable[..., object], claim, checkpointer: object) -> object:
    claim.store = None
    return real(claim, checkpointer)


@breaks(
    "RUN-FORK",
    "durable_flow.runtime.history.reader._fork:_is_copied",
    "everything is copied, the outcome as well",
)
def _(_real: object, *_arguments: object) -> bool:
    return True


@breaks(
    "RUN-FORK-WAIT",
    "durable_flow.runtime.history._forks:preceding_wait",
    "the fork point of a wait is where its answer was stored",
)
def _(_real: object, *_arguments: object) -> list[str]:
    return []


@breaks(
    "RUN-FORK-ORDER",
    "durable_flow.runtime.history.reader._fork:_end_of_order",
    "the copied order reaches beyond the fork point",
)
def _(_real: object, *_arguments: object) -> dict[str, object]:
    return {}


@breaks(
    "RUN-SCHEDULE-OVERLAP", "durable_flow.schedule._overlap:is_running", "every run counts as ended"
)
async def _(real, durable, workflow) -> bool:
    return False


@breaks(
    "RUN-SCHEDULE-BY-HAND",
    "durable_flow.schedule._overlap:without_first",
    "a backfill starts one run",
)
def _(real, queued):
    return []


@breaks(
    "RUN-DEBOUNCE", "durable_flow.runtime.run:Run.receive", "a pause of any length ends the burst"
)
def _(real, run, key, returns, *, timeout=None, **options):
    return real(run, key, returns, timeout=timeout and timeout / 10, **options)


@breaks("RUN-FORK-UNDONE", "durable_flow.fork._compensated:decisions_in", "it ships after a refund")
def _(*_: object) -> list[object]:
    return []


@breaks("RUN-FORK-FOLLOWED", "durable_flow.fork._compensated:standing_refusal", "a fork forces")
def _(*_: object) -> None:
    pass


@breaks("RUN-FORK-OPTIONS", "durable_flow.fork._fork:_copy_tags", "a fork has no tags")
async def _(real, durable, new, tags) -> None:
    return None


@breaks(
    "RUN-FORK-OPTIONS",
    "durable_flow.runtime.history._forks:tags_at_fork_point",
    "a fork has the present tags",
)
def _(real, present, records, copied):
    return list(present.items())


LIMITS = "durable_flow.runtime._engine.steps.limits:Limits"


@breaks("RUN-STEP-WITHDRAW", f"{LIMITS}.note_end", "a workflow that gave up stays in the list")
def _(_real: object, *_arguments: object) -> None:
    return None


@breaks("RUN-STEP-WITHDRAW", f"{LIMITS}._lists", "it leaves though another step waits")
def _(_real: object, *_arguments: object) -> set[str]:
    return set()


@breaks("RUN-STEP-WITHDRAW-UNREACHED", f"{LIMITS}._update_noted_lists", "it stays without its step")
async def _(_real: object, *_arguments: object) -> None:
    return None


@breaks("RUN-STEP-WITHDRAW", f"{LIMITS}.run", "a step that cannot begin asks for a slot")
def _(_real: object, _limits: object, entrance, call: object, attempt: object) -> object:
    return entrance.run(call, attempt)


@breaks(
    "RUN-SCHEDULE-PRIORITY",
    "durable_flow.schedule._priority:set_priority",
    "a schedule that exists keeps the priority of its start",
)
async def _(_real, *_arguments) -> None:
    return None


@breaks(
    "RUN-SCHEDULE-OUTAGE",
    "durable_flow.runtime.worker._features.scheduled_runs:_may_be_outage",
    "the store's errors use up a schedule's attempts",
)
def _(_real: object, _error: object) -> bool:
    return False
