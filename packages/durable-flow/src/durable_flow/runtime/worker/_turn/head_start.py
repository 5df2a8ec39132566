"""Decides whether a new job's function is called directly, without a pass. [RUN-HEAD-START]"""

from durable_core.contract import Delivery, Durable
from durable_core.keys import INPUT, PARENT, STARTED
from durable_core.simulation import Simulator
from durable_flow.runtime._engine.listening.watch import shared_watch
from durable_flow.runtime._engine.passes import HeadStart
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._by_hand import is_input_to_judge

_OF_START = frozenset({INPUT, STARTED, PARENT})


def head_start_for(
    function: object, records: Records, delivery: Delivery, durable: Durable
) -> HeadStart | None:
    """Returns a `HeadStart`, which calls a new job's function without a pass, if that is safe."""
    # Look this up on the class, because a wrapper may have copied the attributes of a job.
    allows = getattr(type(function), "_allows_head_start", None)
    if allows is None or not _is_new(records, delivery) or not allows(function):
        return None
    watch = shared_watch.get()
    if watch is None or watch.checkpointer is not records.checkpointer:
        return None
    return HeadStart(records, durable, watch) if Simulator.current is None else None


def _is_new(records: Records, delivery: Delivery) -> bool:
    """Returns whether the workflow has never run, and no start option requires a pass."""
    if delivery.attempt > 1 or delivery.lapses or INPUT not in records:
        return False
    if len(records) == 1:
        return True
    if not _OF_START.issuperset(records):
        return False
    return records.deadline is None and not is_input_to_judge(records)
