"""Records what the steps of a workflow do without a crash, and repeats it after one."""

import asyncio
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Literal
from weakref import ref

from durable_conformance.memory import MemoryEffect
from durable_core.errors import DurableError, GiveUp
from durable_core.frozen import contextmanager
from durable_flow.runtime.history.reader import Reader


class Branch:
    """One asyncio task of a workflow function, and the branch that started it."""

    __slots__ = ("_task", "above")

    def __init__(self, task: asyncio.Task[object] | None, above: Branch | None) -> None:
        # A weak reference. The task refers to the workflow's events and locks, which the engine
        # would otherwise take for shared with other code.
        self._task = None if task is None else ref(task)
        self.above = above

    @property
    def task(self) -> asyncio.Task[object] | None:
        """The task, unless it has been collected."""
        return None if self._task is None else self._task()

    def contains(self, other: Branch | None) -> bool:
        """Returns whether the other branch is this one, or was started below it."""
        while other is not None and other is not self:
            other = other.above
        return other is self


@dataclass(slots=True, eq=False)
class Attempt:
    """One call of a step function: its pass, its result, and the record counts at start and end.

    `passed_over` is the record count at which the workflow, after this attempt had failed,
    continued with another call.
    """

    key: str
    branch: Branch | None
    in_pass: int
    began: int
    effect: Callable[[], Awaitable[object]] | None
    ended: int | None = None
    kind: Literal["value", "raised", "unfinished"] = "unfinished"
    value: object = None
    error: BaseException | None = None
    passed_over: int | None = None

    def was_passed_over(self, records: int) -> bool:
        """Returns whether the workflow had continued past this failure within `records` records."""
        return self.passed_over is not None and self.passed_over < records


class Effects:
    """Sees each call that a workflow makes, and decides whether its step function really runs."""

    def __init__(self) -> None:
        self.asked: dict[str, None] = {}  # the names of the calls in the latest pass
        self.is_concurrent = False
        # Calls that the workflow has cancelled. How much they had recorded by then is a matter of
        # chance.
        self.losers: set[str] = set()
        # Calls made inside a step function. They are missing from any run in which that does not
        # run.
        self.inner: set[str] = set()
        self._root: Branch | None = None
        self.raised: list[type[BaseException]] = []  # what step functions raised in the latest pass
        self.returned: list[str] = []  # the steps whose functions have returned, in all passes

    def begin_pass(self) -> None:
        """Forgets the calls and errors of the previous pass."""
        self.asked, self._root = {}, None
        self.raised.clear()

    def ask(self, key: str, branch: Branch) -> None:
        """Notes that a branch of the workflow makes the call `key`."""
        self._root = self._root or branch
        self.is_concurrent = self.is_concurrent or branch is not self._root
        self.asked[key] = None

    def may_run(self, key: str) -> bool:
        """Returns whether a step may go on. If not, its branch stops there."""
        return True

    async def run(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        """Runs a step function, or returns a known result in its place."""
        raise NotImplementedError

    def apply(self, key: str, effect: MemoryEffect, data: dict[str, object]) -> object:
        """Applies the effect of a `run.transact`, or returns a known result in its place."""
        raise NotImplementedError


class RealEffects(Effects):
    """Really runs the step functions, and remembers the outcome of each attempt.

    `count` returns how many records there are.
    """

    def __init__(self) -> None:
        super().__init__()
        self.count: Callable[[], int] = lambda: 0
        self.attempts: dict[str, list[Attempt]] = {}
        self.ended: dict[str, int] = {}  # the order in which steps first returned or raised
        self.ran_again: dict[str, None] = {}
        self._passes = 0
        self._branches: dict[str, Branch] = {}

    def __repr__(self) -> str:
        return (
            f"<RealEffects, {sum(map(len, self.attempts.values()))} calls in {self._passes} passes>"
        )

    def given_up(self, records: int) -> set[str]:
        """Returns the steps whose `GiveUp` the workflow had caught within `records` records."""
        return {
            key
            for key, made in self.attempts.items()
            if _kept_failure(made) is not None
            and any(attempt.was_passed_over(records) for attempt in made)
        }

    def learn_from(self, other: RealEffects) -> None:
        """Adopts another run's results for the steps that have none in this run."""
        for key, made in other.attempts.items():
            if made[-1].kind != "unfinished":
                self.attempts.setdefault(key, made)

    def begin_pass(self) -> None:
        """Counts a new pass, and forgets the calls of the previous one."""
        super().begin_pass()
        self._passes += 1

    def ask(self, key: str, branch: Branch) -> None:
        """Notes a call, and marks earlier failed attempts in its branch as `passed_over`."""
        super().ask(key, branch)
        self._branches[key] = branch
        for attempt in (made[-1] for made in self.attempts.values()):
            has_failed = (
                attempt.in_pass == self._passes
                and attempt.ended is not None
                and attempt.kind != "value"
            )
            if (
                has_failed
                and attempt.passed_over is None
                and attempt.key != key
                and branch.contains(attempt.branch)
            ):
                attempt.passed_over = self.count()

    async def run(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        """Runs a step function, and notes its outcome."""
        with self._attempt(key, effect) as attempt:
            attempt.value = await effect()
        return attempt.value

    def apply(self, key: str, effect: MemoryEffect, data: dict[str, object]) -> object:
        """Applies the effect of a `run.transact`, and notes its outcome."""
        with self._attempt(key, None) as attempt:
            attempt.value = effect(data)
        return attempt.value

    @contextmanager
    def _attempt(
        self, key: str, effect: Callable[[], Awaitable[object]] | None
    ) -> Generator[Attempt]:
        attempt = Attempt(key, self._branches.get(key), self._passes, self.count(), effect)
        made = self.attempts.setdefault(key, [])
        was_passed_over = any(
            earlier.was_passed_over(attempt.began) and earlier.in_pass != self._passes
            for earlier in made
        )
        is_replay = was_passed_over and made[-1].in_pass != self._passes
        kept = _kept_failure(made) if is_replay else None
        if was_passed_over and kept is None:
            self.ran_again[key] = None
        made.append(attempt)
        try:
            if kept is not None:
                raise kept
            yield attempt
            attempt.kind = "value"
            # Drop the function. It refers to the workflow's events and locks, which the engine
            # would otherwise take for shared with other code.
            attempt.effect = None
        except asyncio.CancelledError:
            raise
        except BaseException as error:
            attempt.kind, attempt.error = "raised", error
            raise
        finally:
            attempt.ended = self.count()
            if attempt.kind != "unfinished":
                self.ended.setdefault(key, len(self.ended))


class KnownEffects(RealEffects):
    """Runs only the steps that did not run `before`. The others return their earlier results."""

    def __init__(self, before: RealEffects) -> None:
        super().__init__()
        self._before = before

    async def run(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        """Runs a step function, or returns its earlier result."""
        return await super().run(key, partial(self._result, key, effect))

    async def _result(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        made = self._before.attempts.get(key)
        return await effect() if made is None or made[-1].kind == "unfinished" else _given(made[-1])

    def apply(self, key: str, effect: MemoryEffect, data: dict[str, object]) -> object:
        """Applies the effect of a `run.transact`, or returns its earlier result."""
        return super().apply(key, partial(self._applied, key, effect), data)

    def _applied(self, key: str, effect: MemoryEffect, data: dict[str, object]) -> object:
        made = self._before.attempts.get(key)
        return effect(data) if made is None else _given(made[-1])


def _kept_failure(made: Sequence[Attempt]) -> GiveUp | None:
    """Returns the `GiveUp` that has ended a step, if any.

    A workflow may catch that without declaring it. A worker then records it for the replays.
    """
    error = made[-1].error
    return error if isinstance(error, GiveUp) else None


def _given(attempt: Attempt) -> object:
    if attempt.error is not None:
        raise attempt.error
    return attempt.value


class RepeatedEffects(Effects):
    """For a run after a crash: no step function runs, and each returns its original result."""

    def __init__(self, real: RealEffects, crashed_at: int, records: Mapping[str, object]) -> None:
        super().__init__()
        # How many failed attempts of a step with `retry` were recorded before the crash.
        self._kept: dict[str, int] = {}
        for number, event in enumerate(map(Reader(records).event, records)):
            if event is not None and event.what in ("attempt failed", "reopened"):
                self._kept[event.call] = self._kept.get(event.call, 0) + (number < crashed_at)
        self.faults: list[str] = []
        self._real, self._crashed_at = real, crashed_at
        self._calls: dict[str, int] = {}

    def may_run(self, key: str) -> bool:
        """Returns whether the step could run in the run without a crash."""
        return self._real.may_run(key)

    async def run(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        """Returns or raises what the step function did in the run without a crash."""
        # A step that lost a race may never have begun in the first run. That is chance, and no
        # fault.
        has_lost = key in self._real.losers and key not in self._real.attempts
        if has_lost or (attempt := self._next(key)).kind == "unfinished":
            # Wait forever, until the workflow cancels the step as it did in the first run.
            return await asyncio.Future[object]()
        return _given(attempt)

    def apply(self, key: str, effect: MemoryEffect, data: dict[str, object]) -> object:
        """Returns or raises what the transaction did in the run without a crash."""
        return _given(self._next(key))

    def _next(self, key: str) -> Attempt:
        made = self._real.attempts.get(key)
        if made is None:
            self.faults.append(f"it ran the step {key!r}, which it did not without the crash")
            raise DurableError(f"step {key!r} did not run without the crash")
        past = [
            attempt
            for attempt in made
            if attempt.ended is not None and attempt.ended < self._crashed_at
        ]
        past = past[: self._kept.get(key)]
        was_passed_over = any(attempt.was_passed_over(self._crashed_at) for attempt in past)
        if was_passed_over and _kept_failure(made) is None:
            self.faults.append(failure_not_kept(key))
        number = self._calls.get(key, 0)
        self._calls[key] = number + 1
        return made[min(len(past) + number, len(made) - 1)]


def failure_not_kept(key: str) -> str:
    """Describes the fault of a workflow that catches a step's failure which is not recorded."""
    return (
        f"step {key!r} failed, the workflow caught the exception and continued, and on a later "
        f"pass the step ran again: declare what it raises, step({key!r}, …, failures=(…,)), or "
        "do not catch it"
    )
