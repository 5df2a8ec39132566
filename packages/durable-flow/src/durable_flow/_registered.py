"""Where the runtime finds the features that are built on it.

The runtime imports no feature, and knows only this table. So a worker handles the workflows of each
feature whatever the application has imported, and a process that only sends loads none of this.
"""

WITH_WORKER = (
    "durable_flow.runtime.worker._features.holds:REGISTRATION",
    "durable_flow.runtime.worker._features.closed_limits:REGISTRATION",
    "durable_flow.jobs._worker.registration:REGISTRATION",
    "durable_flow.entities._worker:REGISTRATION",
    "durable_flow.runtime.worker._features.scheduled_runs:REGISTRATION",
)
"""The `Registration` of each feature, which a worker imports when it starts.

Features that are picked at the same point of a turn act in this order at each of its moments.
"""

KINDS = {"entity": "durable_flow.entities._kinds:KINDS"}
"""For a key in the note of a start: the `Kind` that each value of that key stands for."""
