"""Chooses the runs of a crash test to watch, and reports the I/O that they repeat."""

import inspect
from collections.abc import Callable, Generator, Hashable, Sequence

from durable_core.errors import Misconfigured
from durable_core.frozen import contextmanager
from durable_flow.testing._fake_clock import globals_of
from durable_flow.testing._io import hook
from durable_flow.testing._io.excuses import is_excused
from durable_flow.testing._io.kinds import Kind
from durable_flow.testing._io.origins import Lines, Watch


class IoSearch:
    """The I/O that a workflow function does on any path of one crash test.

    A watched run is slow. So only one resumed run of each path is watched, and the next one if
    that has done I/O. What both have done is reported.
    """

    def __init__(
        self, workflow: str, body: Callable[..., object], ignore: Sequence[object]
    ) -> None:
        self._workflow = workflow
        module = str(globals_of(inspect.unwrap(body)).get("__name__"))
        self._package = module.partition(".")[0]
        self._ignore = ignore
        self._covered: set[Hashable] = set()
        self._suspected: dict[Lines, Kind] = {}
        self._repeated: dict[Lines, Kind] = {}
        if hook.is_taken():
            raise cannot_watch(repr(self._workflow))

    def wants(self, path: Hashable) -> bool:
        """Returns whether to watch the next run. `path` is a key that identifies its path."""
        return bool(self._suspected) or path not in self._covered

    @contextmanager
    def watching(self, path: Hashable, skipped: Sequence[str] = ()) -> Generator[None]:
        """Watches the run in the block, from its first call that is not `skipped`.

        Raises: `Misconfigured` if a profiler is in the way.
        """
        if hook.is_taken():
            raise cannot_watch(repr(self._workflow))
        # To confirm suspected I/O, watch the whole run: the line that started its task may have an
        # ignore comment.
        watch = Watch([self._package], self._ignore, () if self._suspected else skipped)
        with hook.watching(watch):
            yield
        if not watch.is_complete:
            raise cannot_watch(repr(self._workflow))
        self._covered.add(path)
        noted = watch.found.copy()  # a thread may still add to it
        found = {lines: one.kind for lines, one in noted.items()}
        if self._suspected:
            self._repeated |= {lines: found[lines] for lines in self._suspected if lines in found}
            self._suspected = {}
        else:
            self._suspected = {lines: found[lines] for lines in found if self._is_news(lines)}

    def faults(self) -> list[str]:
        """Returns a message for each line whose I/O was repeated."""
        return [describe_io("it", kind, lines) for lines, kind in self._repeated.items()]

    def _is_news(self, lines: Lines) -> bool:
        return lines not in self._repeated and not any(map(is_excused, lines))


def describe_io(subject: str, kind: Kind, lines: Lines) -> str:
    """Returns the message for I/O outside a step, with the lines that led to it."""
    shown = " > ".join(f"{line.path}:{line.number}" for line in dict.fromkeys(lines))
    return (
        f"{subject} {kind.value} outside a step, so every replay repeats it: {shown}. Move that "
        "into a step, or mark the line with `# durable: ignore[DUR102]`"
    )


def cannot_watch(subject: str) -> Misconfigured:
    """Returns the error for when another tool holds or has replaced the profile hook."""
    return Misconfigured(
        f"fail_on_io cannot watch {subject}, because a profiler or another tool uses "
        "`sys.setprofile`: run the test without that tool, or pass fail_on_io=False"
    )
