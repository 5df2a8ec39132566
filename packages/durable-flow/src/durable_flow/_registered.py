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

If a worker picks several features at the same point of a turn, it calls them in this order.
"""

KINDS = {"entity": "durable_flow.entities._kinds:KINDS"}
"""Maps a field of a workflow's start record to the table of the `Kind`s that its values name."""

DELAYS_RETRY = ("durable_flow.schedule._client:has_schedule",)
"""Functions that return whether a feature decides when the retry of a failed workflow begins.

`revive` then leaves a record in the workflow, by which the feature tells a retry from a crash.
"""

AFTER_DELETE = {SCHEDULE: "durable_flow.schedule._client:delete_memo"}
"""Maps an id prefix to the function that deletes what a feature keeps for it under another id."""
