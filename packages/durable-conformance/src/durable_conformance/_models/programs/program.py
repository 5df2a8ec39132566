"""A program: the body of a case, drawn from a seed or given line by line."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from random import Random

from durable_conformance._models.programs.calls import Call
from durable_conformance._models.programs.drawing import Drawing
from durable_conformance._models.programs.machine import Machine
from durable_conformance._models.programs.model import CLIENTS
from durable_conformance._models.programs.order import Overtaken, confirm, ranks_of
from durable_conformance._models.programs.situations import Situation
from durable_conformance._models.programs.table import Mix
from durable_conformance._support.context import Bench

_MARKED = 0.6  # the share of programs that use the `Marking` codec
_WITH_A_VIEW = 0.5  # the share of programs that reach the other queue through `in_queue`


@dataclass
class Program:
    """One random program, which runs on an empty datastore.

    Attributes:
        is_ordered: Whether the order of deliveries is checked.
        is_thorough: Whether it makes many reads.
        earlier: The situations that the programs before it have tried.
        has_processes: Whether some clients live in other processes, which needs real time.
        given: The calls to make. If empty, they are drawn at random.
        suspicion: A wrong order of deliveries, to be confirmed instead of the last given call.
        made: The calls of the last run. After a failure, the last of them has failed.
        overtaken: That failure, if it is a wrong order of deliveries.
        tried: `earlier`, and what the last run has tried.
    """

    mix: Mix
    seed: str
    is_ordered: bool
    is_thorough: bool = False
    earlier: Counter[Situation] = field(default_factory=Counter[Situation])
    has_processes: bool = False
    given: Sequence[Call] = ()
    suspicion: Overtaken | None = None
    made: list[Call] = field(default_factory=list[Call], init=False)
    overtaken: Overtaken | None = field(default=None, init=False)
    tried: Counter[Situation] = field(default_factory=Counter[Situation], init=False)

    async def __call__(self, bench: Bench) -> None:
        """Runs the program, and raises `Broken` at the first wrong result."""
        self.made, self.overtaken = [], None
        random = Random(self.seed)
        now = await bench.scheduler.now()
        is_marked = random.random() < _MARKED
        machine = Machine(
            bench,
            self.mix,
            now,
            is_marked=is_marked,
            is_ordered=self.is_ordered,
            has_processes=self.has_processes,
        )
        if random.random() < _WITH_A_VIEW:
            await machine.use_a_view()
        self.tried = self.earlier.copy()
        drawing = Drawing(machine, self.mix, random, self.tried, is_thorough=self.is_thorough)
        for drawn in self.given or drawing:
            call = machine.place(drawn)
            if call is None:
                continue
            self.made.append(call)
            try:
                if self.suspicion and drawn is self.given[-1]:
                    await _confirm(self.suspicion, machine, CLIENTS[call.client].queue)
                else:
                    await machine.make(call)
            except Overtaken as raised:
                self.overtaken = raised
                raise

    def __str__(self) -> str:
        lines = [f"    {call}  # {call.row.clause}" for call in self.made]
        if self.has_processes:
            lines.insert(0, "    # `two` and each `newcomer` are other processes")
        return "\n".join(lines)


async def _confirm(suspicion: Overtaken, machine: Machine, queue: str) -> None:
    ranks = ranks_of(machine.freedoms, queue)
    store = await machine.store("away" if queue == "away" else "one")
    await confirm(suspicion, store, ranks)
