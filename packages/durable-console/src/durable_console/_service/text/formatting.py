"""Formats numbers, times and text for the web console and the terminal."""

import json
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta, tzinfo
from typing import cast

from durable_core.contract import State, Torn
from durable_flow._timeline.wording import error_first, is_named_step

STATES: tuple[State, ...] = (
    "failed",
    "retrying",
    "due",
    "running",
    "waiting",
    "sleeping",
    "finished",
)
"""The states, the most urgent first."""

# Invisible characters, and those that change the direction of the text around them.
INVISIBLE = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\xad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ud800-\udfff\ufeff\ufff9-\uffff\U000e0000-\U000e0fff]"
)

_MINUTE, _HOUR, _DAY = 60, 3_600, 86_400
_HALF_A_YEAR = 182  # days
_MOST_OF_ARGUMENTS = 200  # characters
_LEAST_OF_KEY = 8  # characters that a shortened id keeps


def spelled(text: str) -> str:
    """Returns text for a terminal with invisible characters spelled out, escapes included."""
    return INVISIBLE.sub(lambda found: f"<{ord(found[0]):04X}>", text)


def one_line(text: str) -> str:
    """Escapes newlines and invisible characters, so that a text stays on one terminal line."""
    return spelled(text).replace("\n", "\\n")


def indented(text: str) -> str:
    """Returns text for a terminal whose lines after the first are marked as a continuation."""
    return spelled(text).replace("\n", "\n  | ")


def shortened(text: str, most: int) -> str:
    """Returns at most so many characters, with the middle left out: ids differ at both ends."""
    if len(text) <= most:
        return text
    end = most * 2 // 5
    return f"{text[: most - end - 1]}…{text[-end:]}"


def short_id(workflow: str, most: int) -> str:
    """Returns at most so many characters of an id, or of a name alone.

    The key is cut first. A name that is too long keeps its end, as in `…tasks.convert`.
    """
    if len(workflow) <= most:
        return workflow
    name, slash, key = workflow.partition("/")
    room_for_name = most - len(slash) - min(len(key), _LEAST_OF_KEY)
    if len(name) > room_for_name:
        name = f"…{name[1 - room_for_name :]}"
    return f"{name}{slash}{shortened(key, most - len(name) - len(slash))}"


def cut(text: str, most: int) -> str:
    """Returns the beginning of a long text, and how much more there is."""
    if len(text) <= most:
        return text
    return f"{text[:most]}\n… {count(len(text) - most, 'more character')}"


def count(number: int, one: str, many: str = "") -> str:
    """Returns a number with its noun: 1 workflow, 2 workflows."""
    return f"{grouped(number)} {one if number == 1 else many or one + 's'}"


def grouped(number: int) -> str:
    """Returns a number with narrow spaces between the thousands."""
    return f"{number:,}".replace(",", "\N{NARROW NO-BREAK SPACE}")


def percent(share: float) -> str:
    """Returns a share from 0 to 1 in whole percent."""
    return f"{share * 100:.0f}%"


def length(duration: timedelta) -> str:
    """Returns how long something took, in at most two units."""
    seconds = max(0.0, duration.total_seconds())
    if seconds < 0.0995:
        return f"{seconds * 1000:.0f} ms"
    if seconds < 59.5:
        return f"{seconds:.2f} s" if seconds < 9.995 else f"{seconds:.0f} s"
    whole = round(seconds)
    for size, unit, part, smaller in (
        (_DAY, "d", _HOUR, "h"),
        (_HOUR, "h", _MINUTE, "min"),
        (_MINUTE, "min", 1, "s"),
    ):
        if whole >= size:
            rest = whole % size // part
            return f"{whole // size} {unit}" + (f" {rest} {smaller}" if rest else "")
    raise AssertionError("what lasts a minute has a unit")


def tick(duration: timedelta) -> str:
    """Returns a round length without zeros at its end: 0.5 s, 2 s, 5 min."""
    seconds = duration.total_seconds()
    return f"{seconds:g} s" if 0.1 <= seconds < _MINUTE else length(duration)


def distance(duration: timedelta) -> str:
    """Returns a duration in one unit, preferring the smaller: 95 s, 80 min, 36 h, 3 d."""
    seconds = abs(duration.total_seconds())
    for size, unit, most in ((1, "s", 99.5), (_MINUTE, "min", 99.5), (_HOUR, "h", 47.5)):
        if seconds < size * most:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds / _DAY:.0f} d"


def relative(moment: datetime, now: datetime) -> str:
    """Returns a relative time: now, 5 min ago, in 3 h."""
    away = moment - now
    if abs(away) < timedelta(seconds=1):
        return "now"
    return f"in {distance(away)}" if away > timedelta(0) else f"{distance(away)} ago"


def at(moment: datetime, now: datetime, zone: tzinfo | None = UTC) -> str:
    """Returns a moment as a clock or a calendar shows it: 14:05, Sat 14:05, 16 Jan, 16 Jan 2072.

    `None` is the zone of this machine.
    """
    days = abs((moment - now).days)
    local = moment.astimezone(zone)
    if local.date() == now.astimezone(zone).date():
        return f"{local:%H:%M}"
    if days < 6:
        return f"{local:%a %H:%M}"
    if days <= _HALF_A_YEAR:
        return f"{local:%d %b}"
    return f"{local:%d %b %Y}"


def exact(moment: datetime) -> str:
    """Returns the moment to the millisecond."""
    moment = moment.astimezone(UTC)
    return f"{moment:%a %d %b %Y, %H:%M:%S}.{moment.microsecond // 1000:03} UTC"


def as_text(value: object, *, lines: bool = False) -> str:
    """Returns a string as it is, and another value as JSON; with `lines`, indented if long."""
    if isinstance(value, str):
        return value
    if isinstance(value, Torn):
        return f"torn: {value.reason}"
    try:
        short = json.dumps(value, ensure_ascii=False)
        if lines and len(short) > 72:
            return json.dumps(value, ensure_ascii=False, indent=2)
        return short
    except TypeError, ValueError:  # a custom codec may return values that are not JSON
        return repr(value)


def as_literal(value: object) -> str:
    """Returns a value as JSON, also a string."""
    return json.dumps(value, ensure_ascii=False) if isinstance(value, str) else as_text(value)


def as_arguments(given: object) -> str:
    """Returns an input as the arguments of a call, shortened: `order=7, note="gift"`."""
    if given is None:
        return ""
    text = as_text(given)
    if isinstance(given, dict):
        # Depending on the codec, the keys and values may be of any type.
        members = cast("Mapping[object, object]", given)
        text = ", ".join(f"{name}={as_literal(value)}" for name, value in members.items())
    return shortened(text, _MOST_OF_ARGUMENTS).replace("\n", " ")


_MOST_CHOICES = 8
_UNLISTABLE = frozenset({"", "bool", "str", "int", "float", "list", "dict"})


def choices(wanted: str) -> list[str]:
    """Returns all valid answers as JSON; none if they are too many for buttons, or unlimited."""
    found = ["true", "false"] if wanted == "bool" else wanted.split("|")
    if len(found) > _MOST_CHOICES or _UNLISTABLE.intersection(found):
        return []
    return [json.dumps(json.loads(one), ensure_ascii=False) for one in found]


def headline(reason: str) -> str:
    """Returns the line of a reason that names the error."""
    return error_first(reason).strip().partition("\n")[0]


def of_step(preposition: str, step: str, noun: str = "step") -> str:
    """Returns " in step charge", and nothing for a step that the application has not named."""
    return f" {preposition} {noun} {step}" if is_named_step(step) else ""


def first_few(texts: Sequence[str], most: int = 10) -> str:
    """Joins the first texts, and counts the rest: "a, b and 3 more"."""
    more = f" and {grouped(len(texts) - most)} more" if texts[most:] else ""
    return ", ".join(texts[:most]) + more
