"""Classifies writes, so that a search for bugs can prefer the kinds that it has not tried."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from durable_conformance import _reference as reference
from durable_conformance._models.programs.calls import Call, Row, options_of
from durable_conformance._models.programs.model import Model
from durable_conformance._models.programs.table import BRIEF
from durable_core.contract import Start


class Situation(NamedTuple):
    """A kind of write: its method, one of its options, and one trait of the workflow's state."""

    row: Row
    option: str
    trait: str


def situations_of(write: Call, model: Model) -> list[Situation]:
    """Returns the situations that a write would try now."""
    if write.method == "start_many":
        singles = [replace(write, args=(start,)) for start in write.args[0]]
        return [one for single in singles for one in _of_one_workflow(single, model)]
    return _of_one_workflow(write, model)


def _of_one_workflow(write: Call, model: Model) -> list[Situation]:
    options = dict(write.options)
    if isinstance(write.args[0], Start):
        options |= options_of(write.args[0])
    lasting = [name for name, value in options.items() if value and value != BRIEF]
    return [
        Situation(write.row, option, trait)
        for trait in (_traits(write, model) if write.workflow else [""])
        for option in ("", *lasting)
    ]


def _traits(write: Call, model: Model) -> Iterator[str]:
    state = model.state(write.workflow)
    listed = reference.listed(state, model.now)
    phase = "unknown" if listed is None else listed.state
    if write.grant and (write.grant.back or not model.is_held(write.workflow)):
        yield "taken over" if phase == "running" else "released"
        return
    yield phase
    run = "later" if model.has_begun_again(write.workflow) else "first"
    features = {
        "tags": state.ledger.tags,
        "a priority": state.ledger.ahead,
        "a stream": state.ledger.stream,
        "a wait for a slot": write.workflow in model.waiters(),
        "another queue": model.is_foreign(write, write.workflow),
    }
    yield from (f"a {run} run with {name}" for name, value in features.items() if value)
