"""Finds where a call suspends (its "waits"), and interrupts it at one of these points."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace

from durable_conformance._models.programs.examples import Own
from durable_conformance._suite._lossy_connection import Line, Unanswered, line
from durable_conformance._suite._plays import Stage
from durable_conformance._suite._subjects import HUGE, OWN_VALUE, Subject, sized, subjects_of
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import Broken, answers
from durable_conformance._support.suspensions import Intruder, Waits

_SIMPLEST = ("checkpointer.load", "scheduler.given_up")
_SECONDS = 5  # the time limit of a case in a quick run
_SLOWEST = 3  # a request that takes this many times as long as a read is assumed to await a lock
_MOST_WAITS = 8  # the most waits of one call that a default run tries: there may be hundreds


@dataclass(frozen=True)
class Path:
    """Where a call suspends ("waits") when nothing disturbs it.

    Attributes:
        waits: The numbers of the waits after which the call is interrupted, one per try.
        is_plain: Whether a sample of interruptions is enough, because the call waits only for one
            reply, or for the same replies as with a smaller value.
        is_known: Whether it waits as often as with a smaller value.
        is_simulated: Whether it only yields to the event loop, as a store in memory does.
        is_short: Whether it waits no more often than the simplest call.
    """

    subject: Subject
    waits: Sequence[int]
    is_plain: bool = False
    is_known: bool = False
    is_simulated: bool = False
    is_short: bool = False

    def some[T](self, bench: Bench, items: Sequence[T]) -> Sequence[T]:
        """Returns all items, or a single random one if `is_plain` says that a sample is enough."""
        is_sampled = self.is_plain and bool(items) and not bench.long
        return [bench.random.choice(items)] if is_sampled else items


def in_time(bench: Bench, subjects: Sequence[Subject]) -> Iterator[Subject]:
    """Yields the calls, or in a quick run as many as there is time for."""
    is_time_up = bench.allow(_SECONDS)
    for done, subject in enumerate(subjects):
        if done and is_time_up():
            bench.leave_out(f"the interruptions of {len(subjects) - done} calls")
            return
        yield subject


async def path_of(stage: Stage, subject: Subject) -> Path:
    """Runs a call with small values, and returns where it suspends."""
    waits = await _waits_of(stage, subject)
    return Path(subject, some_waits(stage.bench, waits.count) if waits else [])


async def paths_of(stage: Stage, subject: Subject, *, every_size: bool = False) -> list[Path]:
    """Returns where a call suspends, for each size of value that the store accepts.

    The largest size is slow, so by default it is included only if it changes the number of waits.
    """
    paths: list[Path] = []
    counts: list[int] = []
    of_one_request = min((one.count for one in await _simplest_calls(stage)), default=1)
    for one in (subject, *subject.larger()):
        waits = await _waits_of(stage, one)
        if waits is None:
            break
        is_known = waits.count in counts
        is_short = waits.count <= of_one_request
        is_plain = (is_known or is_short) and not waits.has_only_yielded
        counts.append(waits.count)
        if one.size != HUGE or not is_known or every_size or stage.bench.long:
            chosen = some_waits(stage.bench, waits.count)
            paths.append(Path(one, chosen, is_plain, is_known, waits.has_only_yielded, is_short))
    return paths


async def largest(stage: Stage, subject: Subject) -> Subject:
    """Returns the call with the largest values that the store takes."""
    found = (await paths_of(stage, subject, every_size=True))[-1].subject
    if found.size < HUGE and Own.EFFECT not in subject.example.args:
        stage.bench.leave_out(f"values of {HUGE:,} characters", "which the store refuses")
    return found


async def at_its_speed(stage: Stage) -> Stage:
    """Returns a stage that does not mistake the latency of a distant store for a lock."""
    latency = min((one.longest for one in await _simplest_calls(stage)), default=0)
    return replace(stage, slowness=_SLOWEST * latency)


async def _simplest_calls(stage: Stage) -> list[Waits]:
    """Returns how often single requests suspend. A driver may wait to send, and for the reply."""
    subjects = subjects_of(stage.bench, lambda row: row.method in _SIMPLEST)
    found = [await _waits_of(stage, one) for one in subjects if one.scene != "long"]
    return [waits for waits in found if waits]


async def _waits_of(stage: Stage, subject: Subject) -> Waits | None:
    """Returns where a call suspends, or `None` if the store rightly refuses so large a value."""
    known = stage.bench.waits
    if str(subject) not in known:
        known[str(subject)] = await _follow(stage, subject)
    return known[str(subject)]


async def _follow(stage: Stage, subject: Subject) -> Waits | None:
    value = sized(OWN_VALUE, subject.size)
    if Own.EFFECT in subject.example.args and stage.bench.effects.add("unused", value) is None:
        return None
    waits = Waits()

    async def run() -> object:
        async with stage.play(subject) as play:
            await waits.follow(play.call())
            return play.answer

    try:
        answer = await answers(run(), str(subject), times=12)
    except Broken:
        if subject.size != HUGE:
            raise
        return None
    return None if subject.size == HUGE and answer in ("TooLarge", "NotEncodable") else waits


def some_waits(bench: Bench, count: int) -> Sequence[int]:
    """Returns the numbers from 1 to `count`, or if they are many, the ends and a random few."""
    waits = range(1, max(count, 1) + 1)
    most = _MOST_WAITS * (6 if bench.long else 1)
    if count <= most:
        return waits
    return sorted([*waits[:2], *bench.random.sample(waits[2:-3], most - 5), *waits[-3:]])


@asynccontextmanager
async def intruding(
    work: Callable[[], Awaitable[object]], *, slowness: float = 0
) -> AsyncGenerator[Intruder]:
    """Yields an `Intruder` for some work, and makes sure that the work is done at the end."""
    intruder = Intruder(work, slowness=slowness)
    try:
        yield intruder
        await intruder.finish()
    finally:
        await intruder.stop()


async def hold_at(wait: int, call: Awaitable[object], intruder: Intruder) -> None:
    """Makes a call, and holds it after its `wait`-th suspension while the intruder runs."""
    waits = Waits()

    async def after_each() -> None:
        if waits.count == wait:
            await intruder.let_in()

    await waits.follow(call, after_each)


async def break_at(wait: int, call: Awaitable[object]) -> bool:
    """Aborts a call after its `wait`-th suspension, for a harness that cannot drop connections.

    A call that has only yielded gets the error of a dropped connection. Any other is cancelled,
    since only the driver knows which errors it can raise. Returns whether the call returned anyway.
    """
    waits = Waits()
    is_broken = False

    async def after_each() -> None:
        nonlocal is_broken
        if waits.count == wait:
            is_broken = True
            if waits.has_only_yielded:
                raise ConnectionResetError("the suite has dropped the connection")
            raise asyncio.CancelledError

    try:
        await waits.follow(call, after_each)
    except Exception, asyncio.CancelledError:
        task = asyncio.current_task()
        if not is_broken or (task is not None and task.cancelling()):
            raise
        return False
    return True


@dataclass(frozen=True)
class Connection:
    """Drops the connection of a stage's calls: really with the hook `wire`, or else simulated."""

    stage: Stage
    wire: Line | None
    _requests: dict[str, int] = field(default_factory=dict[str, int])  # request count by call

    async def drop(
        self, wait: int, call: Awaitable[object], intruder: Intruder | None = None
    ) -> bool:
        """Drops the connection of a call, and lets other work in before the store repeats it.

        Returns whether the call has returned.
        """
        if self.wire is None:
            return await break_at(wait, call)
        wire, lost = self.wire, self.wire.lost

        async def after_each() -> None:
            if intruder and wire.lost > lost and not intruder.has_begun:
                await intruder.let_in()

        async def followed() -> None:
            await Waits().follow(call, after_each)

        with suppress(Unanswered):
            await wire.attempt(followed(), "the call", wait - 1)
            return True
        return False

    def waits(self, path: Path) -> Iterator[int]:
        """Yields the values of `wait` for `drop`. Use each before asking for the next."""
        if self.wire is None:
            yield from path.waits
            return
        # One wait may hide several requests, and one request may take several waits.
        name = str(path.subject)
        if path.is_plain and not self.stage.bench.long:
            yield 1
        elif name in self._requests:
            yield from range(1, self._requests[name] + 1)
        else:
            for position in self.wire.positions():
                yield position + 1
                self._requests[name] = position + self.wire.has_lost

    def is_one_request(self, path: Path) -> bool:
        """Returns whether a call has shown to be a single request of a real driver."""
        return not path.is_simulated and self._requests.get(str(path.subject)) == 1


@asynccontextmanager
async def connection_of(bench: Bench) -> AsyncGenerator[Connection]:
    """Opens the store so that its connection can be dropped."""
    if "wire" in bench.harness.offers:
        async with line(bench) as wire:
            yield Connection(Stage(bench, wire.durable, bench.durable), wire)
    else:
        yield Connection(Stage(bench, bench.durable, await bench.open()), None)
