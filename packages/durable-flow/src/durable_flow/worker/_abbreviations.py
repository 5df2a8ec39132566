"""Keeps an abbreviation of a flag working when a later release adds another matching flag.

`--o` meant `--option` before `--observer` existed, and still does. An abbreviation means the oldest
matching flag, and is ambiguous only among flags of one age. See `test_abbreviations.py`.
"""

from argparse import Action, ArgumentParser
from collections.abc import Callable, Collection
from typing import SupportsIndex, TypeAlias, cast

# The flags of `add_extra_arguments` that each release added, oldest first. Its other flags are not
# released yet. Those of `add_arguments`, of Django and of the application count as older than all.
_RELEASED = (
    ("--processes", "--budget", "--step-context", "--observer"),  # 0.3
    ("--max-runs", "--max-memory", "--kill-after"),  # 0.4
    ("--preload",),  # 0.6
    ("--atexit-in-supervisor",),  # 0.7
    ("--takeover-after",),  # 0.8
    ("--queues",),  # 0.11
    ("--burst",),  # 0.13
)
_ABBREVIATED_IN_GROUPS = (*_RELEASED[0], *_RELEASED[1])

# What else argparse puts behind the action and the flag depends on the version of Python.
_Match: TypeAlias = tuple[Action, str, *tuple[object, ...]]
_FIND_MATCHES = "_get_option_tuples"  # argparse has no public hook


class _Unabbreviated(str):
    """A flag that argparse finds only by its whole name."""

    __slots__ = ()

    def startswith(self, prefix: str | tuple[str, ...], /, *bounds: SupportsIndex | None) -> bool:
        is_abbreviation = isinstance(prefix, str) and bool(prefix.strip("-")) and prefix != self
        return not is_abbreviation and super().startswith(prefix, *bounds)


def flag_for(parser: ArgumentParser, flag: str) -> str:
    """Returns a flag to add. In a group nothing can prefer older flags, so a new one is exact."""
    is_group = not hasattr(parser, _FIND_MATCHES)
    return _Unabbreviated(flag) if is_group and flag not in _ABBREVIATED_IN_GROUPS else flag


def prefer_older_flags(parser: ArgumentParser, extra_flags: Collection[str]) -> None:
    """Makes a parser resolve an abbreviation to the oldest matching flag.

    Args:
        parser: The parser may get further flags afterwards.
        extra_flags: The flags that `add_extra_arguments` has added to the parser.
    """
    if not hasattr(parser, _FIND_MATCHES):  # a group of arguments, which does not know its parser
        return
    find_matches = cast("Callable[[str], list[_Match]]", getattr(parser, _FIND_MATCHES))

    def generation_of(match: _Match) -> int:
        flag = match[1]
        if flag not in extra_flags:
            return 0
        releases = (number for number, flags in enumerate(_RELEASED, 1) if flag in flags)
        return next(releases, len(_RELEASED) + 1)

    def find_oldest_matches(abbreviation: str) -> list[_Match]:
        matches = find_matches(abbreviation)
        oldest = min(map(generation_of, matches), default=0)
        return [match for match in matches if generation_of(match) == oldest]

    setattr(parser, _FIND_MATCHES, find_oldest_matches)
