"""What becomes of the calls of one move, and what else could have."""

from collections.abc import Iterator, Mapping
from enum import Flag, auto


class Fate(Flag):
    WORKS = 0
    DOWN = auto()  # each attempt of the move fails
    GIVES_UP = auto()  # each attempt raises `GiveUp`
    SLOW = auto()  # the root is cancelled during the first attempt, or its deadline passes
    DIES = auto()  # the first attempt has its effect, and then the worker dies


WORKS, DOWN, GIVES_UP, SLOW, DIES = Fate.WORKS, Fate.DOWN, Fate.GIVES_UP, Fate.SLOW, Fate.DIES
FAILURES = DOWN | GIVES_UP
INTERRUPTIONS = SLOW | DIES  # a move has at most one

Script = Mapping[str, Fate]  # by service; all others work

_WORDS = {DOWN: "is down", GIVES_UP: "gives up", SLOW: "is slow", DIES: "meets a crash"}


class Fates:
    """Follows a script, and notes the alternatives. `spent` are the fates that cannot recur."""

    def __init__(self, script: Script, spent: Fate) -> None:
        self.script = script
        self._spent = spent
        self._called: set[str] = set()
        self._alternatives: dict[str, Fate] = {}

    def __str__(self) -> str:
        return ", ".join(f"{service} {_WORDS[fate]}" for service, fate in self.script.items())

    def include(self, fates: Fate) -> bool:
        return any(fate in fates for fate in self.script.values())

    def choose(self, service: str, possible: Fate) -> Fate:
        fate = self.script.get(service, WORKS)
        if service in self._called:
            return fate & FAILURES
        if self._called.issuperset(self.script):  # a shorter script varies the earlier calls
            self._alternatives[service] = possible
        self._called.add(service)
        return fate

    def longer_scripts(self) -> Iterator[Script]:
        """Yields this script with one more mishap, once the move has been played."""
        spent = INTERRUPTIONS if self.include(INTERRUPTIONS) else self._spent
        for service, possible in self._alternatives.items():
            for fate in possible & ~spent:
                yield {**self.script, service: fate}
