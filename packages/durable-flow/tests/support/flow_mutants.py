"""The wrong schedules, graphs, limits and forks of `test_flow_mutants.py`: at least one for each clause."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import datetime

from durable_core import Recorded
from durable_flow.graph import Node
from durable_flow.schedule import Plan
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks("RUN-GRAPH", "durable_flow.graph:Node.needs", "a node does not wait for those that it comes after")
def _(_real: object, node: Node[object]) -> list[object]:
    return [argument for argument in node.arguments if isinstance(argument, Node)]


@breaks("RUN-GRAPH-VERIFIED", "durable_flow._verifying:difference", "values that compare equal count as the same")
def _(real: Callable[..., object], before: object, after: object) -> object:
    return None if before == after else real(before, after)


@breaks("RUN-GRAPH-CONTENDED", "durable_core.codec:first_by_value", "a pass that lost the race for a node goes on")
def _(_real: object, _store: object, _value: object, recorded: Recorded) -> Recorded:
    return replace(recorded, first=True)


@breaks("RUN-SCHEDULE", "durable_flow.schedule:times", "every zone has the clocks of London")
def _(real: Callable[..., object], plan: Plan, after: datetime) -> object:
    return real(replace(plan, zone="Europe/London"), after)


@breaks("RUN-SCHEDULE-MISSED", "durable_flow.schedule:chosen", "all missed runs are made up for")
def _(_real: object, _missed: str, due: object, _now: object) -> object:
    return due


@breaks("RUN-STEP-LIMIT", "durable_flow.limit:Entrance.run", "there is no limit")
def _(_real: object, _entrance: object, _call: object, attempt: Callable[[], object]) -> object:
    return attempt()


@breaks("RUN-FORK", "durable_flow.fork:_is_copied", "everything is copied, the outcome as well")
def _(_real: object, *_arguments: object) -> bool:
    return True
