"""Keeps a URL's password out of an error that repeats an argument of a command."""

import re
from collections.abc import Sequence

_LOGIN = re.compile(r"://[^:/]{0,200}:")  # matches `://user:`, up to the password
_PARAMETER = re.compile(r"password=", re.I)
_URL = re.compile(r"[\w+=-]+://")
_HIDDEN = "… (the rest is left out, because it may hold a password)"
_COMPARED = 40  # only so many characters of an argument are matched, since messages shorten it


def hide_passwords(message: str, arguments: Sequence[str]) -> str:
    """Cuts off a message where it begins to repeat a password from the command's arguments.

    Such a message is about a URL in the wrong place, or about one that the shell has split at a
    space. All that follows is left out, because the message may have shortened or escaped it.
    """
    patterns = [
        pattern
        for index, argument in enumerate(arguments)
        for pattern in _patterns_before_password(argument, arguments[index + 1 :])
    ]
    starts = [found.end() for pattern in patterns if (found := re.search(pattern, message))]
    return message[: min(starts)] + _HIDDEN if starts else message


def _patterns_before_password(argument: str, later: Sequence[str]) -> list[str]:
    """Returns patterns that end where a message begins to show the argument's password."""
    patterns: list[str] = []
    if login := _LOGIN.search(argument):
        pieces = _rest_of_login(later) if _may_be_cut(argument[login.end() :]) else ()
        patterns += map(_before_word, filter(None, pieces))
        if pieces or "@" in argument[login.end() :]:
            patterns.append(_before_rest(argument, login))
    if parameter := _PARAMETER.search(argument):
        patterns.append(_before_rest(argument, parameter))
    return patterns


def _may_be_cut(after_colon: str) -> bool:
    """Returns whether the shell may have split a URL, since it has no `@host:5432` or `@host/`."""
    return not re.search(r"(?:^\d+|@[\w.,:\[\]-]*)/|@[\w.-]+:\d+$", after_colon)


def _rest_of_login(later: Sequence[str]) -> Sequence[str]:
    """Returns the later arguments that may be pieces of a password that the shell has split.

    They end with the last argument that has an `@`, and is no URL of its own.
    """
    ends = [end for end, one in enumerate(later, 1) if "@" in one and not _URL.match(one)]
    return later[: max(ends, default=0)]


def _before_rest(argument: str, before: re.Match[str]) -> str:
    """Returns a pattern for the text just before a password, if the password follows it.

    It looks ahead at the password's first character, so that advice which only names
    `sentinel_password=` is not cut off.
    """
    return rf"{re.escape(before[0])}(?={_as_shown(argument[before.end() :][:1])})"


def _before_word(word: str) -> str:
    end = r"(?!\w)" if len(word) <= _COMPARED else ""
    return rf"(?<![^\s('\"])(?={_as_shown(word[:_COMPARED])}{end})"


def _as_shown(text: str) -> str:
    """Returns a pattern for a text, as it is or as `repr` escapes it."""
    return "".join(rf"(?:{re.escape(one)}|\\?{re.escape(repr(one)[1:-1])})" for one in text)
