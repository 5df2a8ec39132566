"""Matches the names in `removed=`, and lists the calls that they could name."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from typing import cast

from durable_core.errors import Misconfigured, shortened

# A longer list has one pattern for the calls whose names differ only in a number.
_MOST_SPELLED_OUT = 50


class Removed:
    """The calls that the code leaves out on purpose. Only `*` is special in a name."""

    def __init__(self, given: object) -> None:
        names: Iterable[object] = [given]
        if isinstance(given, Iterable) and not isinstance(given, str | bytes):
            names = cast("Iterable[object]", given)  # the loop checks each item
        self._patterns: list[str] = []
        for name in names:
            if not isinstance(name, str):
                raise Misconfigured(
                    f"removed= of replay() holds {shortened(name)}: give it the names of calls, "
                    'such as ["log", "page *"]'
                )
            self._patterns.append(re.sub(r"[\[?]", r"[\g<0>]", name))

    def __contains__(self, call: str) -> bool:
        return any(fnmatchcase(call, pattern) for pattern in self._patterns)


def list_all(calls: Sequence[str]) -> str:
    """Returns a text that covers each of the calls, in the form that `removed=` takes."""
    if len(calls) <= _MOST_SPELLED_OUT:
        return ", ".join(map(repr, calls))
    patterns = {call: re.sub(r"\d+", "*", call) for call in calls}
    sizes = Counter(patterns.values())
    texts = (
        repr(call) if sizes[pattern] == 1 else f"{pattern!r} ({sizes[pattern]} calls)"
        for call, pattern in patterns.items()
    )
    return ", ".join(dict.fromkeys(texts))
