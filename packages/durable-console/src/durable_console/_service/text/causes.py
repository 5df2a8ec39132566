"""Finds the common cause of failures whose messages differ in ids and names."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from http import HTTPStatus
from typing import NamedTuple

_BLANK = "…"
_EXIT_STATUS = (
    r"(?i:\b(?:exit(?:ed)?(?: with)?(?:[ _]?(?:exit )?(?:status|code|value))?"
    r"|(?:return|result)[ _]?code|rc|signal|errno|winerror)"
    r"""[\s:='"(]+-?\d+\b)"""
    r"|<Signals\.\w+: \d+>"
    r"|(?i:\b(?:with|returned) (?:non-?zero )?(?:status|code):? -?\d{1,3}\b)"
)
_ENDS_IN_EXIT_STATUS = re.compile(rf"(?:{_EXIT_STATUS})\Z")
_STATUS_OR_NUMBER = re.compile(
    rf"(?P<status>{_EXIT_STATUS}"
    r"|(?i:\b(?:http(?:/[\d.]+)?|status(?:[ _]code)?|code|error|returned|got|with))"
    r"""[\s:='"]+[45]\d\d\b"""
    rf"|\b[45]\d\d,? (?:{'|'.join(status.phrase for status in HTTPStatus if status >= 400)})"
    r"|^:? ?[45]\d\d\b)"
    r"|\w*\d\w*"
)
_ID = re.compile(r"""(?<![\w.-])(?P<name>[\w.-]+)/(?P<key>[^\s'"`]*[^\s'"`.,:;)])""")
# Errors that quote a name from the program. That name is part of the cause, and is not blanked.
_PROGRAM_ERRORS = ("KeyError", "AttributeError", "NameError", "TypeError", "ImportError")
_MAX_WORDS = 40  # a longer message is not searched for a name to blank
_MAX_NAME_WORDS = 3
_MIN_FIXED_WORDS = 2
# How many messages must differ in capitalized or quoted words before those are blanked as a name.
_MIN_NAMES = 2
_MIN_PLAIN_WORDS = 4  # the same threshold for any other word


class _Template(NamedTuple):
    """A pattern with one span of words left out, and how many patterns must share it."""

    text: str
    quorum: int


def pattern(reason: str) -> str:
    """Returns the first line of a reason without its numbers and ids.

    The name of the error, an HTTP status, an exit status, a signal and an errno stay.
    """
    error, message = _split(reason.strip().partition("\n")[0])
    return error + _STATUS_OR_NUMBER.sub(lambda found: found["status"] or _BLANK, message)


def without_key(reason: str, workflow: str) -> str:
    """Returns a reason without the workflow's key in its ids: `order/acme/1` names a tenant."""
    key = workflow.partition("/")[2]

    def blanked(found: re.Match[str]) -> str:
        is_id = found[0] == workflow or (found["key"] == key and "/" in key)
        return f"{found['name']}/{_BLANK}" if is_id else found[0]

    return _ID.sub(blanked, reason) if key and f"/{key}" in reason else reason


def causes(reasons: Iterable[str]) -> dict[str, str]:
    """Returns the cause of each reason: its pattern, without a name in which others differ."""
    patterns = {reason: pattern(reason) for reason in set(reasons)}
    sharing: defaultdict[_Template, set[str]] = defaultdict(set)
    for found in set(patterns.values()):
        for template in _templates(found):
            sharing[template].add(found)
    merged: dict[str, str] = {}
    for template in sorted(sharing, key=lambda one: (-len(sharing[one]), -len(one.text), one)):
        members = sharing[template] - merged.keys() if len(sharing[template]) > 1 else set[str]()
        if len(members) >= template.quorum:
            merged.update(dict.fromkeys(members, template.text))
    return {reason: merged.get(found, found) for reason, found in patterns.items()}


def with_shared_parts(cause: str, reasons: Iterable[str]) -> str:
    """Returns a cause in which each blank is filled that is the same in all its reasons."""
    lines = {reason.strip().partition("\n")[0] for reason in reasons}
    first, *texts = cause.split(_BLANK)
    seen = [set[str]() for _ in texts]
    for line in lines:
        fills = _fills(cause, line)
        if fills is None:
            return cause
        for values, fill in zip(seen, fills, strict=True):
            values.add(fill)
    blanks = [values.pop() if len(values) == 1 else _BLANK for values in seen]
    return first + "".join(blank + text for blank, text in zip(blanks, texts, strict=True))


def contains(reason: str, text: str) -> bool:
    """Returns whether a reason contains a text. "exit code 1" is no part of "exit code 137"."""
    if text not in reason:
        return False
    if _ENDS_IN_EXIT_STATUS.search(text) is None:
        return True
    return re.search(rf"{re.escape(text)}(?!\d)", reason) is not None


def describes(cause: str, line: str) -> bool:
    """Returns whether a whole line has a cause, which may lack the name of the error."""
    if _BLANK not in cause:
        return cause.split() == line.split()
    return any(_fills(cause, whole) is not None for whole in (line, _split(line)[1]))


def _fills(cause: str, line: str) -> list[str] | None:
    """Returns what a line has for each blank of a cause, or `None` if it has another cause.

    A blank stands for a word, a part of one, or a name of a few words. This is no regular
    expression, because one with many blanks could backtrack for hours.
    """
    words = line.split()
    # The fills so far, by the number of the line's words that they have consumed.
    reached: dict[int, list[str]] = {0: []}
    for wanted in cause.split():
        following: dict[int, list[str]] = {}
        for used, fills in reached.items():
            for size, more in _ways_to_match(wanted, words[used : used + _MAX_NAME_WORDS]):
                following.setdefault(used + size, fills + more)
        if not following:
            return None
        reached = following
    return reached.get(len(words))


def _ways_to_match(wanted: str, words: list[str]) -> Iterator[tuple[int, list[str]]]:
    """Yields how many of the first words one word of a cause may stand for, with its fills."""
    if words and (fills := _fills_of_word(wanted, words[0])) is not None:
        yield 1, fills
    if wanted == _BLANK:
        for size in range(2, len(words) + 1):
            if all(map(_looks_like_name, words[:size])):
                yield size, [" ".join(words[:size])]


def _fills_of_word(wanted: str, word: str) -> list[str] | None:
    if _BLANK not in wanted:
        return [] if wanted == word else None
    first, *inner, last = wanted.split(_BLANK)
    if not word.startswith(first) or not word.endswith(last):
        return None
    rest = word[len(first) : len(word) - len(last)]
    fills: list[str] = []
    for text in inner:
        end = rest.find(text, 1)
        if end < 0:
            return None
        fills.append(rest[:end])
        rest = rest[end + len(text) :]
    return [*fills, rest] if rest else None


def _split(line: str) -> tuple[str, str]:
    """Returns the name of the error with its colon, if there is one, and the message."""
    error, colon, message = line.partition(": ")
    return (error + colon, message) if error.isidentifier() else ("", line)


def _templates(found: str) -> Iterator[_Template]:
    error, message = _split(found)
    words = message.split(" ")
    if error.startswith(_PROGRAM_ERRORS) or len(words) > _MAX_WORDS:
        return
    for size in range(1, min(_MAX_NAME_WORDS, len(words) - _MIN_FIXED_WORDS) + 1):
        for first in range(len(words) - size + 1):
            span = words[first : first + size]
            # The only digits left in a pattern are a status code, which must not be blanked.
            if any(map(str.isdigit, "".join(span))):
                continue
            text = error + " ".join([*words[:first], _BLANK, *words[first + size :]])
            if size == 1:
                yield _Template(text, _MIN_PLAIN_WORDS)
            if all(map(_looks_like_name, span)):
                yield _Template(text, _MIN_NAMES)


def _looks_like_name(word: str) -> bool:
    return word[:1].isupper() or any(mark in word for mark in "'\"@")
