"""Says which histories this engine can read: its own, and plain ones of the engine before it."""

from collections.abc import Mapping

from durable_core import keys
from durable_core._kernel.errors import NotBuilt
from durable_core.errors import NotParsed
from durable_core.history._engine_events import ENGINE
from durable_core.history._engine_mark import engine_of_mark
from durable_core.history._retries import read_attempt, read_caught
from durable_core.history._revivals import HAS_WAITED

_OF_EARLIER_ENGINE = (
    keys.FORMAT,
    keys.REVIVABLE,
    keys.BACKGROUND,
    keys.SKIPPED,
    keys.TOLD,
    HAS_WAITED,
)


def refusal_of(records: Mapping[str, object]) -> NotBuilt | None:
    """Returns why a history has to stay untouched, if it has.

    This engine marks a history only if it could read all that came before.
    """
    engine = engine_of_mark(records)
    if engine is not None:
        return None if engine == ENGINE else NotBuilt(f"the histories of engine {engine}")
    for key in records:
        if key.startswith(_OF_EARLIER_ENGINE) or _has_earlier_meaning(records, key):
            return NotBuilt(f"a history of an earlier release with the record {key!r}")
    return None


def _has_earlier_meaning(records: Mapping[str, object], key: str) -> bool:
    """The earlier engine has recorded an order, and kept more than attempts under `again:`."""
    try:
        if key.startswith(keys.ORDER):
            return records[key] != {"order": []}
        if key.startswith(keys.AGAIN):
            return read_attempt(records[key]) is None or read_caught(records[key]) is not None
        return key == keys.CANCELLED and records[key] is not None
    except NotParsed:  # of the codec, which the call that reads it reports
        return False
