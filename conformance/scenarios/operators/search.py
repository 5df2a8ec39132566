"""Tries each command under each script, breadth first, so that the shortest way comes first."""

from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from conformance.scenarios.operators import rules, words
from conformance.scenarios.operators.command import START, Command
from conformance.scenarios.operators.family import Family
from conformance.scenarios.operators.fates import Script
from conformance.scenarios.operators.limitations import limitation_for
from conformance.scenarios.operators.move import Move, play
from conformance.scenarios.operators.offers import commands_for

LAST_RESORTS = "delete", "fork"


@dataclass(frozen=True)
class Fault:
    """`complaint` says what went wrong in a move, and `limitation` what excuses that."""

    move: Move
    complaint: str
    limitation: str = ""

    def __str__(self) -> str:
        way = " > ".join(map(str, self.move.way))
        return f"{self.complaint}: {way} (done: {self.move.after.world.done})"


class Search:
    """Explores one family. `also` names the last resorts to try. `moves` counts those played."""

    def __init__(
        self, family: Family, depth: int | None = None, also: Collection[str] = ()
    ) -> None:
        self.moves = 0
        self._family = family
        self._depth = family.depth if depth is None else depth
        self._left_out = set(LAST_RESORTS).difference(also)
        self._first_ways: dict[tuple, Move] = {}  # by the look of a state
        self._leads_to = defaultdict[tuple, set](set)  # from a look to the next ones

    def faults(self) -> Iterator[Fault]:
        queue = deque[Move | None]([None])
        outlines = set()
        while queue:
            for move in self._moves_after(queue.popleft()):
                self._note(move)
                if wrong_results := _judge(move, rules.rules_for(move)):
                    yield from wrong_results
                    continue
                yield from _judge(move, words.rules_for(move))
                if self._goes_on_after(move) and move.after.outline not in outlines:
                    outlines.add(move.after.outline)
                    queue.append(move)
        yield from self._traps()

    def _moves_after(self, previous: Move | None) -> Iterator[Move]:
        commands = commands_for(self._family, previous.after) if previous else [START]
        for command in commands:
            if command.verb not in self._left_out:
                yield from self._play_each_script(previous, command)

    def _play_each_script(self, previous: Move | None, command: Command) -> Iterator[Move]:
        scripts = deque[Script]([{}])
        while scripts:
            move = play(self._family, previous, command, scripts.popleft())
            if command.verb != "fork" or command.offer:  # a page has a fork for every step
                scripts.extend(move.fates.longer_scripts())
            yield move

    def _goes_on_after(self, move: Move) -> bool:
        if move.command.verb == "fork":  # the rules know only one order
            return False
        return bool(move.after.open) and len(move.way) <= self._depth

    def _note(self, move: Move) -> None:
        self.moves += 1
        if move.previous and move.command.verb not in LAST_RESORTS:
            self._first_ways.setdefault(move.before.look, move.previous)
            self._leads_to[move.before.look].add(move.after.look)

    def _traps(self) -> Iterator[Fault]:
        """Yields the situations from which only a last resort leads out."""
        # one that has not been followed for two commands may yet end
        trapped = {look for look, move in self._first_ways.items() if len(move.way) < self._depth}
        while free := {look for look in trapped if self._leads_to[look] - trapped}:
            trapped -= free
        for look, move in self._first_ways.items():
            if look in trapped:
                yield Fault(move, "no command leads to an end")


def _judge(move: Move, by: Iterable[rules.Rule]) -> list[Fault]:
    return [
        Fault(move, complaint, limitation_for(rule, move))
        for rule in by
        for complaint in rule(move)
    ]


def shortest_unexcused(faults: Iterable[Fault]) -> list[Fault]:
    """Returns one fault for each complaint and kind of command."""
    first = {}
    for fault in faults:
        if not fault.limitation:
            command = fault.move.command
            first.setdefault((fault.complaint, command.verb, command.options), fault)
    return list(first.values())
