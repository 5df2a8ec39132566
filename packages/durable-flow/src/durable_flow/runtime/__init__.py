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
| `client/` | what applications call: `start`, `signal`, `cancel`, `result` |
| `_engine/` | runs one pass of a workflow |
| `run/` | what workflows and their steps call: `Run`, `checkpoint` |
| `execution/` | single passes, for tools and integrations |
| `worker/` | `Worker` and `serve` |
"""

from importlib import import_module
from typing import TYPE_CHECKING

import durable_core

if TYPE_CHECKING:
    from durable_core import Retry, Store, open, set_limits
    from durable_core.backend.sizes import SizeLimits
    from durable_core.codec import JsonCodec
    from durable_core.contract import (
        Catalog,
        Checkpointer,
        Client,
        Durable,
        Entry,
        Failed,
        Finished,
        Listed,
        Recorded,
        Scheduler,
    )
    from durable_core.errors import (
        Cancelled,
        Contended,
        DetailedError,
        DurableError,
        EffectTorn,
        Fenced,
        GiveUp,
        NeedsFlow,
        NoReply,
        NotAsked,
        NotEncodable,
        NotParsed,
        OutcomeUnknown,
        RetryRefused,
        StepFailed,
        Suspended,
        Swallowed,
        TooLarge,
    )
    from durable_core.parsing import optional
    from durable_flow.runtime._functions.streams import tell
    from durable_flow.runtime._functions.threads import in_thread
    from durable_flow.runtime.client import (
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
    from durable_flow.runtime.execution import Blocked, Completed, Outcome, Sleeping, resume
    from durable_flow.runtime.run import Again, Run
    from durable_flow.runtime.run._progress import checkpoint, last_checkpoint, raise_if_cancelled
    from durable_flow.runtime.run.caching import WorkflowCache
    from durable_flow.runtime.worker import Worker, serve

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

# The names of `__all__` that are defined here, by their module. The others are core's.
_NAMES = {
    "_functions.streams": "tell",
    "_functions.threads": "in_thread",
    "client": (
        "answer ask cancel delete joined result revive send signal start start_many "
        "last_told status told workflows"
    ),
    "execution": "resume",
    "run": "Again Run",
    "run._progress": "checkpoint last_checkpoint raise_if_cancelled",
    "run.caching": "WorkflowCache",
    "worker": "Worker serve",
}
_MODULE_OF = {name: module for module, names in _NAMES.items() for name in names.split()}

# Modules that are attributes without an import of their own
_OWN_MODULES = "client", "events", "execution", "history", "run", "worker"
_MODULES_OF_CORE = "backend", "codec", "contract", "errors", "keys", "parsing"


def _load(name: str) -> object:
    """Imports an attribute at its first use.

    It has no lock of its own, which could deadlock with the locks of the import system.
    """
    if name in _OWN_MODULES:
        return import_module(f"{__name__}.{name}")
    if name in _MODULE_OF:
        found: object = getattr(import_module(f"{__name__}.{_MODULE_OF[name]}"), name)
    elif name in __all__ or name in _MODULES_OF_CORE:
        found = getattr(durable_core, name)
    else:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    # anything else may be a test's replacement, which must not outlive its patch
    if str(getattr(found, "__module__", "")).startswith((__name__, durable_core.__name__)):
        globals()[name] = found
    return found


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__, *_OWN_MODULES, *_MODULES_OF_CORE})


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = _load
