"""The forms that answer a run's wait for a signal."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from durable_console._service.reading import queries
from durable_console._service.text.formatting import choices, count
from durable_flow._timeline.timeline import Row
from durable_flow.runtime.client.answer_types import AnswerField, AnswerType

_TYPE_NAMES = {
    "str": "text",
    "int": "whole number",
    "float": "number",
    "list": "list, as JSON",
    "dict": "JSON object",
}


class Suggestion(NamedTuple):
    """An answer for a button, as JSON, and how many other workflows got it."""

    answer: str
    times: int


@dataclass(frozen=True, slots=True)
class QuestionForm:
    """An open wait, what an agent has `asked` with it, and the type that it `takes`."""

    row: Row
    asked: queries.Question
    takes: AnswerType
    suggestions: Sequence[Suggestion]
    now: datetime

    @property
    def has_named_arguments(self) -> bool:
        """Whether the arguments of the agent's call can be listed by name."""
        return isinstance(self.asked.arguments, Mapping)

    @property
    def has_timed_out(self) -> bool:
        """Whether the wait has timed out, so that the next pass continues without an answer."""
        return self.row.due is not None and self.row.due <= self.now

    @property
    def fields(self) -> list[tuple[AnswerField, bool]]:
        """Each field of an answer that is a class, and whether it has to be filled in."""
        return [(one, one.is_required and not one.takes_none) for one in self.takes.fields]

    @property
    def prompt(self) -> str:
        """The label of the input for a whole value, or "" if every valid answer has a button."""
        if choices(self.takes.plain_types):
            return ""
        wanted = _TYPE_NAMES.get(self.takes.plain_types, "value, as JSON")
        if self.suggestions:
            return f"or another {wanted}"
        return f"or a {wanted}" if self.takes.fields else f"A {wanted}"

    @property
    def hint(self) -> str:
        """The description of the type, unless its fields have their own."""
        return "" if self.takes.fields else self.takes.description

    @property
    def earlier_answers(self) -> str:
        """What other runs got, and how often."""
        given = (one for one in self.suggestions if one.times)
        return ", ".join(f"{one.answer} {count(one.times, 'time')}" for one in given)
