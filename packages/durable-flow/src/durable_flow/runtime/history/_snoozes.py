"""What the engine knows of a job's snooze. `durable_flow.jobs._records.snoozes` has the rest."""

from durable_core import keys

SNOOZE = "snooze"
"""The `type` of the `Wait` of a job that snoozes."""
# The key begins with `ended:`, because every store accepts that from clients. [DUR-ARRIVE-ENGINE]
END_SNOOZE = f"{keys.ENDED}durable:snooze/"
"""Key prefix, followed by the due time of a snooze: somebody has asked to run the job now."""
