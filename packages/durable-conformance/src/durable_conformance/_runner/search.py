"""Runs random programs until one fails, and reports its shortest form."""

import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta

from durable_conformance._models.programs.calls import Call
from durable_conformance._models.programs.program import Program
from durable_conformance._models.programs.shrinking import shrink
from durable_conformance._models.programs.situations import Situation
from durable_conformance._models.programs.table import EVERYTHING, MIXES
from durable_conformance._runner.verdicts import Judged

_OF_EVERYTHING = 50  # how many programs run with the mix of all methods
_BRISK = 35  # how many of them come first and make fewer reads, so a quick run gets more writes
_OF_A_PART = 4  # how many programs run with any other mix, and the minimum of a quick run
_LONG = 20  # a long run has this many times the programs
_SEARCH = 25.0  # seconds after which a quick run starts no more programs
_SHRINK = 20.0  # seconds for shrinking a failed program, which does not affect the verdict


@dataclass(frozen=True)
class Search:
    """The random programs of a run. With a `duration`, their number is not limited.

    With `has_processes`, every second program has clients in other processes. Such a program cannot
    move the clock, so a harness that also `has_clock` gets twice as many programs.
    """

    run: Callable[[Program], Judged]
    seed: str
    long: bool
    quick: bool
    duration: timedelta | None
    has_processes: bool
    has_clock: bool

    def judge(self, mix_name: str) -> Judged:
        """Returns the verdict on the programs of one case."""
        mix = MIXES[mix_name]
        planned = _OF_EVERYTHING if mix is EVERYTHING else _OF_A_PART
        planned *= _LONG if self.long else 1
        planned *= 2 if self.has_processes and self.has_clock else 1
        is_ordered = mix is EVERYTHING
        began = time.monotonic()
        count = calls = 0
        tried = Counter[Situation]()
        while self._goes_on(count, planned, time.monotonic() - began):
            is_thorough = mix is not EVERYTHING or count % _OF_EVERYTHING >= _BRISK
            has_processes = self.has_processes and count % 2 == 1
            seed = f"{self.seed}/{count}"
            program = Program(mix, seed, is_ordered, is_thorough, tried, has_processes)
            judged = self.run(program)
            if program.overtaken and not self._is_confirmed(program):
                is_ordered = False  # the order is loose, but within what SCH-NEXT-OLDEST allows
            elif judged.verdict == "broken" and program.made:
                return self._report(program, judged)
            elif judged.verdict != "held":
                return judged
            tried = program.tried
            count += 1
            calls += len(program.made)
        option = "--duration" if self.duration else "--quick"
        left_out = f"{planned - count} of {planned} random programs, for lack of time ({option})"
        seen = f"{count:,} programs with {calls:,} calls"
        return Judged("held", seen=seen, left_out=left_out if count < planned else "")

    def _goes_on(self, count: int, planned: int, seconds: float) -> bool:
        if count < _OF_A_PART:
            return True
        if self.duration is not None:
            return seconds < self.duration.total_seconds()
        return count < planned and (not self.quick or seconds < _SEARCH)

    def _is_confirmed(self, program: Program) -> bool:
        crowded = replace(
            program, given=program.made, suspicion=program.overtaken, is_ordered=False
        )
        self.run(crowded)
        return crowded.overtaken is not None

    def _report(self, program: Program, judged: Judged) -> Judged:
        failed = program.made[-1].row
        deadline = time.monotonic() + _SHRINK * (_LONG if self.long or self.duration else 1)

        def fails(calls: list[Call]) -> bool:
            nonlocal program, judged
            if judged.is_late or time.monotonic() > deadline:
                return False
            shorter = replace(program, given=calls, is_ordered=program.overtaken is not None)
            again = self.run(shorter)
            if again.verdict != "broken" or not shorter.made or shorter.made[-1].row is not failed:
                return False
            program, judged = shorter, again
            return True

        shrink(program.made, fails)
        return judged._replace(
            promised=f"{failed.clause}: {judged.promised}",
            seen=f"{judged.seen}\nin the last line of program {program.seed}:\n{program}",
        )
