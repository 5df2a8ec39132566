"""Restarts a workflow that would end without reading a message that has `start=`.

[RUN-SEND-UNREAD] Instead of ending, the workflow begins again with the unread message's input and
    all unread messages, as after `Again`. There are two exceptions, which are logged: a
    cancellation discards the earlier messages, and a run that reads no message uses up the message
    for which the run was started.
[RUN-SEND-CANCEL] Each `cancel` covers all earlier messages and no later message, also if an earlier
    `cancel` is not handled yet, or the workflow is just beginning again.
[RUN-SEND-LATE] A deadline covers neither a message with `start=` that the store has stamped at or
    after it, nor what follows that message, however late a worker notices. The run for such a
    message has no deadline. A `cancel` after the message covers it. A signal after the message
    is no repeat of a signal or an answer from before the message.
[RUN-SEND-AFRESH] The run after a cancelled run gets neither that run's deadline nor a signal from
    before the `cancel`, and the worker logs each dropped signal. A signal after the `cancel` stays,
    and without `once` is never a repeat of a dropped signal. After the new run's message, such a
    signal is no repeat of an answer from before the `cancel` either.
[RUN-SEND-OPTIONS] A run that begins for an unread message gets the tags and the priority that the
    message has named. It has the message's delay, which counts from the message, and never that of
    the last run. If the message names a delay or another queue, the run does not get the last run's
    deadline, which could pass before it begins.

Reason for RUN-SEND-LATE: If a worker had been on time, the message would have replaced the end of
the run, also a result that the run returns after catching `Cancelled`.
"""

from datetime import datetime, timedelta
from functools import partial
from itertools import takewhile
from typing import cast

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Durable, NamedQueue, Prioritizer, Tags, Value, offers
from durable_core.engines.failures import log
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.waits.early_answers import EarlyAnswers
from durable_flow.runtime.history._calls import (
    cancel_marks,
    entries_since_cancel,
    last_cancelled,
    start_of,
)
from durable_flow.runtime.history._context import (
    Overrides,
    context_at,
    is_deadline_lifted,
    next_context,
)
from durable_flow.runtime.history._deadlines import first_late_call, is_cancelled_only_by_deadline
from durable_flow.runtime.history._named_options import end_of_delay, options_at
from durable_flow.runtime.history._records import FOR_ENGINE, NEXT_CONTEXT
from durable_flow.runtime.history.messages import NO_START
from durable_flow.runtime.history.signals import Signal, signals_in, unread_signals
from durable_flow.runtime.history.starts import start_note
from durable_flow.runtime.hooks.note import Notes


class NextRun(Value):
    """The run that an unread message with `start=` begins when the current run ends.

    Attributes:
        input: The next run's input.
        after: The key of the last message that the next run does not get.
        call: The key of the message that starts the next run.
        first_late: The key of the first message with `start=` after the deadline, if any.
    """

    input: object
    after: str
    call: str
    first_late: str | None


def may_run_again(records: Records) -> bool:
    """Returns whether the workflow gets messages with `start=`, as far as the records show."""
    if start_note(records).by_message:
        return True
    return any(start_of(records, entry) is not NO_START for entry in records.entries(None))


async def restore_cancellation(records: Records) -> None:
    """Applies a `cancel` to this run if it arrived while the previous run was ending.

    Clauses: [RUN-SEND-CANCEL]
    """
    if records.has_signals and keys.CANCEL not in records and (marks := cancel_marks(records)):
        await records.note(keys.CANCEL, marks[0].value)


async def next_run(records: Notes, seen: str | None) -> NextRun | None:
    """Returns the run that an unread message with `start=` begins, if there is one."""
    first_late = await _first_late_call(records)
    after = max(seen or "", _last_covered(records, first_late))
    for entry in records.entries(after):
        start = start_of(records, entry)
        if start is NO_START:
            continue
        if after or entry == first_late or not await _was_started_for(records, entry, start):
            return NextRun(start, after, entry, first_late)
        after = entry
    return None


async def _first_late_call(records: Notes) -> str | None:
    """Returns the first message with `start=` from after the deadline. [RUN-SEND-LATE]"""
    if start_note(records).deadline is None:
        return None
    read = partial(records.checkpointer.history, records.workflow)
    return first_late_call(records, await records.claim.insist(None, read))


def _last_covered(records: Notes, first_late: str | None) -> str:
    """Returns the key of the last message that a cancellation discards, or ""."""
    covered = last_cancelled(records) or ""
    if first_late is None or not is_cancelled_only_by_deadline(records):
        return covered
    earlier = (entry for entry in records.entries(None) if entry < first_late)
    return min(covered, max(earlier, default=""))


async def carry_over_to(
    following: NextRun, records: Records, active: WorkerPass | None, store: Durable
) -> str | None:
    """Gives the next run the unread signals, and the context and delay of the run's message.

    `active` is `None` if the workflow function did not run. Returns the `after` of the restart.
    """
    is_cancelled = last_cancelled(records) is not None
    dropped = _drop_covered_signals(records, following.first_late) if is_cancelled else []
    used = [*cancel_marks(records), *dropped]
    context = context_at(records, following.call)
    added: list[Signal] = []
    earlier = records.signals.of(NEXT_CONTEXT) if records.has_signals else []
    has_deadline = start_note(records).deadline is not None
    is_late = following.first_late is not None and following.call >= following.first_late
    begins = await _beginning_of(following, records)
    other_queue = _other_queue_of(following, records, store)
    is_held_back = other_queue is not None or "delay" in options_at(records, following.call)
    is_afresh = is_cancelled or is_late or is_held_back
    lifts = has_deadline and (is_afresh or is_deadline_lifted(records, earlier))
    if lifts or begins or other_queue or earlier or not is_same_value(context, records.context):
        used += earlier
        overrides = Overrides(lifts, begins, other_queue)
        token = records.claim.holder.token
        added.append(next_context(context, following.call, records.life, overrides, token))
    await end_cancellation(records)
    if active is not None:
        return await active.carry_over(following.after, used=used, added=added)
    if not added and not dropped:
        return following.after
    return await EarlyAnswers(records).carry_over(following.after, used=used, added=added)


async def _beginning_of(following: NextRun, records: Records) -> datetime | None:
    """Returns when the next run's delay ends, or `None` if no delay was ever given."""
    named = options_at(records, following.call)
    note = start_note(records)
    if "delay" not in named and not note.delay and note.begins is None:
        return None
    read = partial(records.checkpointer.history, records.workflow)
    written = (await records.claim.insist(None, read)).get(following.call)
    # the message is missing if the workflow was just deleted
    return None if written is None else end_of_delay(named, written.at)


def _other_queue_of(following: NextRun, records: Records, store: Durable) -> str | None:
    """Returns the queue that the next run's message has named, unless the workflow is there."""
    named = options_at(records, following.call).get("queue")
    if named is None or not offers(store.scheduler, NamedQueue) or named == store.scheduler.queue:
        return None
    return str(named)


def _drop_covered_signals(records: Records, first_late: str | None) -> list[Signal]:
    """Returns the workflow's signals from before the last `cancel`, and logs the unread ones."""
    later = entries_since_cancel(records)
    if first_late is not None and is_cancelled_only_by_deadline(records):
        later.update(key for key in records if key.startswith(keys.INBOX) and key > first_late)
    for signal in unread_signals(records, read=set(records)):
        if signal.origin not in later:
            log.warning(
                "%s: the signal %r came before the cancellation, and is dropped: send it again if "
                "it is meant for the next run",
                records.workflow,
                signal.key,
            )
    covered = (signal for signal in signals_in(records) if signal.origin not in later)
    return [signal for signal in covered if signal.key not in FOR_ENGINE]


async def apply_options(following: NextRun, records: Records, store: Durable) -> None:
    """Gives the next run the tags and the priority of its message. [RUN-SEND-OPTIONS]"""
    named = options_at(records, following.call)
    workflow, claim = records.workflow, records.claim
    if offers(store, Tags) and (tags := named.get("tags")) is not None:
        old = await claim.insist(None, partial(store.tags_of, workflow))
        # `with_options` stores the tags as a dict of strings
        changes = {**dict.fromkeys(old), **cast("dict[str, str]", tags)}
        await claim.insist(None, partial(store.tag, claim.holder, changes))
    if offers(store, Prioritizer) and (seconds := named.get("ahead")) is not None:
        ahead = timedelta(seconds=cast("float", seconds))  # `with_options` stores a number
        await claim.insist(None, partial(store.prioritize, workflow, ahead))


async def end_cancellation(records: Notes) -> None:
    """Marks a cancellation as handled, so that the restart does not cancel the next run too."""
    if keys.CANCEL in records and keys.CANCELLED not in records:
        await records.note(keys.CANCELLED, None)


async def _was_started_for(records: Notes, entry: str, start: object) -> bool:
    """Returns whether the current run was started for this message.

    Starting another run for that message would only repeat this one.
    """
    if not is_same_value(records.get(keys.INPUT), start):
        return False
    # A message that precedes the input was carried over by the restart that began this run.
    if entry in takewhile(keys.INPUT.__ne__, records):
        return True
    if not start_note(records).by_message:
        return False
    written = (await records.checkpointer.history(records.workflow)).get(keys.INPUT)
    # A client writes the input without a fencing token, whereas a restart writes it with one.
    return written is not None and written.token is None
