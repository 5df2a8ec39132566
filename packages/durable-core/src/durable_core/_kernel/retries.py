"""Rule 6, for the first pass of a workflow after its failure: whether that pass is a retry.

A `revive`, a `cancel` and the crash of the failing worker all lead to such a pass. Only `revive`
leaves a request, and not even that if it comes by SQL or by the store's own method.
"""

from durable_core import keys
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.journal import Journal, Trace
from durable_core.errors import NotParsed
from durable_core.history._engine_events import Void, key_of
from durable_core.history._lost_attempts import counted_steps
from durable_core.history._retry_requests import FORCED, calls_to_retry
from durable_core.history._revivals import REVIVED


async def apply_retry(journal: Journal, writer: Writer, *, is_redelivered: bool) -> bool:
    """Withdraws what a failed workflow has left to a retry. Returns whether one is refused."""
    if journal.stop is None:
        return False
    position, stop = journal.stop
    later = [one for one in journal.traces if one.position > position and _decodes(journal, one)]
    await writer.learn_writers(later)
    if not all(journal.is_supplied(trace.record) for trace in later):  # it has gone on since
        return False
    calls = calls_to_retry(journal.records, stop)
    requests = [key for key, at in journal.positions.items() if at > position]
    is_requested = any(key.startswith(REVIVED) for key in requests)
    if not is_requested and (is_redelivered or not _is_retry_by_itself(journal, position, calls)):
        return False
    if stop.refusal and not (stop.calls and any(key.startswith(FORCED) for key in requests)):
        return True
    await writer.add(Void(calls))
    await writer.flush()
    return False


def _decodes(journal: Journal, trace: Trace) -> bool:
    """A record of another codec is supplied, and the store's `history` would fail for it."""
    try:
        journal.records.get(trace.record)
    except NotParsed:
        return False
    return True


def _is_retry_by_itself(journal: Journal, stopped_at: int, calls: tuple[str, ...]) -> bool:
    """Returns whether a pass is a retry, although nobody has left a request.

        except Cancelled:
            await run.step("refund", refund)  # fails, and a second `cancel` retries it

    But `cancel` must not repeat a step with `count_lost`, which any child may have too.
    """
    records = journal.records
    if keys.CANCEL not in journal.positions:
        return True
    counted = counted_steps(records)
    is_counted = any(key in counted or keys.CHILD + key in records for key in map(key_of, calls))
    return journal.positions[keys.CANCEL] < stopped_at and not is_counted
