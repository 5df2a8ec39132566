"""Records what a step changes in an agent's context, and makes the same changes when the step is
replayed.

The changes are part of the step's own record, so a crash cannot separate them from its result.
"""

import asyncio
import weakref
from asyncio.tasks import sleep
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Never, NotRequired, TypedDict  # noqa: TID251 # a record is what an adapter made

from durable_ai._exact import is_scalar
from durable_ai._snapshots import (
    MAX_PARTS,
    Change,
    Differences,
    Snapshot,
    TooLarge,
    fits,
    holders_of,
    make_change,
    snapshot_of,
)
from durable_core import Retry
from durable_core.errors import DurableError
from durable_flow.runtime.events import log
from durable_flow.runtime.hooks.attempt import internal_step
from durable_flow.runtime.run import Run

# Iterations of the event loop in which the other tool calls of one response reach their steps.
_TURNS_TO_BEGIN = 3
# How long a step waits for the concurrent steps to be replayed, or to begin.
_SECONDS_TO_BEGIN = 1.0
_MAX_HELD = 1_024


class Changes(TypedDict):
    """What one step changed in one object."""

    changes: list[Change]
    beside: NotRequired[str]  # If steps ran concurrently: the key of the first of them to begin.


type AllChanges = dict[str, Changes]


async def watched_step[T](
    run: Run[Never],
    key: str,
    step_function: Callable[[], Awaitable[T]],
    watches: Mapping[str, Watch | None],
    *,
    write: Callable[[T, AllChanges], object],
    read: Callable[[Any], AllChanges],
    is_internal: bool = False,
    retry: Retry | None = None,
    **options: Any,
) -> Any:
    """Runs a step that may change some objects, and returns its record.

    Args:
        run: The run of the workflow.
        key: The name of the step.
        step_function: What the step runs.
        watches: The objects, each under a name that is recorded.
        write: Makes the record from the step's result and the changes.
        read: Finds the changes in a record.
        is_internal: Whether the step runs no code of the application.
        retry: The step's policy. That of the workflow would hide the exception from the agent.
        options: Those of `Run.step`.
    """
    active = {name: watch for name, watch in watches.items() if watch is not None}
    has_run = False

    async def watched() -> object:
        nonlocal has_run
        with ExitStack() as stack:
            for watch in active.values():
                await watch.wait_for_replays(key)
                stack.enter_context(watch.running(key))
            value = await step_function()
            found = {name: watch.collect(key) for name, watch in active.items()}
        has_run = True
        return write(
            value, {name: changes for name, changes in found.items() if changes is not None}
        )

    with ExitStack() as stack:
        for watch in active.values():
            stack.enter_context(watch.reached(key))
        function = internal_step(watched) if is_internal else watched
        record = await run.step(key, function, returns=object, retry=retry, **options)
        if not has_run:
            for name, changes in read(record).items():
                if name in active:
                    active[name].replay(key, changes)
    return record


class Watch:
    """Records and replays the changes that steps make to one object, during one pass.

    Steps that run at the same time share it: each records what is new when it ends.
    """

    def __init__(self, run: Run[Never], root: object) -> None:
        self._run = run
        self._root = root
        # The steps that the workflow has reached, and that have neither been replayed nor begun to
        # run.
        self._undecided: set[str] = set()
        self._all_decided = asyncio.Event()
        self._running: set[str] = set()
        self._first = ""  # the step that began when no other was running
        self._has_overlapped = False
        self._last: Snapshot | None = None
        self._is_too_large = False
        # Replayed changes that must wait for an earlier change, which has not been replayed yet.
        self._waiting: list[Change] = []
        self._waiting_beside: str | None = None

    @contextmanager
    def reached(self, key: str) -> Generator[None]:
        """Notes that the workflow has reached a step."""
        self._undecided.add(key)
        self._all_decided.clear()
        try:
            yield
        finally:
            self._decide(key)

    async def wait_for_replays(self, key: str) -> None:
        """Waits until the concurrent steps that have a record have replayed their changes.

        They ended on an earlier pass, so this step has to see their changes when it runs again.
        """
        self._decide(key)
        for _ in range(_TURNS_TO_BEGIN):
            await sleep(0)
        # With a timeout, because the engine may hold another step back until this one ends, as when
        # the workflow is cancelled.
        with suppress(TimeoutError):
            async with asyncio.timeout(_SECONDS_TO_BEGIN):
                await self._all_decided.wait()

    def _decide(self, key: str) -> None:
        self._undecided.discard(key)
        if not self._undecided:
            self._all_decided.set()

    @contextmanager
    def running(self, key: str) -> Generator[None]:
        """Watches the object while a step function runs."""
        self._has_overlapped = bool(self._running)
        if not self._running:
            self._first = key
            self._last = self._snapshot(key)
        self._running.add(key)
        try:
            yield
        finally:
            self._running.remove(key)

    def collect(self, key: str) -> Changes | None:
        """Returns the changes since the last call, or else since the first running step began."""
        # With no other step running, an unchanged object needs no new snapshot.
        is_alone = len(self._running) == 1
        if is_alone and self._last is not None and self._last.is_current():
            return None
        before, self._last = self._last, self._snapshot(key)
        if before is None or self._last is None:
            return None
        found = Differences(before, self._last)
        for lost in found.lost:
            self._warn(key, lost)
        if not found.changes:
            return None
        _changed.claim(found.holders, self._run)
        return (
            Changes(changes=found.changes, beside=self._first)
            if self._has_overlapped
            else Changes(changes=found.changes)
        )

    def _snapshot(self, key: str) -> Snapshot | None:
        if self._is_too_large:
            return None
        try:
            return snapshot_of(self._root)
        except TooLarge:
            self._is_too_large = True
            self._warn(key, f"it has more than {MAX_PARTS} parts")
            return None

    def _warn(self, key: str, reason: str) -> None:
        said = (
            "%s: what step %r changes in its context or state is not recorded, and is lost after "
            "a wait or a crash: %s"
        )
        log.warning(said, self._run.workflow, key, reason)

    def replay(self, key: str, recorded: Changes) -> None:
        """Makes the changes that a step made on an earlier pass."""
        beside = recorded.get("beside")
        if beside is not None:
            self._replay_in_any_order(recorded["changes"], beside)
            return
        for change in recorded["changes"]:
            try:
                self._make(change, only_if_it_fits=False)
            except LookupError:
                raise DurableError(
                    f"step {key!r} of workflow {self._run.workflow!r} changed {change['at']} in "
                    "its context or state, which has no such part on this pass: give the agent "
                    "the same context on every pass"
                ) from None

    def _replay_in_any_order(self, changes: list[Change], beside: str) -> None:
        """Makes each change once the object is as that change found it.

        Steps that ran together need not return in the order in which they ended. And a hook that
        ran meanwhile makes its own changes again, so those in the record never fit.
        """
        self._waiting = changes + (self._waiting if beside == self._waiting_beside else [])
        self._waiting_beside = beside
        count = len(self._waiting) + 1
        while len(self._waiting) < count:
            count = len(self._waiting)
            self._waiting = [change for change in self._waiting if not self._try(change)]

    def _try(self, change: Change) -> bool:
        try:
            return self._make(change, only_if_it_fits=True)
        except LookupError:
            return False

    def _make(self, change: Change, *, only_if_it_fits: bool) -> bool:
        """Makes a change, and returns whether it is dealt with.

        An object that outlives passes is left as it is.
        """
        holders: list[object] = []
        for holder in holders_of(self._root, change):
            if _changed.by_another_pass(holder, self._run):
                return True
            holders.append(holder)
        if only_if_it_fits and not fits(holders[-1], change):
            return False
        make_change(holders[-1], change)
        _changed.claim(holders, self._run)
        return True


_watches: weakref.WeakValueDictionary[tuple[int, int], Watch] = weakref.WeakValueDictionary()


def watch_of(run: Run[Never], context: object) -> Watch | None:
    """Returns the watch that the agents of a pass share for a context, or `None` for one that
    cannot change.

    Keep it for as long as the agent runs.
    """
    if is_scalar(context):
        return None
    return _watches.setdefault((id(run), id(context)), Watch(run, context))


class _Changed:
    """Remembers which pass has first changed each object in this process.

    An object that a second pass meets was not made by the workflow function: it is the
    application's, such as a cache. It has the changes already, and perhaps later ones of other
    workflows, which a replay must not undo.
    """

    def __init__(self) -> None:
        # the first pass that changed an object, by the object's id
        self._passes: dict[int, weakref.ref[Run[Never]]] = {}
        # Lists and dicts allow no weak references, so they are held here to keep their ids unique.
        self._held: OrderedDict[int, object] = OrderedDict()

    def claim(self, holders: Iterable[object], run: Run[Never]) -> None:
        """Notes that a pass has changed these objects."""
        for holder in holders:
            if id(holder) in self._held:
                self._held.move_to_end(id(holder))
            if id(holder) not in self._passes:
                self._passes[id(holder)] = weakref.ref(run)
                self._forget_later(holder)

    def _forget_later(self, holder: object) -> None:
        try:
            weakref.finalize(holder, self._passes.pop, id(holder), None)
        except TypeError:
            self._held[id(holder)] = holder
        if len(self._held) > _MAX_HELD:
            oldest, _ = self._held.popitem(last=False)
            del self._passes[oldest]

    def by_another_pass(self, holder: object, run: Run[Never]) -> bool:
        """Returns whether another pass has changed the object."""
        first = self._passes.get(id(holder))
        return first is not None and first() is not run


_changed = _Changed()
