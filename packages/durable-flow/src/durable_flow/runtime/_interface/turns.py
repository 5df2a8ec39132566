"""What a feature needs to take part in a worker's turns. See `durable_flow._registered`."""

lazy from durable_flow.runtime.worker._endings.decisions import (
    Decision,
    Fail,
    Finish,
    HandBack,
    Pause,
    Paused,
)
lazy from durable_flow.runtime.worker._features.direct_turn import DirectTurn
lazy from durable_flow.runtime.worker._features.feature import Feature
lazy from durable_flow.runtime.worker._features.registration import Chore, Registration
lazy from durable_flow.runtime.worker._features.view import TurnNotes, TurnView
lazy from durable_flow.runtime.worker._settings import WorkerSettings, WorkflowFunction

__all__ = [  # noqa: RUF022 - by subject
    "Registration",  # tells the worker which turns a feature takes part in
    "WorkflowFunction",  # what a feature returns to run the ids that belong to it
    "Chore",  # a feature's background work while a step runs
    "WorkerSettings",  # the options of the worker
    "Feature",  # the base class of a feature's part in one turn
    # What a feature sees of the turn
    "TurnView",  # the worker, the claim and the pass
    "TurnNotes",  # the records
    "DirectTurn",  # lets a feature do the workflow's work without a pass
    # How a turn ends
    "Decision",  # the union of the classes below
    "Finish",  # the workflow has an outcome, or continues as new
    "Fail",  # the attempt has failed, and may be retried
    "Pause",  # the workflow waits
    "Paused",  # the workflow waits, and that is already stored
    "HandBack",  # the workflow is requeued, and the attempt does not count
]
