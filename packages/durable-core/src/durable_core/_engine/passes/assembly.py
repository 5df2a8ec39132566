"""Builds the parts of one pass, each from the earlier parts."""

from durable_core._engine.added.ahead import HistoryAhead
from durable_core._engine.added.failing import AddedFailures
from durable_core._engine.added.skipping import Skipping
from durable_core._engine.cancellation import Cancellation, Cleanups
from durable_core._engine.failures import Failures, Unrecorded
from durable_core._engine.functions.interception import StepInterceptor
from durable_core._engine.order import Order, OrderLog
from durable_core._engine.records import Records
from durable_core._engine.replay import Replay
from durable_core._engine.suspension import Calls
from durable_core.contract import Durable, E


def assemble_replay(
    calls: Calls,
    records: Records[E],
    durable: Durable[E] | None,
    interceptor: StepInterceptor[E] | None,
) -> Replay[E]:
    """Returns the `Replay` of a pass. The interceptor of a tool may switch some rules off."""
    ends_sleeps = interceptor is None or not interceptor.sleeps_by_clock
    is_recorded_first = interceptor is None or interceptor.records_as_worker
    records_caught = interceptor is None or interceptor.records_caught_exceptions

    order_log = OrderLog(records, ends_sleeps=ends_sleeps)
    order = Order(calls, records, order_log, is_recorded_first=is_recorded_first)

    cleanups = Cleanups(calls, records)
    order.deadlines.protected = cleanups.protected
    bar_old_workers = order_log.bar_old_workers if interceptor is None else None
    unrecorded = Unrecorded(calls, records, cleanups.protected, cleanups.admitted, bar_old_workers)
    cancellation = Cancellation(calls, records, durable, cleanups, unrecorded.record_due)
    will_retry = None if interceptor is None else interceptor.will_retry
    failures = Failures(calls, records, unrecorded, will_retry, is_enabled=records_caught)

    ahead = HistoryAhead(calls, records, order)
    return Replay(
        calls,
        records,
        interceptor,
        order=order,
        cancellation=cancellation,
        failures=failures,
        ahead=ahead,
        added_failures=AddedFailures(calls, records, failures, ahead),
        skipping=Skipping(calls, records, cancellation, order, ahead),
    )
