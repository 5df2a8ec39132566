"""Tells before which calls a fork would be refused, so that nobody is offered one there."""

from collections.abc import Collection, Mapping

from durable_core.contract import Torn, Written
from durable_core.errors import EffectTorn
from durable_flow.fork._compensated import may_have_compensated, refuse_compensated
from durable_flow.fork._fork import SAGA_MARKERS
from durable_flow.runtime.history.reader._fork import records_of_fork

_MOST_EXAMINED = 100_000  # records: each call takes a pass over the whole history


def fork_points(source: str, history: Mapping[str, Written], calls: Collection[str]) -> set[str]:
    """Returns those of some recorded calls before which a fork keeps no torn or compensated work.

    It returns none of them if that takes too long to find out.
    """
    records = {key: written.value for key, written in history.items()}
    has_torn_step = any(isinstance(value, Torn) for value in records.values())
    if not (has_torn_step or may_have_compensated(records)):
        return set(calls)
    if len(calls) * len(records) > _MOST_EXAMINED:
        return set()
    points: set[str] = set()
    for call in calls:
        try:
            copied = records_of_fork(source, history, call, SAGA_MARKERS)
            refuse_compensated(source, call, records, copied)
        except ValueError, EffectTorn:
            continue
        points.add(call)
    return points
