"""`Waits`: sleeps, the clock, signals and messages."""

from datetime import datetime, timedelta
from functools import cached_property, partial

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Entry, Recorded, Wait
from durable_core.engines.failures import mark_step
from durable_core.engines.steps import check_end, check_timeout, check_timeout_of_wait, deadline_of
from durable_core.engines.stores import thresholds
from durable_core.engines.values import copy_of, moment
from durable_core.errors import NotParsed
from durable_core.parsing import Parser, as_declared, check_parser, optional, parsed
from durable_flow.runtime._engine.listening.listening import Listening
from durable_flow.runtime._engine.names import Route
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._engine.waits.early_answers import EarlyAnswers
from durable_flow.runtime._engine.waits.later_waits import LaterWaits
from durable_flow.runtime._engine.waits.read_answers import ReadAnswers
from durable_flow.runtime._engine.waits.requests import Refusals
from durable_flow.runtime._engine.waits.side_waits import SideWaits
from durable_flow.runtime._functions.arguments import NOTHING
from durable_flow.runtime._values.wait_types import type_stored
from durable_flow.runtime.history import _by_hand
from durable_flow.runtime.history._sagas import TIMED_OUT

_WRONG_MESSAGE = (
    "The message is kept: widen the type, and revive the workflow. To skip such messages, read "
    "with limit=1, catch NotParsed, and continue after its key"
)
_WRONG_ANSWER = (
    "An answer cannot be changed: make the workflow accept it, fork the workflow before this "
    "wait and delete the original, or cancel it. Do not fork inside a saga"
)


class Waits:
    """Implements `sleep`, `now`, `awaiting`, `input`, `receive` and `pending` for one pass."""

    def __init__(self, replay: Replay, listening: Listening) -> None:
        self._replay = replay
        self._listening = listening
        self._records = replay.records
        self._workflow = replay.workflow
        self.early: EarlyAnswers = EarlyAnswers(replay.records)
        self._refusals = Refusals(replay.records)
        self._sleep_ends: list[datetime] = []  # the deadlines of the sleeps that have returned
        self._seen: str | None = None
        # For each read of the inbox: the entry after which it began, and the last one it read.
        self._reads: dict[str, tuple[str, str]] = {}

    @cached_property
    def _later(self) -> LaterWaits:
        return LaterWaits(self._replay)

    @cached_property
    def _side(self) -> SideWaits:
        return SideWaits(self._replay)

    @cached_property
    def _read_answers(self) -> ReadAnswers:
        return ReadAnswers(self._records, self.early.asked)

    @property
    def seen(self) -> str | None:
        """The key of the last message read. A refused request counts, even if no read returned."""
        refused = self._refusals.last
        return max(self._seen or "", refused) if refused else self._seen

    def prepare_again(self, seen: str | None) -> str | None:
        """Counts signals and messages that the workflow never looked at as unread, for `Again`.

        Returns the key of the last message that counts as read.
        """
        self._side.log_unhandled()
        unseen = set(self._side.unseen())
        if not unseen and not self._side.has_news:
            return seen
        timed_out = self._later.timed_out()
        self._side.log_doubtful(timed_out)
        self.early.mark_unread(unseen - timed_out)
        if unseen.isdisjoint(self._reads):
            return seen
        ends = (after if key in unseen else last for key, (after, last) in self._reads.items())
        self._seen = max(ends)
        return self.seen

    def mark_handled(self) -> None:
        """Counts the messages of the calling task's last read as handled.

        The caller promises to handle them before its next `await`.
        """
        self._side.mark_handled()

    def leave_unread(self, key: str) -> None:
        """Counts the messages of one read as unread, unless another read has returned them."""
        after, _ = self._reads[key]
        self._reads[key] = (after, after)
        self._seen = max(last for _, last in self._reads.values())

    # Time

    async def sleep(self, key: str, duration: timedelta | datetime) -> None:
        """Implements `Run.sleep`.

        [RUN-SLEEP] The deadline is recorded, not the duration, also for a sleep of zero, which
            returns immediately. So a finished sleep stays finished, even if a later version sleeps
            longer. A deadline past the year 9999 is a `ValueError` before anything is recorded.
            A `datetime` is the deadline itself, and needs a time zone.
        """
        end = check_end(self._workflow, key, duration)
        self._records.adopt(keys.SLEEP, key)
        await self._replay.names.before_reserve(key, duration)
        route = self._replay.names.reserve(key, duration)
        await self._replay.in_order(key, self._sleep(key, route, end))

    async def _sleep(self, key: str, route: Route, end: timedelta | datetime) -> None:
        if route is Route.VIA_GATE:
            await self._replay.wait_at_gate(key)
        await self._replay.execute(key, keys.SLEEP + key, self._wait_for_deadline, end)

    async def _wait_for_deadline(self, call: Call, end: timedelta | datetime) -> None:
        """Waits for the end of a sleep, unless the order says that the sleep has ended.

            deadline = asyncio.create_task(run.sleep("deadline", HOUR))
            paid = asyncio.create_task(run.awaiting("paid", bool))
            await asyncio.wait([deadline, paid], return_when=asyncio.FIRST_COMPLETED)

        The sleep has won, and then the clock goes back. If a replay asked the clock, "paid" could
        win. Test: `test_a_timer_that_won_stays_the_winner_when_the_clock_goes_back`.
        """
        due = await self._fix_deadline(call, keys.SLEEP + call.key, end)
        if not self._replay.order.log.has_ended_sleep(call.key):  # the clock may have gone back
            is_open = due > self._records.claim.now()
            await self._listening.wait(call, Wait("time", call.key, due), hears_first=is_open)
            if is_open and self._replay.cancellation.is_noticed:
                await self._replay.cancellation.gate.hold_sleep(call, due, self._sleep_ends)
        self._sleep_ends.append(due)

    async def _fix_deadline(self, call: Call, record: str, end: timedelta | datetime) -> datetime:
        """Returns the recorded deadline. The first time, records `end`, or that long from now."""
        if record not in self._records:
            await self._replay.admission.before_write(call)
            await self._replay.required.admit(call)
            due = deadline_of(self._workflow, call.key, end, self._records.claim.now())
            await self._records.record(record, due.isoformat())
        elif self._records.events is not None:
            self._records.events.emit_replayed(record)
        return parsed(self._workflow, record, moment, self._records[record])

    async def now(self, key: str) -> datetime:
        """Implements `Run.now`.

        [RUN-CLOCK] `run.now` is the only clock in a workflow, is recorded like a step, and is never
            ahead of the store's clock.
        """
        self._records.adopt(keys.CLOCK, key)
        record = keys.CLOCK + key
        return await self._replay.call(key, record, moment, self._record_time, is_protectable=True)

    async def _record_time(self, call: Call) -> Recorded:
        dry_run = self._replay.admission.dry_run
        if dry_run is None or not await dry_run.is_amid_history():
            await self._replay.admission.before_write(call, is_protectable=True)
        now = self._records.claim.now()
        return await self._records.record(keys.CLOCK + call.key, now.isoformat())

    # Answers

    async def awaiting[T](
        self, key: str, returns: Parser[T], timeout: timedelta | None, default: object
    ) -> T:
        """Implements `Run.awaiting`.

            try:
                await run.awaiting("paid", bool)  # the signal says "yes"
            except NotParsed:
                await run.step("reject", reject)

        A corrected signal may follow, and a replay must still take this path. So the refusal is
        noted like the exception of a step.
        Test: `test_a_corrected_signal_does_not_undo_a_rejection`.

        [RUN-AWAIT-UNTIL] The deadline is recorded when the wait is first reached, and never
            changes. At the deadline the pass records the default under the awaited key: the first
            writer wins, and a late client sees `first` false. An answer recorded before the default
            counts, even after the deadline. If the deadline passes while the wait is open, the wait
            is answered then. A timeout of zero or less has expired.

        Example of RUN-AWAIT-UNTIL: after a day without an answer, the next pass records `False`,
        and the call returns that on every replay. If no worker runs for two days and `True` is sent
        on the second, the call returns `True`.

        Reason for RUN-AWAIT-UNTIL: The deadline is recorded so that a crash does not restart it.
        The default is then written like an answer, so only one of the two wins.

            approved = await run.awaiting("approved", bool, timeout=DAY, default=False)

        [RUN-AWAIT-ASKED] If steps are running during the wait, a worker soon reports the wait to
            the store, so a client can answer.

        Reason for RUN-AWAIT-ASKED: The store knows the open waits, so it can refuse a wrong answer
        and accept the right one while other branches run.

        [RUN-AWAIT-DEFAULT] The default is tried against codec and parser when the wait is first
            reached.

        Reason for RUN-AWAIT-DEFAULT: A default of the wrong type fails immediately, not after days
        of waiting.
        """
        timeout = check_timeout_of_wait(key, timeout, has_default=default is not NOTHING)
        name = self.name_for(key, returns, timeout)
        return await self.await_named(name, returns, timeout, default, read_as=returns)

    def name_for(self, key: str, returns: Parser[object], timeout: timedelta | None) -> str:
        """Returns the name of the next wait for a signal. [RUN-AWAIT-AGAIN]"""
        return self._later.name_for(key, returns, timeout)

    async def await_named[T](
        self,
        key: str,
        returns: Parser[object],
        timeout: timedelta | None,
        default: object,
        *,
        read_as: Parser[T],
    ) -> T:
        """Waits under a name from `name_for`.

        A signal has to fit `returns`, and the wait's record has to fit `read_as`.
        """
        self.early.add_question(key)
        parse = check_parser(read_as)
        given_default = default
        if timeout is not None and key not in self._records:
            # Copy the default now: a replay may defer the wait while another branch changes it.
            # [RUN-OWN-COPY]
            default = self._records.snapshot(key, as_declared(read_as, default))
        try:
            value = await self._replay.call(
                key, key, parse, self._wait_for_answer, returns, timeout, default, is_wait=True
            )
        except NotParsed as refused:
            # Without a record, the error is about the default, and needs no advice.
            refused.advice = self._advice_for(key) if key in self._records else ""
            # Track the error like a step's exception, because a corrected signal may follow.
            if not refused.fresh:
                self._replay.track_error(refused, {key: refused})
                self._replay.admission.note_misfit(refused)
            raise
        self.early.mark_read(key, self._side.line_of_wait())
        self._side.track_return(key)
        if timeout is not None:
            self._later.remember_default(key, partial(as_declared, read_as, given_default))
        self._read_answers.add(key, len(self._replay.called))
        return value

    def _advice_for(self, key: str) -> str:
        """Returns the remedy for an answer that the codec or the parser has refused."""
        try:
            self._records.get(key)
        except NotParsed:
            return "Check that this worker has the sender's codec and keys. " + _WRONG_ANSWER
        return _WRONG_ANSWER

    async def record_read_answers(self) -> None:
        """Records which answers the workflow has read, when a pass ends before the workflow.

        Not while a recorded call lies ahead, which the next replay would then take for removed.
        Test: `test_a_held_pass_that_reads_an_answer_lets_no_cancellation_skip_a_step`.
        """
        interceptor = self._replay.interceptor
        may_record = interceptor is None or interceptor.records_as_worker
        if not may_record or not self._read_answers.has_unrecorded:
            return
        if await self._replay.required.find_ahead() is None:
            await self._read_answers.record(self._replay.called)

    async def input[T](self, returns: Parser[T]) -> T:
        """Implements `Run.input`. [RUN-START]

            try:
                number = await run.input(int)  # started with "five", and then cancelled
            except Cancelled:
                await run.step("apologize", apologize)

        This workflow gets to no later call that could raise `Cancelled`, so `input` raises
        `Cancelled` in place of `NotParsed`.
        Test: `test_an_input_that_cannot_be_parsed_raises_cancelled`.
        """
        key = keys.INPUT
        self._replay.names.reserve(
            key, check_parser(returns), allow_input=True
        )  # the route is ignored: reading the input never waits for a cancellation
        try:
            stored = self._replay.look_up(key, key)
            if stored is NOTHING:
                waiting = self._replay.execute(key, key, self._wait_for_answer, returns, None, None)
                stored = (await waiting).value
            read = parsed(self._workflow, key, returns, stored)
            # Note misspelled fields in an input that a person typed. A job that parses its
            # arguments in its thread reads `None` here, and does this check there.
            if read is not None and _by_hand.is_input_to_judge(self._records):
                names = _by_hand.mistyped_names(returns, stored, read)
                await self._records.note(_by_hand.MISTYPED + key, names)
            _by_hand.refuse_noted(self._workflow, self._records, key, returns, stored, read)
            return read
        except NotParsed as refused:
            if self._replay.cancellation.is_noticed:
                self._replay.cancellation.stage.deliver_at_input(refused)
            if self._records[key] is None:
                refused.advice = (
                    "It was started without an input: delete it, then call `start(store, "
                    f"{self._workflow!r}, value)`"
                )
            raise

    async def _wait_for_answer[T](
        self, call: Call, returns: Parser[T], timeout: timedelta | None, default: object
    ) -> Recorded:
        """Waits for a value, and records the signal or the default.

        An answer that a client writes directly is a record already.
        """
        if self._replay.cancellation.is_noticed:
            self._replay.cancellation.reaction.refuse_if_swallowed(call)
        key = call.key
        due = None
        if timeout is not None:
            default = self._records.as_stored(key, default)
            if not is_same_value(default, TIMED_OUT):
                parsed(self._workflow, key, returns, copy_of(default), fresh=True)
            due = await self._fix_deadline(call, keys.UNTIL + key, timeout)
        else:
            await self._replay.required.admit_wait(call)
        signal = self.early.signal_for(key, returns)
        while signal is None:
            wait = Wait("value", key, due, type_stored(returns))
            is_mistyped = partial(self.early.is_mistyped, key, returns)
            await self._listening.wait(call, wait, key, is_mistyped=is_mistyped)
            if key in self._records:
                self.early.mark_answered(key)
                return Recorded(self._replay.look_up(key, key), False)
            # Check for a signal once more: like an answer, one that came before the default wins.
            await self._records.refresh()
            signal = self.early.signal_for(key, returns)
            if not call.is_woken_early:
                break
        if signal is not None:
            self._replay.order.rank_by_entry(key, signal.origin)
        await self._replay.admission.before_write(call)
        if signal is None:
            return await self._records.record(key, default)
        with thresholds.copying():
            return await self._records.record(key, signal.value)

    # The inbox

    async def read_inbox[T](
        self,
        key: str,
        returns: Parser[T],
        after: str | None,
        limit: int | None,
        timeout: timedelta | None,
        *,
        wait: bool,
    ) -> tuple[Entry[T], ...]:
        """Implements `Run.receive`, and without `wait` `Run.pending`.

        [RUN-RECEIVE] Reading the inbox is a step, which records the position reached. A read with a
            timeout returns empty when the recorded deadline passed first.
        [RUN-RECEIVE-NONE] An empty read is recorded before the workflow's next action in the run,
            or before the pass suspends. The read is not recorded when the workflow returns, so
            another pass reads a message that comes just then. A child, or a parent whose child is
            still open or has failed, records it just before it tells the other of its end.
        [RUN-PENDING-FRESH] The pass that first reaches `run.pending` reads the store, and not the
            records loaded when the pass began.

        Reason for RUN-PENDING-FRESH: `pending` queries the store, because the messages loaded at
        the start of the pass may be stale.
        """
        check_parser(returns)
        if after is not None:
            keys.inbox_number(after)
        if limit is not None:
            keys.check_limit(limit)
        if timeout is not None:
            timeout = check_timeout(timeout, f"the timeout of {key!r}")
        self._records.adopt(keys.READ, key)
        record = keys.READ + key
        self._replay.order.ranking.set_cursor(key, after)
        self._side.mark_handled()
        work = partial(self._wait_for_messages, returns)
        last = await self._replay.call(
            key, record, optional(str), work, after, limit, timeout, wait, is_wait=True
        )
        self._seen = max(self._seen or "", last or after or "")
        self._records.mark_read(self._seen)
        self._reads[key] = (after or "", last or after or "")
        if last is None:
            return ()
        self._side.track_messages(key, after or "", last)
        if wait:
            self._side.track_return(key)
        entries = self._refusals.without_refused(self._records.entries(after, upto=last), record)
        try:
            return tuple(
                Entry(entry, _by_hand.parse_message(self._workflow, self._records, entry, returns))
                for entry in entries
            )
        except NotParsed as refused:
            # Tag the error with this call, for the log and for the handling of a cancellation.
            mark_step(refused, key)
            refused.advice = _WRONG_MESSAGE
            self._replay.admission.note_misfit(refused)
            raise

    async def _wait_for_messages(
        self,
        returns: Parser[object],
        call: Call,
        after: str | None,
        limit: int | None,
        timeout: timedelta | None,
        wait: bool,
    ) -> Recorded:
        """Records how far the inbox is read: the last key, or later `None` if nothing is there.

            return await run.pending("more", str, after=None)  # a message comes just afterwards

        If the empty read were recorded at once, no later pass would find that message.
        Test: `test_receive_none_is_looked_at_again_when_it_was_the_last_thing`.
        """
        key = call.key
        dry_run = self._replay.admission.dry_run
        if dry_run is not None and dry_run.has_ended and not (wait and timeout is None):
            return Recorded(None, False)  # the workflow has returned before it recorded this read
        cancellation = self._replay.cancellation
        required = self._replay.required
        admit = required.admit_wait if wait and timeout is None else required.admit
        while True:
            await self._replay.admission.before_write(call)
            await admit(call)
            was_cancelled = cancellation.is_noticed
            await self._records.refresh()
            # If the refresh has found a new cancellation, act on it first. [RUN-CANCEL-LOADED]
            if keys.CANCEL in self._records and not was_cancelled:
                await self._replay.admission.before_write(call)
            # Wake the other waits with what was loaded: a signal for one of them may have come
            # first.
            self._listening.wake_with_news()
            entries = self._records.entries(after)
            may_wait = wait and timeout != timedelta(0)
            readable = entries
            if cancellation.is_noticed:
                readable = cancellation.gate.readable(call, entries, may_wait=may_wait)
            if found := await self._refusals.read(readable, returns, limit):
                typos = _by_hand.markers_for_messages(self._workflow, self._records, found, returns)
                for marker, names in typos.items():
                    await self._records.note(marker, names)
                self._replay.order.rank_by_entry(key, found[0])
                return await self._records.record(keys.READ + key, found[-1])
            if not wait:
                self._replay.admission.postpone_empty_read(keys.READ + key)
                return Recorded(None, False)
            due = None
            if timeout is not None:
                due = await self._fix_deadline(call, keys.UNTIL + key, timeout)
            last_seen = max([after or "", *entries])
            await self._listening.wait(call, Wait("message", key, due), last_seen)
            wait = call.is_woken_early
