"""A feature's part in the turns of a worker. `durable_flow._registered` says where each begins."""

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
    "WorkflowFunction",  # what it returns for an id of its own
    "Chore",  # work that it does while a step runs
    "WorkerSettings",  # the options of the worker
    "Feature",  # the base class of its part in one turn
    # What it sees of the turn
    "TurnView",  # the worker, the claim and the pass
    "TurnNotes",  # the records
    "DirectTurn",  # what it needs to do the workflow's work without a pass
    # How a turn ends
    "Decision",  # any of the following
    "Finish",  # with an outcome, or with the next iteration
    "Fail",  # with a failure, which may be retried
    "Pause",  # with a wait
    "Paused",  # with a wait that the store already has
    "HandBack",  # without a result, for another turn
]
