"""`RequestNotes`, a request's records as its handler uses them, and `Draft`, a copy in memory."""

from collections.abc import Iterator, Mapping
from typing import Never, Protocol

from durable_core import keys
from durable_core.contract import Checkpointer
from durable_core.engines.steps import as_stored
from durable_core.engines.values import copy_of
from durable_flow.entities._records.forms import Report
from durable_flow.runtime._interface.context import context_at
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks.note import Notes
lazy from durable_flow.runtime.execution.limits import Claim


class RequestNotes(History, Protocol):
    """The members of `Notes` that a `Draft` has too."""

    @property
    def workflow(self) -> str: ...

    @property
    def claim(self) -> Claim: ...

    @property
    def checkpointer(self) -> Checkpointer[Never]: ...

    @property
    def context(self) -> Mapping[str, object]: ...

    def get(self, key: str, default: object = None, /) -> object: ...

    def as_stored(self, key: str, value: object, /) -> object: ...

    async def note(self, key: str, value: object, /) -> None: ...


class Draft:
    """The records of a request, in memory only. The claim and the store are those of `under`.

    Attributes:
        history: All records, in order.
    """

    report: Report  # set once the request has run

    def __init__(self, under: Notes, request: str, history: dict[str, object]) -> None:
        self.workflow: str = request
        self.claim: Claim = under.claim
        self.checkpointer: Checkpointer[Never] = under.checkpointer
        self.history: dict[str, object] = history

    def __contains__(self, key: str, /) -> bool:
        return key in self.history

    def __getitem__(self, key: str, /) -> object:
        return copy_of(self.history[key])

    def __iter__(self) -> Iterator[str]:
        return iter(self.history)

    @property
    def context(self) -> Mapping[str, object]:
        """The context of the message or the timer."""
        return context_at(self, keys.STARTED)

    def get(self, key: str, default: object = None, /) -> object:
        """Returns a copy of a record, or the default where there is none."""
        return self[key] if key in self.history else default

    def as_stored(self, key: str, value: object, /) -> object:
        """Returns a value as it would be read back from the store."""
        return as_stored(self.checkpointer, self.workflow, key, value)

    async def note(self, key: str, value: object, /) -> None:
        """Adds a record in memory, such as `FIRST_STATE`."""
        self.history[key] = value
