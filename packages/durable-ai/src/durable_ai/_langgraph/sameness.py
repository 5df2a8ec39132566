"""Whether a node asks the question that it asked before, apart from times and random ids.

    interrupt({"pay": 5, "id": uuid4(), "text": f"Asked at {datetime.now():%H:%M}"})

Two kinds of parts are left out: those that differ between two runs that follow each other
immediately, and times that have moved as far as the clock. The second rule is for a time that is
too coarse for the first. In a text each word is a part. Tests: `test_approvals_of_graphs.py`.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from functools import partial
from typing import cast

from durable_ai._classes import attributes_of, is_data

# A question as it is compared: each leaf is its text.
type Shape = str | list[Shape] | dict[str, Shape]

_DATE = r"\d{4}-\d\d-\d\d"
_TIME = r"\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)?"
_WORD = re.compile(rf"{_DATE}[T ]{_TIME}|{_TIME}|{_DATE}|[\w-]+(?:\.\d+)?|\S")
# The usual spellings of the present time. `str.format` turns each into a regular expression.
_CLOCK_FORMATS = (
    r"{t:%Y}[./_]?{t:%m}[./_]?{t:%d}",
    r"(?:0?{t.day}[./-]0?{t.month}|0?{t.month}[./-]0?{t.day})[./-](?:{t:%Y}|{t:%y})",
    r"(?:{t:%B}|{t:%b}) +0?{t.day}|0?{t.day} (?:{t:%B}|{t:%b})",
    r"{t:%A}|{t:%a}",
    r"(?:{t:%H}|{t:%I})[:_-]?{t:%M}(?:[:_-]?\d\d)?(?: ?{t:%p})?",
    r"(?:{t.hour}|{hour}):{t:%M}(?::\d\d)?(?: ?{t:%p})?",
)
# Seconds of tolerance: a time may be shown without seconds, and be read a while before `interrupt`.
_SLACK = 120
_DAY = 86_400
_YEAR = 365 * _DAY
_DEEPEST = 30


def shape_of(value: object, depth: int = 0) -> Shape:
    """Returns the form in which a question is compared: nested lists and dicts of texts."""
    if depth > _DEEPEST:  # the value probably contains itself
        return ""
    if isinstance(value, Mapping):
        fields = cast("Mapping[object, object]", value)
        return {str(name): shape_of(part, depth + 1) for name, part in fields.items()}
    if isinstance(value, list | tuple):
        return [shape_of(part, depth + 1) for part in cast("list[object]", value)]
    if isinstance(value, set | frozenset):
        return sorted((shape_of(part, depth + 1) for part in cast("set[object]", value)), key=str)
    if is_data(type(value)):
        return {type(value).__name__: shape_of(attributes_of(value), depth + 1)}
    return str(value)


@dataclass(frozen=True, slots=True)
class Comparison:
    """Compares the question that is asked now with one that was shown earlier.

    Attributes:
        shown_at: When the earlier one was asked, in seconds since the epoch. A record may lack it.
        now: The present time, in seconds since the epoch.
    """

    shown_at: float | None
    now: float

    def is_same(self, shown: Shape, asked: Shape, before: Shape) -> bool:
        """Returns whether `asked` is what was `shown`.

        `before` is what the node asked a moment ago. Without such a run, pass `asked` again.
        """
        if shown == asked:
            return True
        match asked, before:
            case dict(), dict():
                return isinstance(shown, dict) and self._has_same_fields(shown, asked, before)
            case list(), list() if len(asked) == len(before):
                is_as_long = isinstance(shown, list) and len(shown) == len(asked)
                return is_as_long and all(map(self.is_same, shown, asked, before, strict=True))
            case str(), str():
                return isinstance(shown, str) and self._is_same_text(shown, asked, before)
            case _:
                return True

    def _has_same_fields(
        self, shown: dict[str, Shape], asked: dict[str, Shape], before: dict[str, Shape]
    ) -> bool:
        if shown.keys() == asked.keys() == before.keys():
            return all(self.is_same(shown[name], asked[name], before[name]) for name in asked)
        # The keys differ, and may be random ids, so compare the entries by position.
        return self.is_same(_pairs(shown), _pairs(asked), _pairs(before))

    def _is_same_text(self, shown: str, asked: str, before: str) -> bool:
        if self._has_same_words(shown, asked, before):
            return True
        if self.shown_at is None:
            return False
        now = partial(_without_clock, moment=self.now)
        return self._has_same_words(_without_clock(shown, self.shown_at), now(asked), now(before))

    def _has_same_words(self, shown: str, asked: str, before: str) -> bool:
        old, new, other = (_WORD.findall(text) for text in (shown, asked, before))
        if _is_reworded(new, other):
            numbers = {word for word in new if word in other and re.search(r"\d", word)}
            return all(any(self._is_same_word(one, word, word) for one in old) for word in numbers)
        if len(new) != len(other):  # an id may consist of several words
            return {word for word in new if word in other and word[0].isalnum()} <= set(old)
        return len(old) == len(new) and all(map(self._is_same_word, old, new, other, strict=True))

    def _is_same_word(self, shown: str, asked: str, before: str) -> bool:
        if shown == asked or asked != before:
            return True
        # The words may be no times, or only one of them may have a time zone.
        with suppress(ValueError, TypeError):
            return self._has_moved_with_clock(shown, asked)
        return False

    def _has_moved_with_clock(self, shown: str, asked: str) -> bool:
        if re.fullmatch(_DATE, asked):
            days = (date.fromisoformat(asked) - date.fromisoformat(shown)).days
            return days > 0 if self.shown_at is None else days in self._midnights(self.shown_at)
        if re.fullmatch(_TIME, asked):
            old, new = (datetime.combine(date.min, time.fromisoformat(t)) for t in (shown, asked))
            if self.shown_at is None:
                return True
            late = self.now - self.shown_at - (new - old).total_seconds()
            return (late + _SLACK) % _DAY <= 2 * _SLACK
        if re.match(_DATE, asked):
            moved = datetime.fromisoformat(asked) - datetime.fromisoformat(shown)
            return self._is_elapsed(moved.total_seconds())
        for per_second in (1, 1000):
            if abs(float(asked) / per_second - self.now) < _YEAR:
                return self._is_elapsed((float(asked) - float(shown)) / per_second)
        return False

    def _is_elapsed(self, seconds: float) -> bool:
        if self.shown_at is None:
            return seconds > 0
        return abs(self.now - self.shown_at - seconds) <= _SLACK

    def _midnights(self, since: float) -> set[int]:
        """Returns the numbers of midnights since a time, in UTC and in the worker's time zone."""
        then, now = (datetime.fromtimestamp(moment, UTC) for moment in (since, self.now))
        return {
            (now.astimezone(zone).date() - then.astimezone(zone).date()).days
            for zone in (UTC, None)
        }


def _without_clock(text: str, moment: float) -> str:
    """Replaces each spelling of a moment in a text with "clock", in UTC or the worker's zone."""
    moments = [
        datetime.fromtimestamp(moment - earlier, zone)
        for earlier in range(0, _SLACK + 1, 60)
        for zone in (UTC, None)
    ]
    forms = {form.format(t=t, hour=t.hour % 12 or 12) for t in moments for form in _CLOCK_FORMATS}
    return re.sub(rf"(?<!\d)(?:{'|'.join(sorted(forms))})+(?!\d)", "clock", text)


def _is_reworded(words: list[str], others: list[str]) -> bool:
    """Returns whether two texts differ in their wording, as when a model writes them.

    Then they share words by chance, which a third text need not have. One word may be an id.
    """
    first, second = ({word for word in text if word.isalpha()} for text in (words, others))
    return max(len(first - second), len(second - first)) > 1


def _pairs(fields: dict[str, Shape]) -> Shape:
    return [[name, part] for name, part in fields.items()]
