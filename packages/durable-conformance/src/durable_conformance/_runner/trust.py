"""What a store can be trusted with, level by level. Every report begins with this.

A clause is trusted only if all of its tests were selected, one has held, and none has failed, is a
gap, is not covered, or has left a part out. A failure at any level leaves nothing trusted, because
workers use every protocol that a store has. So does a test that was not selected, because the
rules for every method are tested across protocols. The word "trusted" is only for a store that has
held every required clause.
"""

import textwrap
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, Literal

from durable_conformance._runner.discovery import cases
from durable_conformance._runner.engine import Result
from durable_conformance._store_clauses import Clause, level_of, store_clauses
from durable_core.contract import LEVELS, OwnClock

type Standing = Literal[
    "failed", "closed", "gap", "unselected", "unproven", "partial", "held", "skipped", "moot"
]
"""What a test's result means for trusting the store.

"partial" has held, but left a part out. "moot" is a test of a feature that the store lacks.
"""

_WORST_FIRST: Final[Sequence[Standing]] = (
    "failed",
    "closed",
    "gap",
    "unselected",
    "unproven",
    "partial",
    "held",
    "skipped",
    "moot",
)
LABELS: Final[Mapping[Standing, str]] = {
    "failed": "failed",
    "closed": "gap closed",
    "gap": "gap",
    "unselected": "not selected in full",
    "unproven": "not tested",
    "partial": "tested in part",
    "held": "held",
    "skipped": "not tested",
    "moot": "not applicable",
}
"""The words for each standing in the totals and in the Markdown table."""
_PURPOSES: Final = {
    1: "what core's engine needs",
    2: "what flow's features need",
    3: "what only makes it faster",
}
# Not listed among the trusted protocols: every `SplitDurable` has it, and it only serves tests.
_NO_MERIT: Final = OwnClock.__name__
_INDENT: Final = "    "


def standing_of(result: Result) -> Standing:
    """Returns what a result says of the store."""
    if result.verdict in ("broken", "error"):
        return "failed"
    if result.is_moot and not result.left_out:
        return "moot"
    if result.verdict in ("gap", "closed"):
        return result.verdict
    if result.verdict == "held" and result.left_out:
        return "partial"
    if result.verdict == "not covered" or result.left_out:
        return "unproven"
    return "held" if result.verdict == "held" else "skipped"


class Trust:
    """The standing of each clause after a run.

    Args:
        store: What reports call the store.
        standings: The name of each test that was selected, with its standing.
        risks: The faults that were not injected, and the parts of tests that were left out.
        members: The call in which a test has failed, by the name of the test.
    """

    def __init__(
        self,
        store: str,
        standings: Iterable[tuple[str, Standing]],
        risks: Sequence[str],
        members: Mapping[str, str],
    ) -> None:
        self._store, self._risks = store, risks
        by_test = defaultdict[str, set[Standing]](set)
        for test, standing in standings:
            by_test[test].add(standing)
        by_clause = defaultdict[Clause, set[Standing]](set)
        for case in cases():
            by_clause[case.clause] |= by_test.get(case.name, {"unselected"})
        self._failures = [
            _failure(case.clause, members.get(case.name, ""))
            for case in cases()
            if "failed" in by_test.get(case.name, ())
        ]
        self._unselected = sum(case.name not in by_test for case in cases())
        self.clauses: Mapping[Clause, Standing] = {
            clause: _worst(by_clause[clause]) for clause in store_clauses().values()
        }

    def lines(self) -> list[str]:
        """Returns the verdict, then the risks, and last what the store does not have."""
        risks = [_INDENT + risk for risk in self._risks]
        return [
            *self._verdict(),
            *self._section("KNOWN GAPS", self._by_level("gap")),
            *self._section("NOT TESTED", risks + self._by_level("unproven", "skipped")),
            *self._section("TESTED IN PART", self._by_level("partial")),
            *self._section("for other kinds of store", self._for_other_stores()),
            *self._section("not offered", self._not_offered()),
        ]

    @property
    def held(self) -> int:
        """How many clauses have held in full."""
        return sum(standing == "held" for standing in self.clauses.values())

    def grade(self) -> str:
        """Returns how many clauses have each standing."""
        counts = Counter(LABELS[one] for one in self.clauses.values() if one != "held")
        labels = dict.fromkeys(LABELS.values())
        others = [f"{counts[label]} {label}" for label in labels if counts[label]]
        return ", ".join(
            [f"{self._store}: {self.held} of {len(self.clauses)} clauses held", *others]
        )

    def _section(self, title: str, lines: list[str]) -> list[str]:
        return [f"{self._store}: {title}:", *lines] if lines else []

    def _verdict(self) -> list[str]:
        if closed := self._by_level("closed"):
            closed.insert(0, f"{self._store} fails the run until you remove these closed gaps:")
        if self._failures:
            failed = _lines_by_level(self._failures)
            return [f"{self._store} cannot be trusted yet. These have failed:", *failed, *closed]
        if closed:
            return closed
        if self._unselected:
            missing = f"{self._unselected} of {len(cases())} tests have not run"
            return [f"{self._store}: only a whole run says what to trust it with, and {missing}"]
        lines = [self._headline()]
        for level, purpose in _PURPOSES.items():
            trusted = self._trusted_in_core() if level == 1 else self._trusted_protocols(level)
            lines += _wrapped(f"level {level}, {purpose}: {trusted or 'nothing'}")
        return lines

    def _headline(self) -> str:
        held, total = _count_held(self._standings_at(1).values())
        if held == total:
            return f"{self._store} can be trusted with these, apart from the risks below:"
        unproven = f"{total - held} of {total} required clauses are unproven"
        return f"{self._store} has no unexpected failure, but {unproven}. These have held:"

    def _trusted_in_core(self) -> str:
        held, total = _count_held(self._standings_at(1).values())
        if not held:
            return ""
        if held == total:
            return f"all {total} clauses that apply"
        return f"{held} of the {total} clauses that apply"

    def _trusted_protocols(self, level: int) -> str:
        whole, partial = list[str](), list[str]()
        for protocol, clauses in self._protocols_at(level).items():
            if protocol == _NO_MERIT:
                continue
            held, total = _count_held(clauses.values())
            if held and held == total:
                whole.append(protocol)
            elif held:
                partial.append(f"only {held} of the {total} clauses of {protocol}")
        return ", ".join(whole + partial)

    def _by_level(self, *wanted: Standing) -> list[str]:
        """Lists the clauses with a wanted standing by level, or their protocol if all have one."""
        entries: list[tuple[int, str]] = []
        for level in LEVELS:
            for protocol, clauses in self._protocols_at(level).items():
                found = [clause.id for clause, standing in clauses.items() if standing in wanted]
                names = [protocol] if protocol and len(found) == len(clauses) else found
                entries += [(level, name) for name in names]
        return _lines_by_level(entries)

    def _absent_protocols(self) -> dict[str, int]:
        """Returns the optional protocols that the store does not have, with their levels."""
        return {
            protocol: level
            for level in (2, 3)
            for protocol, clauses in self._protocols_at(level).items()
            if set(clauses.values()) == {"moot"}
        }

    def _not_offered(self) -> list[str]:
        return _lines_by_level([(level, name) for name, level in self._absent_protocols().items()])

    def _for_other_stores(self) -> list[str]:
        """Names the clauses that do not apply, although the store has their protocol."""
        absent = self._absent_protocols()
        moot = [clause for clause, standing in self.clauses.items() if standing == "moot"]
        return _lines_by_level([(one.level, one.id) for one in moot if one.owner not in absent])

    def _standings_at(self, level: int) -> dict[Clause, Standing]:
        return {one: standing for one, standing in self.clauses.items() if one.level == level}

    def _protocols_at(self, level: int) -> dict[str, dict[Clause, Standing]]:
        protocols = defaultdict[str, dict[Clause, Standing]](dict)
        for clause, standing in self._standings_at(level).items():
            protocols[clause.owner][clause] = standing
        return protocols


def _failure(clause: Clause, member: str) -> tuple[int, str]:
    """Returns a failed clause's level and name. A rule for all methods takes the call's level."""
    if member and not clause.owner:
        return level_of(member), f"{clause.id} in {member}"
    return clause.level, clause.id


def _lines_by_level(entries: Collection[tuple[int, str]]) -> list[str]:
    lines: list[str] = []
    for level in LEVELS:
        if names := dict.fromkeys(name for its_level, name in entries if its_level == level):
            lines += _wrapped(f"level {level}: {', '.join(names)}")
    return lines


def _worst(standings: Collection[Standing]) -> Standing:
    for standing in _WORST_FIRST:
        if standing in standings:
            has_held_in_part = standing == "unproven" and {"held", "partial"} & set(standings)
            return "partial" if has_held_in_part else standing
    return "unproven"  # a clause of a newer durable-core, for which this kit has no test


def _count_held(standings: Collection[Standing]) -> tuple[int, int]:
    """Returns how many are held, and how many apply."""
    return sum(one == "held" for one in standings), sum(one != "moot" for one in standings)


def _wrapped(text: str) -> list[str]:
    return textwrap.wrap(
        text, 100, initial_indent=_INDENT, subsequent_indent=_INDENT * 2, break_on_hyphens=False
    )
