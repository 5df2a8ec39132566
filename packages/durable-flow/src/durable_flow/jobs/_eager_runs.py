"""What eager mode has in place of a store and a worker: its jobs, and their order."""

from collections import deque
from collections.abc import Callable, Generator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

from durable_core.contract import Failed, Finished
from durable_core.errors import Misconfigured

_MOST_REMEMBERED = 10_000  # the setting may also be on in a development server
_MOST_GENERATIONS = 1_000


@dataclass
class EagerRun:
    """One job in eager mode.

    Attributes:
        execute: Calls the function, and returns the result as a store would hold it.
        is_current: Whether the test that has enqueued it is still running.
        generation: How many jobs have led to this one, each by enqueuing the next.
    """

    workflow: str
    execute: Callable[[], object]
    is_current: Callable[[], bool]
    generation: int = 0
    ended: Finished[object] | Failed | None = None


@dataclass
class _Backlog:
    """The jobs that running jobs have enqueued. As under a worker, they do not run inside them."""

    running: EagerRun
    waiting: deque[EagerRun] = field(default_factory=deque[EagerRun])
    is_open: bool = True  # a task that a job has left behind still has it in its context


_backlog: ContextVar[_Backlog | None] = ContextVar("durable_eager_backlog", default=None)


class EagerRuns:
    """The jobs that eager mode has taken, by their ids."""

    def __init__(self, handles: list[object] | None = None) -> None:
        self._handles = handles  # what `eager` gives to the test
        self._runs: dict[str, EagerRun] = {}

    def find(self, workflow: str) -> EagerRun | None:
        """Returns the job with an id, unless it belongs to an earlier test."""
        run = self._runs.get(workflow)
        return run if run is not None and run.is_current() else None

    def clear(self) -> None:
        """Forgets all jobs."""
        self._runs.clear()

    def submit(self, run: EagerRun, handle: object) -> None:
        """Runs a job and those that it enqueues, unless its key has been used."""
        if self.find(run.workflow) is not None:
            return
        self._runs[run.workflow] = run
        if self._handles is not None:
            self._handles.append(handle)
        if len(self._runs) > _MOST_REMEMBERED:
            del self._runs[next(iter(self._runs))]
        if (backlog := _backlog.get()) is not None and backlog.is_open:
            run.generation = backlog.running.generation + 1
            backlog.waiting.append(run)
            return
        backlog = _Backlog(run, deque([run]))
        token = _backlog.set(backlog)
        try:
            _drain(backlog)
        finally:
            backlog.is_open = False
            _backlog.reset(token)


def _drain(backlog: _Backlog) -> None:
    """Runs every job, as a worker would after a failure too, and raises the first exception."""
    first: Exception | None = None
    while backlog.waiting:
        backlog.running = backlog.waiting.popleft()
        try:
            _execute(backlog.running)
        except Exception as error:
            if first is None:
                first = error
            else:
                first.add_note(f"{backlog.running.workflow} failed too: {error!r}")
    if first is not None:
        raise first


def _execute(run: EagerRun) -> None:
    if run.ended is not None:  # it was cancelled
        return
    if run.generation > _MOST_GENERATIONS:
        raise Misconfigured(
            f"{run.workflow} is the last of {_MOST_GENERATIONS:,} jobs that each enqueued the "
            "next, and eager mode ignores delays: test them with a worker and a manual clock"
        )
    try:
        run.ended = Finished(run.execute())
    except BaseException as error:
        run.ended = Failed(f"{type(error).__name__}: {error}")
        raise


_active: list[EagerRuns] = []  # not a context variable: a test client may have its own thread


def current_runs() -> EagerRuns | None:
    """Returns the jobs of the innermost `eager` block, if there is one."""
    return _active[-1] if _active else None


@contextmanager
def activated(runs: EagerRuns) -> Generator[None]:
    """Makes these the current runs during a block."""
    _active.append(runs)
    try:
        yield
    finally:
        _active.remove(runs)
