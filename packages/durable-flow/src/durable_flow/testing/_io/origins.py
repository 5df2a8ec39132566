"""Finds the application's lines that have led to a call, across tasks and threads."""

import asyncio
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from types import FrameType
from typing import NamedTuple

from durable_conformance import memory
from durable_flow.entities._line import inline
from durable_flow.runtime.execution.frames import calls_workflow, runs_workflows
from durable_flow.testing._changes import is_application
from durable_flow.testing._io.kinds import Kind

_runners = {inline.__name__}
# Any I/O below these modules is allowed. Modules that run the application's own code are not
# listed: the engine, loguru's `catch`, and the integrations of Sentry and OpenTelemetry.
_exempt_modules = {
    *("logging", "structlog", "loguru._handler", "sentry_sdk.client", "opentelemetry.sdk"),
    *("importlib", "bdb", "pdb", memory.__name__),
}
_EXEMPT_FUNCTIONS = ("_write_to_self", "__del__")  # asyncio wakes its loop through a socket
_OUR_PACKAGES = ("durable_ai", "durable_core", "durable_flow", "durable_split")


class Line(NamedTuple):
    """A line of the application's source."""

    path: str
    number: int


type Lines = tuple[Line, ...]  # the workflow's own line comes first


class Found(NamedTuple):
    """The first I/O that some lines caused. A crash test leaves `workflow` empty."""

    kind: Kind
    workflow: str


@dataclass
class Watch:
    """What one run has done.

    Attributes:
        packages: Those of the workflows. They are the application's, even if they are installed.
        ignore: The clients that may do I/O.
        skipped: The workflow's first calls, which another run has watched.
        find_workflow: Returns the id of the workflow whose function calls it, or `None` in a step.
            It is for a run in which steps or several workflows run.
        begin: Hooks the event loop's thread, if that is still to do.
        is_complete: Whether the hook has stayed in place.
    """

    packages: Collection[str]
    ignore: Sequence[object]
    skipped: Sequence[str] = ()
    find_workflow: Callable[[], str | None] | None = None
    begin: Callable[[], None] | None = None
    found: dict[Lines, Found] = field(default_factory=dict[Lines, Found])
    is_complete: bool = True

    def ignores(self, client: object) -> bool:
        """Returns whether the test allows the I/O of an object."""
        return any(client is one for one in self.ignore)

    def is_own(self, frame: FrameType) -> bool:
        """Returns whether a frame runs the application's code."""
        module = module_of(frame)
        package = module.partition(".")[0]
        return package not in _OUR_PACKAGES and (package in self.packages or is_application(module))

    def exempts(self, frame: FrameType) -> bool:
        """Returns whether all that a frame calls is allowed."""
        code = frame.f_code
        if _is_exempt(module_of(frame)) or code.co_name in _EXEMPT_FUNCTIONS:
            return True
        # A codec that we call may do I/O, for example to get its key from a service.
        if code.co_name in ("encode", "decode") and frame.f_back:
            return module_of(frame.f_back).startswith("durable_")
        if self.ignore and "self" in code.co_varnames:
            return self.ignores(frame.f_locals.get("self"))
        return False


@dataclass(frozen=True, slots=True)
class Origin:
    """The lines that have started a task or a thread, or `None` if it is not the workflow's."""

    watch: Watch
    lines: Lines | None
    workflow: str = ""

    def of_caller(self) -> Origin | None:
        """Returns this origin with the calling workflow's id, or `None` outside a workflow."""
        if self.watch.find_workflow is None:
            return self
        workflow = self.watch.find_workflow()
        return None if workflow is None else Origin(self.watch, self.lines, workflow)

    def through(self, innermost: FrameType | None) -> Origin:
        """Returns the origin of what a frame of this task or thread calls."""
        if self.lines is None:
            return self
        lines: list[Line] = []
        for frame in _callers(innermost):
            if self.watch.exempts(frame):
                return Origin(self.watch, None)
            if self.watch.is_own(frame):
                lines.append(Line(frame.f_code.co_filename, frame.f_lineno))
        return Origin(self.watch, (*self.lines, *reversed(lines)), self.workflow)


def add_runner(module: str) -> None:
    """Registers a module that calls workflow code. The search for callers stops at its frames."""
    _runners.add(module)


def allow_io_below(module: str) -> None:
    """Allows any I/O that a module does, directly or through its calls."""
    _exempt_modules.add(module)


def _is_exempt(module: str) -> bool:
    while module and module not in _exempt_modules:
        module = module.rpartition(".")[0]
    return bool(module)


def module_of(frame: FrameType) -> str:
    """Returns the name of the module whose code a frame runs."""
    return str(frame.f_globals.get("__name__"))


def _callers(frame: FrameType | None) -> Iterator[FrameType]:
    outermost = _frame_of_task()  # an eager task begins on the stack of its creator
    while frame is not None and module_of(frame) not in _runners and not calls_workflow(frame):
        yield frame
        frame = None if frame is outermost else frame.f_back


def _frame_of_task() -> object:
    try:
        task = asyncio.current_task()
    except RuntimeError:  # this thread has no event loop
        return None
    # Only the tasks of a pass have an origin, not those of an `asyncio.run` in a `def` workflow.
    if task is None or not runs_workflows(task.get_loop()):
        return None
    return getattr(task.get_coro(), "cr_frame", None)
