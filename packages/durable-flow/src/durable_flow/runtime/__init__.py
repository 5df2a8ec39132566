"""The full engine, its worker and its client.

It has every name of `durable_core`. Each is imported when it is first used, so a web handler that
only starts workflows loads no engine.

The modules, each of which imports only those above it:

| module | job |
| --- | --- |
| `events` | the events that an observer receives |
| `_marks`, `_failure_report` | what an exception tells the log, and the calls behind it |
| `_introspection/` | reads frames, bytecode, the heap and the private parts of asyncio |
| `_values/` | checks answers and arguments by their declared types |
| `history/` | how starts, signals, children, cancellations and the rest are stored |
| `_operations/` | operations on a store that the client, the engine and the worker share |
| `_holds/` | the slots of limits that a workflow keeps from pass to pass |
| `client/` | what applications call: `start`, `signal`, `cancel`, `result` |
| `_engine/` | runs one pass of a workflow |
| `run/` | what workflows and their steps call: `Run`, `checkpoint` |
| `execution/` | single passes, for tools and integrations |
| `worker/` | `Worker` and `serve` |
"""

from durable_core.engines.exports import resolve_at_each_use as _resolve_at_each_use
lazy from durable_core import (
    Cancelled,
    Catalog,
    Checkpointer,
    Client,
    Contended,
    DetailedError,
    Durable,
    DurableError,
    EffectTorn,
    Entry,
    Failed,
    Fenced,
    Finished,
    GiveUp,
    JsonCodec,
    Listed,
    NeedsFlow,
    NoReply,
    NotAsked,
    NotEncodable,
    NotParsed,
    OutcomeUnknown,
    Recorded,
    Retry,
    RetryRefused,
    Scheduler,
    SizeLimits,
    StepFailed,
    Store,
    Suspended,
    Swallowed,
    TooLarge,
    open,
    optional,
    set_limits,
)
lazy from durable_flow.runtime import client as client
lazy from durable_flow.runtime import events as events
lazy from durable_flow.runtime import execution as execution
lazy from durable_flow.runtime import history as history
lazy from durable_flow.runtime import run as run
lazy from durable_flow.runtime import worker as worker
lazy from durable_flow.runtime._functions.streams import tell
lazy from durable_flow.runtime._functions.threads import in_thread
lazy from durable_flow.runtime.client import (
    answer,
    ask,
    cancel,
    delete,
    joined,
    last_told,
    result,
    revive,
    send,
    signal,
    start,
    start_many,
    status,
    told,
    workflows,
)
lazy from durable_flow.runtime.execution import Blocked, Completed, Outcome, Sleeping, resume
lazy from durable_flow.runtime.run import Again, Run
lazy from durable_flow.runtime.run._progress import checkpoint, last_checkpoint, raise_if_cancelled
lazy from durable_flow.runtime.run.caching import WorkflowCache
lazy from durable_flow.runtime.worker import Worker, serve

# Core's modules are attributes of this package too, so that replacing `durable_core` by
# `durable_flow.runtime` moves a program to this engine.
lazy from durable_core import backend, codec, contract, errors, keys, parsing  # noqa: F401  # pyright: ignore[reportUnusedImport]  # isort: skip

__all__ = [  # noqa: RUF022 - by subject
    # What a workflow is written with, and what runs it
    "Again",
    "JsonCodec",
    "Retry",
    "Run",
    "Worker",
    "in_thread",
    "optional",
    "serve",
    "tell",
    # What the function of a long step can call
    "checkpoint",
    "last_checkpoint",
    "raise_if_cancelled",
    "WorkflowCache",
    # One pass, for an application with a queue of its own
    "Blocked",
    "Completed",
    "Outcome",
    "Sleeping",
    "resume",
    # What an application does with workflows, and what it gets back
    "answer",
    "ask",
    "cancel",
    "delete",
    "joined",
    "last_told",
    "open",
    "result",
    "revive",
    "send",
    "signal",
    "start",
    "start_many",
    "status",
    "told",
    "workflows",
    "Entry",
    "Failed",
    "Finished",
    "Listed",
    "Recorded",
    # What can go wrong; `durable_core.errors` has the others
    "Cancelled",
    "DetailedError",
    "DurableError",
    "EffectTorn",
    "Fenced",
    "GiveUp",
    "NeedsFlow",
    "NoReply",
    "NotAsked",
    "NotEncodable",
    "NotParsed",
    "Contended",
    "OutcomeUnknown",
    "RetryRefused",
    "StepFailed",
    "Suspended",
    "Swallowed",
    # How large things may be
    "SizeLimits",
    "TooLarge",
    "set_limits",
    # What a store is
    "Catalog",
    "Checkpointer",
    "Client",
    "Durable",
    "Scheduler",
    "Store",
]

_resolve_at_each_use(globals(), __all__)
