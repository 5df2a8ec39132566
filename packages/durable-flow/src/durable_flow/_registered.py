"""Where the runtime finds the features that are built on it.

The runtime imports no feature, and knows only this table. So a worker handles the workflows of each
feature whatever the application has imported, and a process that only sends loads none of this.
"""

from durable_core.keys import SCHEDULE

WITH_WORKER = (
    "durable_flow.limit._worker:REGISTRATION",
    "durable_flow.jobs._worker.registration:REGISTRATION",
    "durable_flow.entities._worker:REGISTRATION",
    "durable_flow.schedule._worker:REGISTRATION",
)
"""The `Registration` of each feature, which a worker imports when it starts.

Features that are picked at the same point of a turn act in this order at each of its moments.
"""

KINDS = {"entity": "durable_flow.entities._kinds:KINDS"}
"""For a key in the note of a start: the `Kind` that each value of that key stands for."""

DELAYS_RETRY = ("durable_flow.schedule._client:has_schedule",)
"""Functions that return whether a feature decides when the retry of a failed workflow begins.

`revive` then leaves a record in the workflow, by which the feature tells a retry from a crash.
"""

AFTER_DELETE = {SCHEDULE: "durable_flow.schedule._client:delete_memo"}
"""For the ids with a prefix: the function that deletes what a feature keeps under another id."""

LAZY_PACKAGES = "durable_flow.entities", "durable_flow.jobs"
"""The features whose API a worker does not load along with their part of a turn."""
