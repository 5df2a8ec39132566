"""Runs a workflow once through, and once more from every point at which a crash could leave it."""

import asyncio
import copy
import inspect
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from datetime import datetime
from functools import partial
from itertools import zip_longest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import keys
from durable_core.contract import Finished
from durable_core.errors import DurableError, Swallowed
from durable_flow.runtime.history.reader import Reader
from durable_flow.testing._arrivals import ArrivalEffects, answers_to_come
from durable_flow.testing._changes import Changes
from durable_flow.testing._checks import Runs
from durable_flow.testing._cuts import (
    inside_at_most_once,
    names_before,
    without_lost_attempts,
)
from durable_flow.testing._driver import (
    CANCEL_REASON,
    Body,
    Driver,
    Ending,
    Raised,
    answer_for,
    answers_with_values,
)
from durable_flow.testing._effects import (
    Effects,
    KnownEffects,
    RealEffects,
    RepeatedEffects,
    failure_not_kept,
)
from durable_flow.testing._fake_clock import FAKES, fake_clock
from durable_flow.testing._io.search import IoSearch
from durable_flow.testing._order_records import (
    changes_timers,
    has_left_order,
    is_order,
    order_by_pass,
)
from durable_flow.testing._passes import Completed
from durable_flow.testing._real_store import NewStore
from durable_flow.testing._unused import UnusedAnswers
from durable_flow.testing._variations import (
    CancellingEffects,
    OutageEffects,
    Variation,
    VariedEffects,
)

_PATIENCE = 30.0  # seconds of real time for one resumed run, also on a busy machine
_LATE_EFFECT = 1.0
_CANCELLATIONS = (Variation.CANCEL_IN_STEP, Variation.CANCEL_BEFORE_RETRY)


class Crashes[T]:
    """One path through a workflow: its run without a crash, and what differs after each crash.

    `runs` collects the runs for a `check`, if there is one. `warnings` are about asyncio and a
    swallowed `Cancelled`, on any path. `io` is set for `fail_on_io`. [RUN-SETTLE]
    """

    def __init__(
        self,
        body: Body[T],
        answers: Mapping[str, object],
        workflow: str,
        value: object,
        new_store: NewStore,
        ignore: Sequence[object],
        runs: Runs[T] | None,
    ) -> None:
        self._body, self._answers, self._workflow, self._value, self._new_store = (
            body,
            answers,
            workflow,
            value,
            new_store,
        )
        self._ignore = ignore
        self._runs = runs
        self._path = ""  # how this run differs from the first, as the beginning of a message
        self._effects = RealEffects()
        self._begin: Mapping[str, object] = {keys.INPUT: value}
        self._begins_at: datetime | None = None
        self._records: dict[str, object] = {}
        self._times: list[datetime] = []
        self._pass_ends: list[int] = []
        self._delivered: dict[str, int] = {}
        self._late: dict[str, object] = {}
        self._variation: Variation | None = None
        self._delayed: dict[str, int] = {}
        self._met_deadline = False
        self._is_late = False  # whether each answer comes after the next deadline
        self._late_path: Crashes[T] | None = None
        # The records of a whole run, from which `Driver.send_now` learns the kind of each call.
        self._called: Mapping[str, object] = {}
        self._arrived_during: dict[str, str] = {}
        self._given_up: set[str] = set()  # steps whose `GiveUp` was caught before this path began
        # Cancelled paths that `check` skips, and that `cancel_after_give_ups` runs again instead.
        self._unchecked: set[str] = set()
        self._explores = False
        self._records_caught = False  # whether caught exceptions are recorded, as a worker does
        self._watches_from = 0  # `io` watches only crashes after at least this many records
        self.faults: list[str] = []
        self.warnings: set[str] = set()
        self.unused = UnusedAnswers(workflow, answers)
        self.io: IoSearch | None = None
        self.ending: Ending[T] | None = None

    def __repr__(self) -> str:
        return f"<Crashes of {self._workflow!r}, {len(self.faults)} faults>"

    @property
    def keys(self) -> tuple[str, ...]:
        """The keys of all records, in order."""
        return tuple(self._records)

    @property
    def _reader(self) -> Reader:
        return Reader(self._records)

    def _has_landed_within(self, cut: int) -> bool:
        """Returns whether the first `cut` records show that the workflow received `Cancelled`."""
        return self._reader.cancellation.key in self.keys[:cut]

    async def run_without(self) -> list[int]:
        """Runs without a crash, and returns the record counts at which a crash can be tested."""
        clock = ManualClock() if self._begins_at is None else ManualClock(self._begins_at)
        durable = self._new_store(clock)
        for key, value in self._begin.items():
            await durable.checkpointer.supply(self._workflow, key, value)
        driver = self._driver(durable, clock, self._effects)
        driver.is_first = not self._path
        driver.delivered = dict(self._delivered)
        self._effects.count = lambda: driver.records
        if isinstance(self._effects, CancellingEffects):
            self._effects.cancel = driver.cancel
        if isinstance(self._effects, ArrivalEffects):
            self._effects.send = partial(driver.send_now, called=self._called)
        driver.cancels_before_retry = self._variation is Variation.CANCEL_BEFORE_RETRY
        self.ending = await driver.run()
        self._pass_ends = driver.pass_ends
        for key, written in (await durable.checkpointer.history(self._workflow)).items():
            self._records[key] = written.value
            self._times.append(written.at)
        self._delivered, self._delayed, self._met_deadline = (
            driver.delivered,
            driver.delayed,
            driver.met_deadline,
        )
        self.faults += [
            f"without a crash: {failure_not_kept(key)}" for key in self._effects.ran_again
        ]
        if isinstance(self.ending, Raised) and isinstance(self.ending.error, Swallowed):
            self.warnings.add(str(self.ending.error))
        if keys.CANCEL in self._records and self._has_unrecorded_give_up():
            self._runs = None
            self._unchecked.add(self._path)
        if self._runs is not None and self._is_as_intended():
            what = f"{self._path}without a crash"
            self._runs.add(
                what, self.ending, self._records, self._effects.returned, self._arrived_during
            )
        if self._variation is None:
            await self._let_end()
        cuts = sorted(
            {*range(1, len(self._records) + 1)}
            - driver.together
            - inside_at_most_once(self._records)
        )
        # Watch only the last crash of a cancelled path for I/O. A saga has many such paths, and the
        # run after their last crash is short.
        if keys.CANCEL in self._records:
            self._watches_from = cuts[-1]
        return cuts

    def _has_unrecorded_give_up(self) -> bool:
        """Returns whether the workflow caught an unrecorded `GiveUp` before it was cancelled."""
        landing = self._reader.cancellation.key
        count = len(self._records) if landing is None else self.keys.index(landing) + 1
        steps = self._given_up | self._effects.given_up(count)
        return not all(self._reader.call(step).has_failed for step in steps)

    def _is_as_intended(self) -> bool:
        """Returns whether the cancellation or the answer that this path is about has come."""
        if isinstance(self._effects, ArrivalEffects):
            return self._effects.sent_at is not None
        return self._variation not in _CANCELLATIONS or keys.CANCEL in self._records

    async def run_after(self, at: int) -> None:
        """Crashes the workflow after `at` records, resumes it, and notes what differs.

        It resumes once with each fake clock, and once more with every answer and step result that
        could have arrived during the crash.
        """
        changes, changed = Changes(self._body, self._ignore), list[set[str]]()
        for number in range(len(FAKES)):
            with fake_clock(self._body, number):
                await self._resume(at, {})
            changed.append(changes.found())
        # Report only what changed in every run. What changes once, as a cache does, is not
        # repeated.
        if repeated := sorted(changed[0].intersection(*changed)):
            fault = (
                f"the workflow function changed {', '.join(repeated)} outside a step: move that "
                "side effect into a step, or list what may change in `ignore`"
            )
            self.faults.append(f"{self._when(at, {})} {fault}")
        # Send nothing early while a race is undecided, because another call could then rightly win
        # it.
        is_open = any(map(is_order, self.keys[at:]))
        if not is_open and self._variation is None and (early := self._could_be_there(at)):
            with fake_clock(self._body, 0):
                await self._resume(at, early)

    async def warn_of_clocks(self, at: int) -> None:
        """Resumes after `at` records, with fake clocks in a decorated workflow function's module.

        A difference only warns: a correct workflow may return the date, or refuse one in the past.
        """
        function = inspect.unwrap(self._body)
        if self.faults or function is self._body:
            return
        for number in range(len(FAKES)):
            with fake_clock(function, number):
                faults = await self._try_resume(at)
                if not faults:
                    continue
                # A control run with the fake classes but no shift, because some libraries refuse
                # those classes.
                with fake_clock(self._body, number):
                    is_by_clock = not await self._try_resume(at)
            if is_by_clock:
                self.warnings.add(
                    f"{self._workflow!r} reads a clock outside a step: use `run.now`. "
                    f"At a later date, and {faults[0]}"
                )
            return

    async def _try_resume(self, at: int) -> list[str]:
        """Resumes after `at` records, and returns the faults instead of reporting them."""
        trial = copy.copy(self)
        trial.faults = []
        trial.warnings = set()
        trial._runs = None
        trial.io = None
        try:
            await trial._resume(at, {})
        except DurableError:
            # The saga began an undo that the first run lacks, so its result is unknown and it
            # cannot complete.
            return [f"{self._when(at, {})} it began to undo"]
        return trial.faults

    async def cancel_after(self, at: int) -> None:
        """Cancels the workflow after `at` records, and crashes it after each later one.

        Only the records count that it writes once it has noticed the cancellation.

        If it then waits for something that `answers` does not have, the path is skipped.
        """
        path = f"cancelled just after {self.keys[at - 1]!r}, and "
        other = self._branch_off(path, KnownEffects(self._effects))
        other._begins_at = self._times[at - 1]
        other._given_up = self._effects.given_up(at)
        other._begin = dict(list(self._records.items())[:at]) | {keys.CANCEL: CANCEL_REASON}
        other._delivered = {key: count for key, count in self._delivered.items() if count <= at}
        try:
            cuts = await other.run_without()
        except AssertionError:
            return
        for cut in cuts:
            if other._has_landed_within(cut) and len(other.keys) > at + 2:
                await other.run_after(cut)
        self.faults += [path + fault for fault in other.faults]

    async def cancel_at_each_step(self) -> None:
        """Cancels the workflow while each step runs, and while it waits for its retry."""
        for step in self._steps():
            path = f"cancelled while {step!r} runs, and "
            effects = CancellingEffects(self._effects, step)
            await self._run_cancelled(path, effects, Variation.CANCEL_IN_STEP)
            path = f"cancelled after {step!r} has raised once, and "
            outage = OutageEffects(self._effects, step)
            await self._run_cancelled(path, outage, Variation.CANCEL_BEFORE_RETRY)

    async def cancel_after_give_ups(self) -> None:
        """Repeats the cancellations for `check`, with a worker's record of each caught `GiveUp`.

        The first run has no such record, which would change `Survived.keys`. A cancellation then
        lands on the step that gave up, as it never does under a worker, so `check` skips that run.
        The engine may even refuse that cancellation, because it misses the later steps.
        """
        if not self._unchecked:
            return
        other = self._branch_off("", KnownEffects(self._effects))
        other._records_caught = True
        other.io = None
        try:
            cuts = await other.run_without()
        except AssertionError:
            return
        for cut in cuts:
            await other.cancel_after(cut)
        await other.vary(explores=self._explores)
        await other.cancel_at_each_step()
        self.faults += [fault for fault in other.faults if fault not in self.faults]

    async def _run_cancelled(self, path: str, effects: RealEffects, variation: Variation) -> None:
        other = self._branch_off(path, effects, variation)
        try:
            cuts = await other.run_without()
        except AssertionError:
            return
        if not self._records_caught and other._path in self._unchecked:
            return  # `cancel_after_give_ups` crashes this path
        for cut in cuts:
            if other._has_landed_within(cut):
                await other.run_after(cut)
        self.faults += [path + fault for fault in other.faults]

    def _branch_off(
        self, path: str, effects: RealEffects, variation: Variation | None = None
    ) -> Crashes[T]:
        """Returns the test of another path of the same workflow."""
        other = Crashes(
            self._body,
            self._answers,
            self._workflow,
            self._value,
            self._new_store,
            self._ignore,
            self._runs,
        )
        other._path = self._path + path
        other.warnings = self.warnings
        other.unused = self.unused
        other.io = self.io
        other._effects = effects
        other._variation = variation
        other._records_caught = self._records_caught
        other._unchecked = self._unchecked
        return other

    def _steps(self) -> list[str]:
        """Returns the workflow's steps that have run. The engine itself repeats a child's start."""
        own = (key for key in self._effects.attempts if key not in self._effects.inner)
        return [key for key in own if self._reader.call(key).child is None]

    async def vary(self, *, explores: bool) -> None:
        """Runs each variation of timing that could matter, and crashes it after each record too."""
        self._explores = explores
        is_parallel = self._reader.is_parallel
        if self._met_deadline:
            await self._run_varied(Variation.LATE_ANSWERS, explores)
        if is_parallel:
            await self._run_varied(Variation.REVERSED, explores)
        if is_parallel and self._early_answers():
            await self._run_varied(Variation.EARLY_ANSWERS, explores)

    async def _run_varied(self, variation: Variation, explores: bool) -> None:
        effects = VariedEffects(
            self._effects,
            self._late,
            is_reversed=variation is Variation.REVERSED,
            explores=explores,
        )
        other = self._branch_off(f"{variation.value}, ", effects, variation)
        if variation is Variation.LATE_ANSWERS:
            other._is_late = True
            self._late_path = other
        if variation is Variation.EARLY_ANSWERS:
            other._begin = {**self._begin, **self._early_answers()}
        try:
            cuts = await other.run_without()
        except AssertionError:
            return
        # Crash this variation only if it took another path than the first run, which is tested
        # already.
        if other.ending != self.ending or _calls_in(other.keys) != _calls_in(self.keys):
            for cut in cuts:
                if cut >= len(other._begin):
                    await other.run_after(cut)
                    if self._runs is not None:
                        await other.cancel_after(cut)
        elif variation is Variation.LATE_ANSWERS:
            # The records are the same, but a timeout may have led to code that does I/O outside a
            # step.
            await other._replay_for_io()
        self.faults += [f"{variation.value}, {fault}" for fault in other.faults]

    async def _replay_for_io(self) -> None:
        """Replays a path that gets no crash, and judges nothing but its I/O."""
        while self.io is not None and self.io.wants(self._marks()):
            clock = ManualClock(self._times[-1])
            durable = self._new_store(clock)
            for key, value in self._records.items():
                await durable.checkpointer.supply(self._workflow, key, value)
            effects = RepeatedEffects(self._effects, len(self.keys), self._records)
            with self.io.watching(self._marks()), suppress(TimeoutError, AssertionError):
                async with asyncio.timeout(_PATIENCE):
                    await self._driver(durable, clock, effects).run()

    def _watching_io(self, at: int) -> AbstractContextManager[None]:
        if self.io is None or at < self._watches_from or not self.io.wants(self._marks()):
            return nullcontext()
        return self.io.watching(self._marks(), self._calls_before_cancel())

    def _calls_before_cancel(self) -> list[str]:
        """Returns the calls that a cancelled run surely made before the cancellation."""
        if keys.CANCEL not in self._records or self._effects.is_concurrent:
            return []
        begun = set(names_before(self._records, self.keys.index(keys.CANCEL)))
        # Leave out the last call, which may still have been waiting.
        return [key for key in self._effects.asked if key in begun][:-1]

    def _marks(self) -> tuple[object, ...]:
        """Returns a key that identifies this path, for the I/O search.

        It has all record keys, because a cleanup may depend on how far the workflow has come.
        """
        # Ignore when the cancellation was requested: the workflow sees only where it is delivered.
        if keys.CANCEL in self._records:
            return tuple(key for key in self._records if key != keys.CANCEL)
        return (*self._records, self._variation)

    async def raise_each_once(self) -> None:
        """Lets each step in turn raise once, and crashes the workflow after each later record."""
        for step in self._steps():
            path = f"with {step!r} raising once, "
            other = self._branch_off(path, OutageEffects(self._effects, step), Variation.OUTAGE)
            try:
                cuts = await other.run_without()
            except AssertionError:
                continue
            for cut in cuts:
                if cut >= self._effects.attempts[step][0].began:
                    await other.run_after(cut)
            self.faults += [path + fault for fault in other.faults]

    async def send_during_each_step(self) -> None:
        """Lets each answer arrive during each step that began without it. [RUN-SETTLE-DURING]

        That includes the steps which only late answers lead to, such as a reminder.
        """
        known = RealEffects()
        paths = [self] if self._late_path is None else [self, self._late_path]
        for path in paths:
            known.learn_from(path._effects)
        called = {key: value for path in paths for key, value in path._records.items()}
        tried: set[tuple[str, str]] = set()
        for path in paths:
            for step, key in path._possible_arrivals():
                if (step, key) not in tried:
                    tried.add((step, key))
                    effects = ArrivalEffects(known, step, key)
                    await self._run_with_arrival(effects, called, is_late=path._is_late)
                    known.learn_from(effects)

    def _possible_arrivals(self) -> list[tuple[str, str]]:
        """Returns each step of this run with each answer that had not come when it began."""
        began = {step: self._effects.attempts[step][0].began for step in self._steps()}
        return [
            (step, key)
            for step, count in began.items()
            for key in answers_to_come(self._answers, self._records, self._delivered, count)
        ]

    async def _run_with_arrival(
        self, effects: ArrivalEffects, called: Mapping[str, object], *, is_late: bool
    ) -> None:
        path = f"with {effects.key!r} arriving while {effects.step!r} runs, "
        other = self._branch_off(path, effects, Variation.ARRIVAL)
        other._is_late = is_late
        other._called = called
        other._arrived_during = {effects.key: effects.step}
        try:
            cuts = await other.run_without()
        except AssertionError:
            return
        if effects.sent_at is None:
            return
        other._answers = {key: value for key, value in self._answers.items() if key != effects.key}
        for cut in cuts:
            if cut >= effects.sent_at:
                await other.run_after(cut)
        self.faults += [path + fault for fault in other.faults]

    def _answers_ahead(self) -> dict[str, object]:
        """Returns the answers that can be recorded before the workflow waits for them.

        The record of a `Finished` depends on the kind of call, so this run must have made the call.
        """
        called = {keys.call_of(key) for key in self._records}
        return {
            key: value
            for key, value in answers_with_values(self._answers, self._records).items()
            if key in called or not isinstance(value, Finished)
        }

    def _early_answers(self) -> dict[str, object]:
        """Returns the answers that can come before the start: no messages or ends of children."""
        return dict(
            answer_for(key, value, self._records)
            for key, value in self._answers_ahead().items()
            if self._reader.call(key).child is None
        )

    def _driver(self, durable: MemoryDurable, clock: ManualClock, effects: Effects) -> Driver[T]:
        driver = Driver(
            durable, clock, self._workflow, self._body, self._answers, effects, self.warnings
        )
        driver.is_varied = self._variation is not None
        driver.is_late = self._is_late
        driver.unused = self.unused
        has_outage = self._variation in (Variation.OUTAGE, Variation.CANCEL_BEFORE_RETRY)
        if has_outage or self._records_caught:
            driver.retry_outages()
        return driver

    async def _resume(self, at: int, early: Mapping[str, object], *, by_pass: bool = False) -> None:
        """Resumes after `at` records, with parallel calls ending as they did without the crash.

        That order may say that a sleep has returned while the sleep still waits, and the engine
        then skips it. If such a run differs, it is repeated `by_pass`: each pass gets only its own
        part of the order.
        """
        clock = ManualClock(self._times[at - 1])
        durable = self._new_store(clock)
        records = list(self._records.items())
        order = [(key, value) for key, value in records[at:] if is_order(key)]
        before = without_lost_attempts(dict(records[:at]))
        for key, value in (*before, *(() if by_pass else order), *early.items()):
            await durable.checkpointer.supply(self._workflow, key, value)
        effects = RepeatedEffects(self._effects, at, self._records)
        driver = self._driver(durable, clock, effects)
        if by_pass:
            driver.order_to_give = order_by_pass(self._records, self._pass_ends, at)
        driver.delayed = {
            key: count
            for key, count in self._delayed.items()
            if count < at or self._ends_timer_at(count)
        }
        driver.delivered = {key: count for key, count in self._delivered.items() if count <= at}
        driver.expected = frozenset(self._delivered)
        faults: list[str] = []
        ending = None
        with self._watching_io(at):
            try:
                async with asyncio.timeout(_PATIENCE):
                    ending = await driver.run()
            except TimeoutError:
                faults = [*effects.faults, f"it did not end within {_PATIENCE:.0f} s"]
            except AssertionError as stuck:
                faults = [*effects.faults, str(stuck)]
        written = await durable.checkpointer.load(self._workflow)
        if ending is not None:
            faults = effects.faults or self._differences(at, ending, written, early, effects)
        if faults and order and not by_pass and has_left_order(written, self._records):
            return await self._resume(at, early, by_pass=True)
        if ending is not None and self._runs is not None:
            what = self._path + self._when(at, early).removesuffix(",")
            self._runs.add(what, ending, written, effects.returned, self._arrived_during)
        self.faults += [f"{self._when(at, early)} {fault}" for fault in dict.fromkeys(faults)]

    def _ends_timer_at(self, index: int) -> bool:
        """Returns whether a record is an order record that makes an asyncio timer fire."""
        if index >= len(self.keys) or not is_order(self.keys[index]):
            return False
        return changes_timers(self._records[self.keys[index]])

    def _when(self, at: int, early: Mapping[str, object]) -> str:
        when = f"crashed just after {self.keys[at - 1]!r} (record {at} of {len(self.keys)})"
        return f"{when}, while {', '.join(map(repr, early))} came in," if early else when

    def _differences(
        self,
        at: int,
        ending: Ending[T],
        records: Mapping[str, object],
        early: Mapping[str, object],
        effects: RepeatedEffects,
    ) -> list[str]:
        if early and self._found_other_messages(records):
            # With other messages the workflow may rightly act differently, so this run cannot be
            # judged.
            return []
        faults: list[str] = []
        if ending != self.ending:
            faults.append(
                f"it ended with {_shown(ending)}, and with {_shown(self.ending)} without the crash"
            )
        events = Reader({**self._records, **records}).events() if early else ()
        deadlines = (one.key for one in events if one.what == "deadline" and one.call in early)
        others = {*early, *deadlines}  # records that the workflow function did not write
        losers = self._effects.losers | effects.losers
        unjudged = losers | self._effects.inner
        others |= {key for key in (*records, *self._records) if keys.call_of(key) in unjudged}
        found, expected = (
            [key for key in Reader(written).path() if key not in others]
            for written in (records, self._records)
        )
        if self._effects.is_concurrent or effects.is_concurrent:  # branches record in any order
            found.sort()
            expected.sort()
        if found != expected:
            faults.append(_of_keys(found, expected))
        names = names_before(self._records, at)
        missed = [
            name
            for name in names
            if name in self._effects.asked and name not in effects.asked and name not in losers
        ]
        if missed and isinstance(self.ending, Completed):
            faults.append(f"it never asked for {', '.join(map(repr, missed))}, which was recorded")
        return faults

    def _found_other_messages(self, records: Mapping[str, object]) -> bool:
        """Returns whether a recorded read of the inbox differs from that without the crash."""
        reads = (event for event in Reader(records).events() if event.kind == "read")
        return any(
            self._records.get(read.key, records[read.key]) != records[read.key]
            for read in reads
            if read.what == "returned"
        )

    async def _let_end(self) -> None:
        """Runs to their end the step functions that the workflow did not wait for.

        Their results might have been recorded just before a crash.
        """
        for key, made in self._effects.attempts.items():
            effect = made[-1].effect
            if made[-1].kind == "unfinished" and effect is not None and key not in self._records:
                try:
                    async with asyncio.timeout(_LATE_EFFECT):
                        self._late[key] = await effect()
                except Exception, asyncio.CancelledError:  # the step has no late result
                    pass

    def _could_be_there(self, at: int) -> dict[str, object]:
        """Returns what could arrive in a crash after `at` records: answers and step results."""
        answers = dict(
            answer_for(key, value, self._records)
            for key, value in self._answers_ahead().items()
            # A child cannot end before it has been started.
            if keys.CHILD + key not in self.keys[at:]
        )
        begun = {
            key: value
            for key, value in self._late.items()
            if self._effects.attempts[key][-1].began < at
        }
        return {key: value for key, value in (answers | begun).items() if key not in self.keys[:at]}


def _calls_in(records: Sequence[str]) -> set[str]:
    return {key for key in records if not key.startswith((keys.INBOX, keys.LIFE))}


def _of_keys(found: Sequence[str], expected: Sequence[str]) -> str:
    """Describes the first difference between two sequences of record keys."""
    for number, pair in enumerate(zip_longest(found, expected), 1):
        if pair[0] != pair[1]:
            one, other = (repr(key) if key is not None else "not there" for key in pair)
            return f"its record {number} was {one}, and {other} without the crash"
    return "its records differ"


def _shown[T](ending: Ending[T] | None) -> str:
    return repr(ending.value) if isinstance(ending, Completed) else str(ending)


def describe_faults(workflow: str, faults: Sequence[str], most: int = 8) -> str:
    """Puts faults into one message, each of them once."""
    faults = list(dict.fromkeys(faults))
    more = f"\n- and {len(faults) - most} more" if len(faults) > most else ""
    return f"{workflow!r} does not survive every crash:\n- " + "\n- ".join(faults[:most]) + more
