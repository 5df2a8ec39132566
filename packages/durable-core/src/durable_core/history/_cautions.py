"""What a log line says before it offers the retry of a lost attempt."""

from collections.abc import Collection

from durable_core import keys
from durable_core.errors import NotParsed
from durable_core.history._children import child_end_key
from durable_core.history._lost_attempts import begun_key, counted_steps
from durable_core.history._records import History
from durable_core.history._retries import attempt_keys, read_failure

LOST_CAUTION = "a lost attempt may have done its work, so check its effect before a retry"
CHECK_LOST = f"{LOST_CAUTION.capitalize()}. "
SUPPLY_LOST = (
    "If it took effect, record its result with `await store.checkpointer.supply(workflow, step, "
    "result)` and then retry, so that only the rest of the cleanup runs. "
)


def is_lost_attempt(reason: str) -> bool:
    """Returns whether a stored reason names an `AttemptLost`, of the workflow or of a child."""
    return ": AttemptLost: " in reason


def fails_with_lost_attempt(records: History, reason: str, failed: Collection[str]) -> bool:
    """Returns whether a `failed` call has lost an attempt, or another was cut off beside them."""
    try:
        return is_lost_attempt(reason) or _has_lost_attempt(records, failed)
    except NotParsed:  # a caution must not keep the workflow from failing
        return False


def _has_lost_attempt(records: History, failed: Collection[str]) -> bool:
    for step in counted_steps(records):
        if step in records or keys.FAILED + step in records:
            continue
        if step not in failed and begun_key(records, step) in records:
            return True
        attempts = [records[key] for key in attempt_keys(records, step)]
        if step in failed and any(isinstance(one, dict) and "lost" in one for one in attempts):
            return True
    return any(is_lost_attempt(_reason_of_child(records, call)) for call in failed)


def _reason_of_child(records: History, call: str) -> str:
    end = child_end_key(records, call)
    failure = read_failure(records[end]) if end and end in records else None
    return failure.message if failure else ""
