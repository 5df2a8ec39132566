"""The functions that applications call to start, signal, inspect and manage workflows.

Import these functions from `durable_flow.runtime`. Its `history` says how the changes are
stored.

| module | functions |
| --- | --- |
| `_open` | `open`, `joined` |
| `_start` | `start`, `start_many` |
| `_signal` | `signal`, `answer` |
| `_message` | `send`, `ask` |
| `_cancel` | `cancel`, `delete` |
| `_result` | `result`, `told` |
| `_last_told` | `last_told` |
| `_manage` | `status`, `workflows`, `revive` |
| `_repeated_starts` | keeps a repeated start from using up a failing workflow's attempts |
| `_states` | says what to write for a word that only `runs(status=)` or `--state` takes |
| `_inbox_limit` | refuses a message or a signal for a full inbox |
| `answer_types` | describes the answer that a wait accepts |
"""

from durable_core import Store, open
from durable_core.engines.stores import monotonic_of
from durable_flow.runtime.client._cancel import cancel, delete
from durable_flow.runtime.client._last_told import last_told
from durable_flow.runtime.client._manage import revive, status, workflows
from durable_flow.runtime.client._message import ask, send
from durable_flow.runtime.client._open import joined
from durable_flow.runtime.client._result import result, told
from durable_flow.runtime.client._signal import answer, signal
from durable_flow.runtime.client._start import start, start_many

__all__ = [
    "Store",
    "answer",
    "ask",
    "cancel",
    "delete",
    "joined",
    "last_told",
    "monotonic_of",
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
