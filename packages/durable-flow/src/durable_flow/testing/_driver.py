"""Runs a workflow to its end in a test: answers its waits, and advances time over its sleeps."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import cast

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable, MemoryEffect
from durable_core.codec import first_by_value
from durable_core.contract import Failed, Finished, Recorded
from durable_core.engines.records import ended_waits, signal_of
from durable_core.errors import SAME_EVERY_PASS, Cancelled, DurableError
from durable_core.keys import CANCEL, CHILD
from durable_flow._saga.records import FIRST_DECISION, UNDO
from durable_flow.runtime._interface.passes import as_first_version
from durable_flow.runtime.client import signal
from durable_flow.runtime.history import child_end_key, child_end_record
from durable_flow.runtime.history.reader import Reader
from durable_flow.runtime.history.waiters import awaited_by, end_record
from durable_flow.runtime.run import Run
from durable_flow.testing._effects import Effects
from durable_flow.testing._interceptor import EffectsInterceptor, in_root_branch
from durable_flow.testing._one_pass import intercepted_pass
from durable_flow.testing._order_records import next_order_key
from durable_flow.testing._passes import ALIVE, Completed, Sleeping, Waiting
from durable_flow.testing._unused import UnusedAnswers
from durable_flow.testing._variations import Outage

type Body[T] = Callable[[Run[MemoryEffect]], Awaitable[T]]

_LONG = timedelta(days=365)
_IDLE_PASSES = 100
_VARIED_PASSES = 100
_UNDO_ATTEMPTS = 20
CANCEL_REASON = "to see whether it cleans up"


class Stuck(AssertionError):
    """The workflow waits for something that nobody answers."""


class Messages:
    """An answer for a receive: the values that arrive in the inbox, in order.

    Attributes:
        values: Those values.
    """

    def __init__(self, *values: object) -> None:
        self.values = values

    def __repr__(self) -> str:
        return f"Messages({', '.join(map(repr, self.values))})"


@dataclass(frozen=True, slots=True)
class Raised:
    """The workflow function has raised. Two are equal if their errors' type and text are."""

    error: BaseException

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Raised) and str(self) == str(other)

    def __hash__(self) -> int:
        return hash(str(self))

    def __str__(self) -> str:
        return f"{type(self.error).__name__}({self.error})"


type Ending[T] = Completed[T] | Raised


def answers_with_values(
    answers: Mapping[str, object], records: Mapping[str, object]
) -> dict[str, object]:
    """Returns the answers but for messages, and for a `None` that stands for a timeout."""
    return {
        key: value
        for key, value in answers.items()
        if not isinstance(value, Messages) and not _is_timeout(key, value, records)
    }


def _is_timeout(key: str, value: object, records: Mapping[str, object]) -> bool:
    """Returns whether an answer is what a `result_of` returns at its timeout."""
    awaited = awaited_by(records, key)
    return value is None and awaited is not None and awaited.until is not None


def _is_end(key: str, records: Mapping[str, object]) -> bool:
    """Returns whether a recorded call waits for the end of another workflow."""
    return CHILD + key in records or awaited_by(records, key) is not None


def answer_for(key: str, value: object, records: Mapping[str, object]) -> tuple[str, object]:
    """Returns the record that answers a call: for another workflow it says how that one ended."""
    if awaited_by(records, key) is not None and isinstance(value, Finished):
        return key, end_record(cast("Finished[object]", value))
    if (child_end := child_end_key(records, key)) is None:
        return key, end_record(value) if isinstance(value, Failed) else value
    ended = value if isinstance(value, Failed) else Finished(value)
    return child_end, child_end_record(ended)


class Driver[T]:
    """Runs one workflow pass by pass, and answers its waits from `answers`.

    Attributes:
        delivered: The keys whose messages were sent, each with the record count at that time.
        together: Record counts at which no crash can come, because the next record was written at
            the same time.
        expected: The keys whose messages were sent in the run without a crash. Those are delivered
            first, so that every run finds the same ones.
        is_late: Whether the next deadline passes before each answer comes.
        delayed: The keys for which that has happened, each with the record count at that time.
        is_varied: Whether this is a path for which `answers` was not made, so it may get stuck.
        cancels_before_retry: Whether to cancel after the pass in which a step raises `Outage`.
        pass_ends: The record count after each pass.
        order_to_give: The order records to store before each of the next passes.
        unused: Is notified of all waits and, with `is_first`, of those that get no answer.
    """

    def __init__(
        self,
        durable: MemoryDurable,
        clock: ManualClock,
        workflow: str,
        body: Body[T],
        answers: Mapping[str, object],
        effects: Effects,
        warnings: set[str],
    ) -> None:
        self.durable, self.clock, self.workflow = durable, clock, workflow
        body = as_first_version(body)
        self._body, self._answers, self._effects = in_root_branch(body), dict(answers), effects
        self._interceptor = EffectsInterceptor(effects, warnings)
        self.delivered: dict[str, int] = {}
        self.expected: frozenset[str] = frozenset()
        self.together: set[int] = set()
        self.is_late = self.is_varied = self.cancels_before_retry = False
        self.delayed: dict[str, int] = {}
        self.met_deadline = False  # whether an answer came while a deadline was pending
        self.pass_ends: list[int] = []
        self.order_to_give: list[list[object]] = []
        self.unused = UnusedAnswers(workflow, ())
        self.is_first = False
        self._has_sent = False  # whether an answer was sent during the latest pass

    def __repr__(self) -> str:
        return f"<Driver of {self.workflow!r}, {self.records} records>"

    @property
    def records(self) -> int:
        """How many records there are."""
        return len(self.durable.memory.see(self.workflow).ledger.records)

    async def cancel(self) -> None:
        """Cancels the workflow, and advances the clock until a running pass notices that."""
        await self.durable.checkpointer.supply(self.workflow, CANCEL, CANCEL_REASON)
        self.clock.advance(ALIVE / 10)

    async def send_now(self, key: str, called: Mapping[str, object]) -> bool:
        """Sends an answer once, during a pass. Returns `False` if it cannot be sent now.

        `called` are the records of a whole run, which say what kind of call the key belongs to.
        """
        checkpointer = self.durable.checkpointer
        records = await checkpointer.load(self.workflow)
        value = self._answers[key]
        if isinstance(value, Messages):
            if key in self.delivered:
                return False
            for message in value.values:
                await checkpointer.append(self.workflow, message)
            self.unused.note_use([key])  # any read of the inbox finds these messages
        elif _is_end(key, records):
            await checkpointer.supply(self.workflow, *answer_for(key, value, records))
        elif _is_end(key, called) or isinstance(value, Finished | Failed):
            return False  # the workflow has not yet made the call that this answer ends
        else:
            await signal(self.durable, self.workflow, key, value)
        del self._answers[key]
        self.together.update(range(len(records) + 1, self.records))
        self._has_sent = True
        self._interceptor.poll()
        return True

    async def _cancel_before_retry(self) -> bool:
        """Cancels the workflow once, after a step has raised `Outage`. Returns whether it did."""
        if not self.cancels_before_retry or Outage not in self._effects.raised:
            return False
        self.cancels_before_retry = False
        await self.durable.checkpointer.supply(self.workflow, CANCEL, CANCEL_REASON)
        return True

    def retry_outages(self) -> None:
        """Retries the workflow, as a worker would, after a pass in which a step met an `Outage`."""
        self._interceptor.act_as_worker(self._will_retry)

    def _will_retry(self, error: BaseException) -> bool:
        is_final = isinstance(error, (*SAME_EVERY_PASS, Cancelled))
        return Outage in self._effects.raised and not is_final

    async def run(self) -> Ending[T]:
        """Returns how the workflow ends.

        Raises: `AssertionError` when it waits for something that nobody answers.
        """
        idle, before = 0, -1
        passes = 0
        while idle < _IDLE_PASSES:
            if self.is_varied and (passes := passes + 1) > _VARIED_PASSES:
                raise AssertionError(f"the workflow has not ended after {_VARIED_PASSES} passes")
            idle = idle + 1 if self.records == before else 0
            before = self.records
            self._has_sent = False
            await self._give_order()
            self._effects.begin_pass()
            try:
                outcome = await intercepted_pass(
                    self.durable,
                    self.workflow,
                    self._body,
                    self._interceptor,
                    budget=_LONG,
                    # This also limits how long the pass waits for a branch that is blocked outside
                    # the run's calls.
                    alive=ALIVE,
                )
            except (Exception, Cancelled) as error:
                if self._will_retry(error):
                    await self._cancel_before_retry()
                    continue
                return Raised(error)
            finally:
                self.pass_ends.append(self.records)
            if isinstance(outcome, Completed):
                return outcome
            if self._has_sent or await self._cancel_before_retry():
                continue
            if not await self._answer(outcome):
                waits = ", ".join(map(repr, (*outcome.waiting, *outcome.listening)))
                stuck = Stuck(f"the workflow waits for {waits}, and `answers` has nothing there")
                if self.is_varied:
                    return Raised(stuck)
                raise stuck
        raise AssertionError(f"the workflow made {idle} passes without recording anything")

    async def _give_order(self) -> None:
        checkpointer = self.durable.checkpointer
        for record in self.order_to_give.pop(0) if self.order_to_give else ():
            key = next_order_key(await checkpointer.load(self.workflow))
            await checkpointer.supply(self.workflow, key, record)

    async def _answer(self, outcome: Sleeping | Waiting) -> bool:
        """Answers all that can be answered; if that is nothing, lets the time pass.

        Returns whether it could do either.
        """
        before = self.records
        records = await self.durable.checkpointer.load(self.workflow)
        self._refuse_endless_undo(records)
        self._pass_on_answers(outcome.waiting, records)
        waits = (*outcome.waiting, *outcome.listening)
        self.unused.note_use(waits)
        asked = [key for key in waits if key in self._answers]
        if (
            self.is_late
            and isinstance(outcome, Sleeping)
            and (not_delayed := set(asked) - self.delayed.keys())
        ):
            self.delayed |= dict.fromkeys(sorted(not_delayed), before)
        else:
            values = answers_with_values(self._answers, records)
            for key in (*outcome.waiting, *self.delayed):
                if key in values:
                    await self.durable.checkpointer.supply(
                        self.workflow, *answer_for(key, values[key], records)
                    )
            await self._deliver(outcome.listening)
        if self.records > before:
            self.together.update(range(before + 1, self.records))
            self.met_deadline |= isinstance(outcome, Sleeping)
        elif isinstance(outcome, Sleeping):
            if self.is_first and (unanswered := [key for key in waits if key not in asked]):
                self.unused.note_timeout(unanswered)
            self.clock.advance(max(outcome.due - self.clock.now(), timedelta.resolution))
        return self.records > before or isinstance(outcome, Sleeping)

    def _refuse_endless_undo(self, records: Mapping[str, object]) -> None:
        """Fails the whole test if a saga's undo keeps failing: it would be retried forever."""
        if FIRST_DECISION not in records:
            return
        for step in self._effects.asked:
            call = Reader(records).call(step)
            last = call.last_attempt if step.startswith(UNDO) and not call.has_result else None
            if last is not None and last.number >= _UNDO_ATTEMPTS:
                raise DurableError(
                    f"{step!r} of workflow {self.workflow!r} has failed {last.number} times: "
                    f"{last.kind}: {last.message}. An undo runs until it succeeds, so it must do "
                    "nothing if there is nothing to undo"
                )

    def _pass_on_answers(self, waiting: tuple[str, ...], records: Mapping[str, object]) -> None:
        """Gives a later wait the answer that no earlier wait under its key has got."""
        for name in waiting:
            key = signal_of(name)
            if name in self._answers or key not in self._answers:
                continue
            value = self._answers[key]
            got = (Recorded(records[one], False) for one in ended_waits(records, key))
            if not any(first_by_value(self.durable, value, one).first for one in got):
                self._answers[name] = value
                # The answer is late already, so do not delay it again.
                self.delayed.setdefault(name, self.records)

    async def _deliver(self, listening: tuple[str, ...]) -> None:
        due = {
            key: one
            for key in listening
            if isinstance(one := self._answers.get(key), Messages) and key not in self.delivered
        }
        for key in (due.keys() & self.expected) or due.keys():
            for value in due[key].values:
                await self.durable.checkpointer.append(self.workflow, value)
            self.delivered[key] = self.records
