"""Reads the stored record `life:skipped`: added steps that a cancelled workflow has skipped.

No pass writes that record. A replay has to skip the same steps, to get to the chosen call.
Test: `test_a_stored_cleanup_skips_the_same_steps`.
"""

from durable_flow.runtime import history
from durable_flow.runtime.history._cancellation import skipped_steps


def steps_to_skip(records: history.History) -> frozenset[str]:
    """Returns the steps that return `None` without running, until `Cancelled` is raised."""
    steps = frozenset(skipped_steps(records))
    point = history.cancellation_point(records) if steps else None
    return frozenset() if point is None or point.call in steps else steps
