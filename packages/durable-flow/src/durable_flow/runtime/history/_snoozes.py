"""What the engine knows of a job's snooze. `durable_flow.jobs._records.snoozes` has the rest."""

from durable_core import keys

SNOOZE = "snooze"
"""The `type` of the `Wait` of a job that snoozes."""
END_SNOOZE = f"{keys.ENDED}durable:snooze/"  # every store accepts `ended:` [DUR-ARRIVE-ENGINE]
"""Followed by the due time of a snooze: somebody has asked to run the job now."""
