"""Handles a workflow that is delivered again while a step of an earlier pass still runs.

Such an overrun happens after the budget or an outage, because a thread cannot be stopped.

[RUN-WORK-OVERRUN] The log warns of a step before the step's budget ends, and names `timeout=`. A
    worker does not begin a step while an earlier copy runs in the same worker, and other workers
    may still take the workflow. If no other worker has done so when the copy ends, the copy's
    result is recorded, and the workflow continues without a failed attempt. The exception is
    RUN-CROSSING-OVERRUN.
"""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from enum import Enum, auto

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Delivery, Footed, offers
from durable_core.engines.values import is_json
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.events import log

REMEDY = "give a long step timeout= (or a longer within=), or the worker a longer budget"
REMEDY_WITHOUT_STEP = "use run.sleep for a long asyncio timer, or give the worker a longer budget"

# Records that do not show that another pass has made progress: clients and children write them, or
# they do not affect a replay.
_HARMLESS = (keys.INBOX, keys.ENDED, keys.CANCEL, keys.BEGAN, keys.CHECKPOINT, keys.ENDING)


class Verdict(Enum):
    """What to do with a new turn while steps of an earlier pass of its workflow still run."""

    RUN = auto()  # the new turn would not begin any of the running steps again
    REQUEUE = auto()  # the new turn might, and the earlier pass is out of date
    # Nothing has happened since, so the earlier pass may record its results under the new turn's
    # claim.
    HAND_OVER = auto()


def judge(
    steps: Sequence[str],
    known: Records,
    earlier: Delivery,
    stored: Mapping[str, object],
    later: Delivery,
) -> Verdict:
    """Returns what to do with a later turn, while `steps` of an earlier pass still run.

    `known` are the earlier pass's records, and `stored` those that the later turn has loaded.
    """
    is_open = [step not in stored and history.failure_key(stored, step) is None for step in steps]
    if not any(is_open) or not _is_same_iteration(known, stored):
        return Verdict.RUN
    if _may_have_lost_crossing(steps, known):
        return Verdict.REQUEUE
    is_unacknowledged = later.lapses > earlier.lapses
    has_moved = any(_is_progress(key) for key in stored if key not in known)
    return Verdict.HAND_OVER if is_unacknowledged and not has_moved else Verdict.REQUEUE


def _may_have_lost_crossing(steps: Sequence[str], known: Records) -> bool:
    """Returns whether a running step wrote to another workflow, and that write may be lost.

    Only a write under the earlier claim could check that the store still has it.

    Clauses: [RUN-CROSSING-OVERRUN]
    """
    return not known.crossing_steps.isdisjoint(steps) and offers(known.checkpointer, Footed)


def _is_same_iteration(known: Records, stored: Mapping[str, object]) -> bool:
    """Returns whether the workflow was not deleted, continued as new, or set back by a failover."""
    seen = *known.loaded, *known.written, *known.refreshed
    if not all(key in stored for key in seen):
        return False
    if not all(is_same_value(known.get(key), stored.get(key)) for key in (keys.LIFE, keys.INPUT)):
        return False
    return not any(_is_replaced(known, stored, key) for key in seen)


def _is_replaced(known: Records, stored: Mapping[str, object], key: str) -> bool:
    """Returns whether the store lost a record, and has another under its key. [CKP-FOOTING]"""
    value = known[key]
    return is_json(value) and not is_same_value(value, stored[key])


def _is_progress(key: str) -> bool:
    """Returns whether only another pass can have written the record with this key.

    A key without a reserved prefix does not count, because it may be a client's answer.
    """
    return keys.is_reserved(key) and not key.startswith(_HARMLESS)


def log_ending(workflow: str, names: str, seconds: float) -> None:
    """Warns that the budget is about to end."""
    log.warning(
        "%s: its budget ends in %s, with %s in flight. Then the step counts as stuck, and may run "
        "again: %s",
        workflow,
        timedelta(seconds=max(0, round(seconds))),
        names,
        REMEDY,
    )


def log_still_running(workflow: str, names: str, *, is_budget_spent: bool) -> None:
    """Warns that a worker has got a workflow whose step is still running here."""
    if is_budget_spent:
        log.warning(
            "%s: %s has outlasted its claim and still runs here. This worker does not begin it "
            "again before it ends, but another worker may: %s",
            workflow,
            names,
            REMEDY,
        )
    # Do not blame the step's duration: even a short step may still be waiting to record its result.
    else:
        log.warning(
            "%s: this worker has lost its lease, as when the store was unavailable or the process "
            "was blocked, and %s still runs here. This worker does not begin it again before it "
            "ends, but another worker may",
            workflow,
            names,
        )
