"""Decides whether the signal of a saga's `finish_on` came before every cancellation and failure.

The worker and the sender both ask, and have to agree. So only the order of the stored records and
the store's timestamps count, and not when either of them checks.
"""

from collections.abc import Collection, Mapping
from datetime import datetime
from itertools import takewhile

from durable_core import keys
from durable_core.contract import Durable, Written
from durable_core.engines.records import History
from durable_core.engines.stores import load_at_least
from durable_flow.runtime._operations.cancelled_above import cancelled_above
from durable_flow.runtime.history._cancellation import BEGUN
from durable_flow.runtime.history._deadlines import current_deadline
from durable_flow.runtime.history._sagas import AWAITS, SHUT, is_shut_out, is_undone_at
from durable_flow.runtime.history.signals import _signals_for_wait  # pyright: ignore[reportPrivateUsage]


def deadline_in(written: Mapping[str, Written], records: History) -> list[datetime]:
    """Returns the deadline of a workflow, if it has one."""
    started = written.get(keys.STARTED)
    deadline = None if started is None else current_deadline(records, started.at)
    return [] if deadline is None else [deadline]


def is_in_time(
    arrivals: Collection[str], written: Mapping[str, Written], ends: Collection[datetime]
) -> bool:
    """Returns whether one of these keys precedes the request to cancel, and each of `ends`."""
    earlier = takewhile(keys.CANCEL.__ne__, written)
    moments = (written[key].at for key in earlier if key in arrivals)
    return any(all(moment < end for end in ends) for moment in moments)


async def is_deciding(store: Durable, workflow: str, wait: str) -> bool:
    """Returns whether a wait is that of a `finish_on`. It loads no results of steps."""
    return AWAITS + wait in await load_at_least(store.checkpointer, workflow, [AWAITS + wait])


async def was_shut_out(store: Durable, workflow: str, wait: str) -> bool:
    """Returns whether the stored answer to a wait came after the failure of its saga's block."""
    if SHUT + wait not in await load_at_least(store.checkpointer, workflow, [SHUT + wait]):
        return False
    return is_shut_out(await store.checkpointer.load(workflow), wait)


async def why_too_late(store: Durable, workflow: str, wait: str, *, is_sent: bool) -> str:
    """Returns why the answer to a `finish_on` does not count, or `""` if it does.

    If `is_sent` is false and no answer is stored, it judges an answer that would be stored now.
    """
    written = await store.checkpointer.history(workflow)
    records = {key: one.value for key, one in written.items()}
    if BEGUN + wait in records:
        return ""
    arrivals = {signal.entry for signal in _signals_for_wait(records, wait)}
    arrivals |= records.keys() & {wait}
    if is_sent and not arrivals:  # `Again` has replaced the history since
        return ""
    if is_undone_at(records, wait):
        return "its saga is undone"

    now = await store.scheduler.now()
    above = await cancelled_above(store.checkpointer, workflow, records, now)
    ends = [*deadline_in(written, records), *above.values()]
    if arrivals:
        counts = is_in_time(arrivals, written, ends)
    else:
        counts = keys.CANCEL not in records and all(now < end for end in ends)
    return "" if counts else "a cancellation or a deadline has come first"
