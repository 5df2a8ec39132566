"""Starts with options, as the functions of the database take them. [STA-ATOMIC]"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from durable_core.codec import Coding
from durable_core.contract import Recorded, Start
from durable_core.keys import INPUT, STARTED, check_start
from durable_postgres._coding import span, tags_as_json


@dataclass(frozen=True, slots=True)
class EncodedStart:
    """A start that is checked. `value` is its input as it comes back from `stored`."""

    workflow: str
    stored: str
    value: object
    params: tuple[object, ...]  # those of `workflow_start_v1`, but for the last

    @classmethod
    def of(cls, start: Start, coding: Coding[str], own_queue: str) -> EncodedStart:
        """Checks and encodes a start. Raises: `NotEncodable`."""
        check_start(start)
        workflow = start.workflow
        stored, value = coding.encode(workflow, INPUT, start.value)
        note = None if start.note is None else coding.encode(workflow, STARTED, start.note)[0]
        queue = start.queue or own_queue
        options = span(start.delay), span(start.ahead), tags_as_json(start.tags)
        return cls(workflow, stored, value, (workflow, queue, stored, note, *options))

    def recorded(self, coding: Coding[str], held: str) -> Recorded:
        """Returns the result of this start, given the input that the store holds. [STA-ONCE]"""
        other = None if held == self.stored else held
        return coding.recorded(self.workflow, INPUT, self.value, other)


def first_of_each(starts: Sequence[EncodedStart]) -> list[EncodedStart]:
    """Returns the first start of each workflow. The others could not win, and are not sent."""
    firsts: dict[str, EncodedStart] = {}
    for start in starts:
        firsts.setdefault(start.workflow, start)
    return list(firsts.values())
