"""The calls without an effect: the input, the clock, signals, messages and patches."""

from datetime import datetime, timedelta
from itertools import count

from durable_core import keys
from durable_core._engine.active_pass import ActivePass
from durable_core._engine.records import Halted, Records
from durable_core._steps.storing import as_stored
from durable_core._steps.wait_checks import NAMED_TYPES, check_end, check_timeout, deadline_of
from durable_core._values.copies import copy_of
from durable_core.backend import _thresholds as thresholds
from durable_core.codec import is_same_value
from durable_core.contract import Entry, Wait
from durable_core.errors import NotParsed
from durable_core.history._later_waits import ended_waits, signal_of
from durable_core.history._signals import Signal, count_taken, first_readable
from durable_core.parsing import Parser, as_declared, check_parser, parsed


async def read_input[E, T](active: ActivePass[E], returns: Parser[T]) -> T:
    """Returns the input, once there is one."""
    returns = check_parser(returns)
    if keys.INPUT not in active.records.values:
        active.suspend(Wait("value", keys.INPUT, None))
    return active.records.read(keys.INPUT, returns)


async def decide_patch[E](active: ActivePass[E], name: str) -> bool:
    """Returns whether the workflow takes the new path: only if it has not got past this point."""
    records = active.records
    keys.check_name(name, "the name of a patch", workflow=active.workflow)
    record = keys.PATCH + name
    if record not in records.values:
        await records.record_own(record, not await active.progress.has_unreached_calls())
    return records.read(record, bool)


# Time


async def read_clock[E](active: ActivePass[E], key: str) -> datetime:
    """Returns the store's time when the workflow first got here."""
    records = active.records
    record = keys.CLOCK + key
    if record not in records.values:
        await records.record_own(record, records.claim.now().isoformat())
    return records.read(record, datetime)


async def sleep[E](active: ActivePass[E], key: str, duration: timedelta | datetime) -> None:
    """Suspends the workflow until its recorded deadline."""
    end = check_end(active.workflow, key, duration)
    due = await _fix_deadline(active, keys.SLEEP, key, end)
    if due > active.records.claim.now():
        active.suspend(Wait("time", key, due))


async def _fix_deadline[E](
    active: ActivePass[E], prefix: str, key: str, end: timedelta | datetime
) -> datetime:
    """Returns the recorded deadline of a call. The first time, it records `end`."""
    records = active.records
    if prefix + key not in records.values:
        await active.progress.admit(key)
        due = deadline_of(active.workflow, key, end, records.claim.now())
        await records.record_own(prefix + key, due.isoformat())
    return records.read(prefix + key, datetime)


# Signals


async def await_value[E, T](active: ActivePass[E], name: str, returns: Parser[T]) -> T:
    """Returns the answer of a wait without a timeout, or suspends the workflow."""
    records = active.records
    returns = check_parser(returns)
    if name not in records.values:
        await active.progress.admit_endless_wait(name)
        if not await _take_signal(records, name, returns):
            active.suspend(Wait("value", name, None, _name_type(returns)))
    elif not records.signals[signal_of(name)] and keys.ANSWERED + name not in records.values:
        active.read_answers.append(name)
    return records.read(name, returns)


async def await_value_until[E, T](
    active: ActivePass[E], name: str, returns: Parser[T], timeout: timedelta, default: object
) -> T:
    """Like `await_value`, but records the default at the deadline. The first writer wins."""
    records = active.records
    returns = check_parser(returns)
    default = as_stored(records.checkpointer, active.workflow, name, as_declared(returns, default))
    if name not in records.values:
        # Check the default's type now, and not days later when the timeout expires.
        parsed(active.workflow, name, returns, copy_of(default), True)
        due = await _fix_deadline(active, keys.UNTIL, name, timeout)
        is_over = due <= records.claim.now()
        if is_over:  # a signal that came before the default still counts
            await records.refresh()
        if not await _take_signal(records, name, returns):
            if not is_over:
                active.suspend(Wait("value", name, due, _name_type(returns)))
            await records.record_own(name, default)
    value = records.read(name, returns)
    signal = signal_of(name)
    later = active.names.name_wait(signal, skip=1)
    has_waited_again = later in records.values or keys.UNTIL + later in records.values
    # A deploy may have changed the default, so a later wait also proves that this one timed out.
    if has_waited_again or is_same_value(records.values[name], default):
        active.names.note_default(signal)
    return value


async def _take_signal[E](records: Records[E], name: str, returns: Parser[object]) -> bool:
    """Records the oldest signal that a wait can read as its answer, if there is one."""
    try:
        signal = first_readable(records.workflow, name, returns, _find_signals(records, name))
    # The workflow must not catch a signal of the wrong type: its sender got no error, and may still
    # send a correct one.
    except NotParsed as refused:
        raise Halted(refused) from None
    if signal is not None:
        # The store has already accepted the signal, so no size limit applies to its copy.
        with thresholds.copying():
            await records.record_own(name, signal.value)
    return signal is not None


def _find_signals[E](records: Records[E], name: str) -> list[Signal]:
    """Returns the signals for a wait that no earlier wait under the same key has taken."""
    key = signal_of(name)
    signals = records.signals[key]
    if name == key or not signals:
        return signals
    positions = dict(zip(records.values, count()))
    taken = count_taken(records.values, positions, signals, ended_waits(records.values, key))
    return signals[taken:]


def _name_type(returns: Parser[object]) -> str:
    return next((name for name, kind in NAMED_TYPES.items() if kind is returns), "")


# Messages


async def read_inbox[E, T](
    active: ActivePass[E],
    key: str,
    returns: Parser[T],
    *,
    after: str | None,
    limit: int | None,
    timeout: timedelta | None,
    waits: bool,
) -> tuple[Entry[T], ...]:
    """Returns the messages after `after`. It records how far it has read, and consumes nothing."""
    records = active.records
    returns = check_parser(returns)
    keys.check_after(after)
    if limit is not None:
        keys.check_limit(limit)
    if timeout is not None:
        timeout = check_timeout(timeout, f"the timeout of {key!r}")

    record = keys.READ + key
    if record not in records.values:
        is_endless = waits and timeout is None
        await (active.progress.admit_endless_wait if is_endless else active.progress.admit)(key)
        looked_at = records.claim.now()
        await records.refresh()
        if found := records.messages(after)[:limit]:
            await records.record_own(record, found[-1])
        else:
            if waits:
                await _wait_for_message(active, key, timeout, looked_at)
            # Not recorded yet: if the function returns now, a late message can still be read.
            active.empty_reads.append(record)

    last = str(records.values.get(record) or "")
    entries = records.messages(after, upto=last)
    return tuple(Entry(entry, records.read_message(entry, returns)) for entry in entries)


async def _wait_for_message[E](
    active: ActivePass[E], key: str, timeout: timedelta | None, looked_at: datetime
) -> None:
    """Suspends the workflow, unless the inbox was still empty at the deadline."""
    due = None if timeout is None else await _fix_deadline(active, keys.UNTIL, key, timeout)
    if due is None or (due > looked_at and timeout != timedelta(0)):
        active.suspend(Wait("message", key, due))
