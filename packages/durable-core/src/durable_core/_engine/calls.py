"""What the function asks of its run, and under which names."""

import sys
from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Literal, override

from durable_core import keys
from durable_core._steps.unawaited import NotAwaited, Unawaited
from durable_core.errors import DuplicateStep
from durable_core.history._later_waits import signal_of, wait_name

type Method = Literal[
    "input", "step", "transact", "sleep", "now", "awaiting", "receive", "pending", "patched"
]


@dataclass(slots=True)
class Request:
    """A call of the run.

    Attributes:
        method: The method of `Run`.
        key: The name of the call.
        given: What a later call with this name has to be given too, to count as a repetition.
        handled: The exception in whose `except` or `finally` the function makes the call.
    """

    method: Method
    key: str
    given: object = None
    handled: BaseException | None = field(default_factory=sys.exception)

    @property
    def is_step(self) -> bool:
        """Whether the call has an effect."""
        return self.method in ("step", "transact")

    @property
    def needs_own_name(self) -> bool:
        """Whether its name has to be unique. The input and a patch may be read many times."""
        return self.method not in ("input", "patched")


class Call(Unawaited):
    """The coroutine of a call. It shows its request to the pass, which so recognizes a gather."""

    __slots__ = ("request",)

    def __init__(
        self, not_awaited: NotAwaited, request: Request, work: Coroutine[object, object, object]
    ) -> None:
        super().__init__(not_awaited, request.key, work)
        self.request = request

    @override
    def spell(self) -> str:
        if self.request.method == "input":
            return "run.input(...)"
        return f"run.{self.request.method}({self.request.key!r}, ...)"


class Names:
    """Refuses a name that a pass has used already, because both calls would get one record.

    After a failure, a loop may repeat its earlier calls. And after a wait has returned its default,
    the next wait for that signal gets a name of its own.
    """

    def __init__(self, workflow: str) -> None:
        self._workflow = workflow
        self._failures = 0
        self._taken: dict[str, tuple[int, object]] = {}  # the failures until then, and `given`
        self._timed_out: dict[str, list[str]] = {}  # the names of the waits, by signal

    def __contains__(self, key: str) -> bool:
        return key in self._taken

    def take(self, request: Request) -> None:
        """Takes the name of a call. Raises: `DuplicateStep`, `ReservedKey`."""
        keys.check_own_key(self._workflow, request.key)
        if request.key in self._taken:
            failures, given = self._taken[request.key]
            if failures == self._failures or not _is_same(given, request.given):
                raise DuplicateStep(self._workflow, request.key)
        self._taken[request.key] = self._failures, request.given

    def note_failure(self) -> None:
        """Lets the function repeat the calls that it has made so far."""
        self._failures += 1

    def free(self, key: str) -> None:
        """Lets any call take the name of one that has no result."""
        self._taken.pop(key, None)

    def name_wait(self, signal: str) -> str:
        """Returns the name of the next wait for a signal."""
        return wait_name(signal, len(self._timed_out.get(signal, ())) + 1)

    def note_default(self, wait: str) -> None:
        """Notes that a wait has returned its default."""
        self._timed_out.setdefault(signal_of(wait), []).append(wait)

    def reopen(self, requests: Iterable[Request]) -> None:
        """Counts the waits of a failed gather as open, as an earlier pass may have left them."""
        for request in requests:
            waits = self._timed_out.get(signal_of(request.key), [])
            if request.key in waits:
                waits.remove(request.key)


def _is_same(one: object, other: object) -> bool:
    try:
        return bool(one == other)
    except Exception:  # an array compares each of its elements
        return False
