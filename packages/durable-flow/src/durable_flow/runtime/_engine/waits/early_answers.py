"""Handles the answers and signals that came before the workflow asked.

[RUN-EARLY] An early answer given by `arrive` belongs to the current iteration: if `Again` discards
    the answer unread, the worker warns. When the workflow reads an answer stored before the records
    of earlier calls, a worker records the keys of those records under `life:asked:`.
"""

from collections.abc import Collection, Iterable
from itertools import count

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.engines.failures import log
from durable_core.engines.records import ended_waits, first_readable
from durable_core.engines.stores import thresholds
from durable_core.parsing import Parser
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._operations.waiters import signals_to_keep
from durable_flow.runtime.history._calls import cancel_marks
from durable_flow.runtime.history._context import context_to_keep
from durable_flow.runtime.history._forks import copied_from_pass
from durable_flow.runtime.history._records import FOR_ENGINE, NEXT_CONTEXT
from durable_flow.runtime.history.signals import (
    Signal,
    _untaken_signals,  # pyright: ignore[reportPrivateUsage]
    carrier,
    holds_signals,
    signals_at,
    signals_in,
    unread_signals,
)


class EarlyAnswers:
    """Tracks the answers that the workflow has read, delivers signals, and keeps them for `Again`.

    Clauses: [RUN-SIGNAL]
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        # for each wait's key: whether its answer was stored when the workflow asked
        self.asked: dict[str, bool] = {}
        self._has_positions = True  # whether `record_positions` has seen all early answers
        self.read: set[str] = set()  # the keys of the answers that the workflow has received
        self._lines: dict[str, str] = {}  # the source line of each wait, by its name

    def add_question(self, key: str) -> None:
        """Adds a wait for an answer, and remembers whether the answer is already there."""
        if type(key) is str:  # a key of another type is refused later
            self.asked[key] = key in self._records
            self._has_positions = self._has_positions and not self.asked[key]

    def mark_answered(self, key: str) -> None:
        """Marks a wait whose answer came while the workflow waited. [RUN-CACHE]"""
        if key in self.asked:
            self.asked[key] = True

    def mark_read(self, key: str, line: str) -> None:
        """Notes that the workflow has received an answer, at the wait in source line `line`."""
        self.read.add(key)
        self._lines[key] = line

    def mark_unread(self, names: Collection[str]) -> None:
        """Counts answers as unread again, because the workflow never looked at their tasks."""
        self.read.difference_update(names)

    def signal_for(self, key: str, returns: Parser[object]) -> Signal | None:
        """Returns the oldest signal that a wait can read. Raises: `NotParsed`."""
        signals = self._records.signals.for_wait(self._records, key)
        return first_readable(self._records.workflow, key, returns, signals)

    def is_mistyped(self, key: str, returns: Parser[object]) -> bool:
        """Returns whether a wait's signal has the wrong type, so that `signal_for` raises."""
        try:
            self.signal_for(key, returns)
        except Exception:
            return True
        return False

    def skip_signals(self, seen: str | None, *, until: Collection[Signal] = ()) -> str | None:
        """Moves `seen` past the signals that directly follow it, up to the first in `until`."""
        if seen is None or not self._records.has_signals:
            return seen
        stops = {signal.entry for signal in until}
        next_message = self._records.entries(seen)[:1]
        for entry in sorted([*self._entries_after(seen), *next_message]):
            if entry in stops or not holds_signals(self._records, entry):
                break
            seen = entry
        return seen

    def _entries_after(self, seen: str) -> list[str]:
        """Returns the later entries of the inbox: all that hold signals, and some messages."""
        searched = self._records.without_backlog()
        return sorted(key for key in searched if key.startswith(keys.INBOX) and key > seen)

    async def carry_over(
        self, seen: str | None, *, used: Collection[Signal] = (), added: Collection[Signal] = ()
    ) -> str | None:
        """Makes the coming restart keep exactly the unread signals.

            amount = await run.awaiting("paid", int)  # was sent 10, and then 20
            return Again(total + amount)

        The next iteration has to get 20, and not 10 again. Test: `test_each_id_answers_one_life`.

        The `used` signals are dropped, and the `added`, which are for the engine, are kept. Returns
        the entry up to which the restart removes the inbox.
        """
        records = self._records
        origins = {signal.origin for signal in used}
        gap = 1
        while records.has_signals or added:
            for_engine = signals_to_keep(records, self._records.workflow, records.claim.now())
            for_engine += self._undelivered_marks()
            for_engine += context_to_keep(records, records.signals.of(NEXT_CONTEXT))
            for_workflow = unread_signals(records, self.read)
            unread = [signal for signal in for_workflow if signal.origin not in origins]
            unread += added
            unread += (signal for signal in for_engine if signal.origin not in origins)
            removed = self.skip_signals(seen or "", until=unread) or ""
            remaining = self._entries_after(removed)
            staying = {
                signal.origin for entry in remaining for signal in signals_at(records, entry)
            }
            kept = [signal for signal in unread if signal.origin not in staying]
            unwanted = staying - {signal.origin for signal in unread}
            spent = [signal for signal in signals_in(records) if signal.origin in unwanted]
            if not kept and not spent:
                return removed
            # Write with `record`, not as an append to the inbox, so that a stale worker is fenced.
            last_entry = max((removed, records.last_entry, *remaining))
            next_entry = keys.inbox_key(keys.inbox_number(last_entry) + gap)
            with thresholds.copying():
                recorded = await records.record(next_entry, carrier(kept, spent, records.life))
            if recorded.first:
                return removed
            await records.refresh()  # a new message has taken that key, so try a later one
            gap *= 4  # skip further ahead, or a steady sender could take every key first
        return seen

    def _undelivered_marks(self) -> list[Signal]:
        """Returns the signals that mark cancellations which the workflow has yet to receive."""
        marks = cancel_marks(self._records)
        if not marks or keys.CANCELLED not in self._records:
            return marks
        later = self._records.after(keys.CANCELLED)
        return [mark for mark in marks if mark.entry in later]

    async def record_positions(self, calls: Iterable[str], *, has_failed: bool) -> None:
        """For each answer stored early, records which later records belong before its wait.

            await run.step("charge", charge)
            await run.awaiting("approved", bool)  # was answered before the step ran

        A fork before the wait has to copy the step, which is stored behind the answer. [RUN-EARLY]
        Test: `test_only_an_early_answer_costs_a_record`.

        `calls` are the names of the workflow's calls, in order. An answer that a failed pass could
        not read always gets the record, so that a fork can tell that a worker has looked.
        """
        if self._has_positions and not has_failed:
            return
        await self._record_positions(calls, has_failed=has_failed)
        self._has_positions = True

    async def _record_positions(self, calls: Iterable[str], *, has_failed: bool) -> None:
        records = self._records
        answers = {
            key
            for key, was_there in self.asked.items()
            if was_there and keys.ASKED + key not in records
        }
        if not answers:
            return
        # This pass does not know the store position of an answer that arrived while it ran. Assume
        # that it comes before all that the pass wrote.
        newer = sorted(records.newer, key=lambda key: key not in answers)
        ordered = [*records.loaded, *newer]
        first_answer = next(filter(answers.__contains__, ordered))
        del ordered[: ordered.index(first_answer)]  # only the records after the first answer matter
        ranks = dict(zip(calls, count()))
        for name, child in records.children().items():
            if name in ranks:
                ranks[f"{keys.ENDED}{child}"] = ranks[name]
        later: dict[str, int] = {}
        lowest = len(ranks)
        for key in reversed(ordered):
            rank = ranks.get(key, -1)
            if rank < 0:
                rank = ranks.get(keys.call_of(key), len(ranks))
            elif key in answers:
                is_unread_at_failure = has_failed and key not in self.read
                if lowest < rank or is_unread_at_failure:
                    preceding = [other for other in reversed(later) if later[other] < rank]
                    await records.record(keys.ASKED + key, preceding)
            later[key] = rank
            lowest = min(lowest, rank)

    async def discarded(self, calls: Iterable[str]) -> list[str]:
        """Returns the keys of the answers that the workflow has not read.

            return Again(state)  # "paid" is answered, but only the next iteration asks for it

        The restart removes that answer, so the log has to name the answer. Unlike the result of a
        step, an answer has no fencing token, which tells the two apart.
        Test: `test_again_says_which_answer_it_discards`.
        """
        records = self._records
        used = {
            keys.INPUT,
            *self.read,
            *copied_from_pass(records),
            *(name for name in calls if name not in self.asked),
        }
        searched = records.without_backlog()
        names = [key for key in searched if key not in used and not keys.is_reserved(key)]
        if not names:
            return []
        history = await records.claim.insist(
            None, lambda: records.checkpointer.history(self._records.workflow)
        )
        return [name for name in names if name in history and history[name].token is None]

    def log_late_signals(self) -> None:
        """Logs the signals that `Again` is about to discard, unless they repeat an answer.

            if not await run.awaiting("approved", bool, timeout=DAY, default=False):
                await run.step("remind", remind)  # the approval comes meanwhile
                return Again(None)

        Keeping the signal would be wrong for a monthly payment, which is the same program.
        Test: `test_again_warns_of_the_late_signal_that_it_discards`. [RUN-SIGNAL-LATE]
        """
        records = self._records
        if not records.has_signals:
            return
        lost: dict[str, str] = {}  # for each signal's key: the source line of its last wait
        for signal in _untaken_signals(records, self.read)[1]:
            waits = ended_waits(self.read, signal.key)
            if waits and not any(is_same_value(signal.value, records[name]) for name in waits):
                lost[signal.key] = self._lines[waits[-1]]
        for key, line in lost.items():
            log.warning(
                "%s: Again discards the signal %r, which came too late for the wait in %s. To keep "
                "such a signal, send it with once=, or wait for it again before Again",
                self._records.workflow,
                key,
                line,
            )

    def report_unasked_signal(self) -> None:
        """Reports the oldest signal, unless the workflow has asked for one in this pass."""
        records = self._records
        sent = (one.key for one in records.signals.by_origin.values() if one.key not in FOR_ENGINE)
        if records.hooks.on_unasked_signal and not self.asked and (key := next(sent, None)):
            records.hooks.on_unasked_signal(records.workflow, key)

    def log_unread_signals(self) -> None:
        """Logs the signals that a workflow which has ended never asked for."""
        if self._records.has_signals and (unread := unread_signals(self._records, self.read)):
            names = ", ".join(sorted({repr(signal.key) for signal in unread}))
            log.warning("%s: ended, and never read the signal %s", self._records.workflow, names)


def log_discarded(workflow: str, answers: list[str]) -> None:
    """Logs the answers that a restart has removed unread. [RUN-EARLY]"""
    if answers:
        message = (
            "%s: Again discarded the unread answer %s. To keep an answer for a later iteration, "
            "send it with signal()"
        )
        log.warning(message, workflow, ", ".join(map(repr, answers)))
