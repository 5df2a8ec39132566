"""Durable execution without a server: the API for workflows and their applications.

Everything else is imported by module: `durable_core.contract` and `.errors` (the whole of both),
`.events`, `.execution`.
"""

import os
from importlib import import_module
from typing import TYPE_CHECKING

from durable_core._engine.streams import tell
from durable_core._operations.size_limits import set_limits
from durable_core.backend.deprecation import former_names
from durable_core.backend.sizes import SizeLimits
from durable_core.client import (
    Store,
    answer,
    ask,
    cancel,
    delete,
    joined,
    open,
    result,
    revive,
    send,
    signal,
    start,
    status,
    told,
)
from durable_core.client._bulk import start_many, workflows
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
    DurableError,
    EffectTorn,
    Fenced,
    GiveUp,
    NoReply,
    NotAsked,
    NotEncodable,
    NotParsed,
    OutcomeUnknown,
    StepFailed,
    Suspended,
    Swallowed,
    TooLarge,
)
from durable_core.parsing import optional

if TYPE_CHECKING:
    from durable_core._engine.threads import in_thread
    from durable_core.execution import Blocked, Completed, Outcome, Sleeping, resume
    from durable_core.run import Again, Run
    from durable_core.run._progress import checkpoint, last_checkpoint, raise_if_cancelled
    from durable_core.run.caching import WorkflowCache
    from durable_core.worker import Retry, Worker, serve

# What a workflow is written with, and what runs it
__all__ = ["Again", "JsonCodec", "Retry", "Run", "Worker", "in_thread", "optional", "serve", "tell"]
# What the function of a long step can call
__all__ += ["checkpoint", "last_checkpoint", "raise_if_cancelled"]
__all__ += ["WorkflowCache"]
# One pass, for an application with a queue of its own
__all__ += ["Blocked", "Completed", "Outcome", "Sleeping", "resume"]
# What an application does with workflows, and what it gets back
__all__ += [
    "answer",
    "ask",
    "cancel",
    "delete",
    "joined",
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
]
__all__ += ["Entry", "Failed", "Finished", "Listed", "Recorded"]
# What can go wrong; `durable_core.errors` has the others
__all__ += [
    "Cancelled",
    "DurableError",
    "EffectTorn",
    "Fenced",
    "GiveUp",
    "NoReply",
    "NotAsked",
    "NotEncodable",
    "NotParsed",
]
__all__ += ["Contended", "OutcomeUnknown", "StepFailed", "Suspended", "Swallowed"]
# How large things may be
__all__ += ["SizeLimits", "TooLarge", "set_limits"]
# What a store is
__all__ += ["Catalog", "Checkpointer", "Client", "Durable", "Scheduler", "Store"]

_ENGINE = {
    "Again": "run",
    "Run": "run",
    "in_thread": "_engine.threads",
    "Retry": "_engine.retry",
    "Worker": "worker",
    "WorkflowCache": "run.caching",
    "serve": "worker",
}
_ENGINE.update(
    dict.fromkeys(("Blocked", "Completed", "Outcome", "Sleeping", "resume"), "execution")
)
_ENGINE.update(
    dict.fromkeys(("checkpoint", "last_checkpoint", "raise_if_cancelled"), "run._progress")
)

_DEPRECATED = ("dict_of", "fork", "list_of", "moment", "nothing")
# deprecated modules, such as `memory`
__path__.append(os.path.join(os.path.dirname(__file__), "_compat", "modules"))


def _load(name: str) -> object:
    """Loads the engine on demand: a web handler that only starts workflows does not need it."""
    if name in _DEPRECATED:
        return former_names(__name__, "durable_core._compat.names")(name)
    if name not in _ENGINE:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{_ENGINE[name]}"), name)


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = _load
