"""What the nodes of a program share during one pass."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import timedelta

from conformance.scenarios.programs import steps
from conformance.scenarios.programs.program import Node
from conformance.scenarios.programs.world import Call, Progress, Visit, World
from durable_core import Cancelled, Retry, Suspended
from durable_flow.limit import Limit
from durable_flow.runtime import Run

QUICKLY = Retry(timedelta(milliseconds=1), timedelta(milliseconds=2), attempts=30)
ONE_AT_A_TIME = Limit("one", at_once=1)
LOCK = Limit("lock", at_once=1)
_RACES = frozenset(["race", "race_and_wait", "race_and_leave"])


@dataclass(frozen=True)
class Play:
    """A run, as the nodes see it.

    Attributes:
        workflow: Its id. For a child it is the call that has started it, since the real id differs
            between trials.
        number: How often the workflow has returned `Again`.
        interpret: Runs a node.
    """

    real_run: Run
    world: World
    workflow: str
    number: int
    interpret: Callable[[Play, Node], Awaitable[object]]
    progress: Progress = field(default_factory=Progress)

    @property
    def run(self) -> Run:
        return _Watched(self.real_run, self.world.used)

    async def node(self, node: Node) -> object:
        return await self.interpret(self, node)

    def note(self, event: str) -> None:
        """Adds to the path."""
        self.progress.path.append(event)

    def note_ending(self, ending: Cancelled | Suspended) -> None:
        if isinstance(ending, Cancelled):
            self.progress.is_cancelled = True
        elif self.progress.suspended_at is None:
            self.progress.suspended_at = len(self.progress.path)

    def duration(self, node: Node) -> timedelta:
        return timedelta(seconds=node.size * self.world.program.unit)

    def child_options(self, node: Node) -> dict[str, bool]:
        """Only the call of a child in a race says what becomes of it. RUN-CHILD-ABANDONED"""
        is_raced = not _RACES.isdisjoint(self.world.program.groups_around(node))
        return {"cancellable": False} if is_raced else {}

    def call(self, key: str) -> Call:
        return Call(self.workflow, self.number, key)

    def visit(self, key: str, *, is_cleanup: bool = False) -> Visit:
        is_forbidden = self.progress.is_cancelled and not is_cleanup
        return Visit(self.world, self.call(key), tuple(self.progress.path), is_forbidden)

    async def step(self, key: str, function=steps.work, *, is_cleanup: bool = False, **options):
        visit = self.visit(key, is_cleanup=is_cleanup)
        try:
            value = await self.run.step(key, function, visit, **options)
        except (Cancelled, Suspended) as ending:
            self.note_ending(ending)
            raise
        self.world.settled.add(visit.call)
        return value


class _Watched:
    """Stands in for a run, and notes which of its attributes are used."""

    def __init__(self, run: Run, used: set[str]) -> None:
        self._run = run
        self._used = used

    def __getattr__(self, name: str) -> object:
        self._used.add(name)
        return getattr(self._run, name)
