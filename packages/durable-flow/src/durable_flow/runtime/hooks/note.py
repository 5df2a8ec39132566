"""The note hook: the records of a workflow as its pass knows them, and markers beside them."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import AbstractContextManager
from typing import Never, Protocol

from durable_core.backend.sizes import SizeLimits
from durable_core.contract import Checkpointer
from durable_flow.runtime._claim import Claim
from durable_flow.runtime.history import History

__all__ = ["Notes"]


class Notes(History, Protocol):
    """A view of a workflow's records, which grows while the pass runs.

    A replay begins with more records, so a workflow's calls must not depend on the view. Each
    access returns a separate copy of the value.
    """

    @property
    def workflow(self) -> str:
        """The id of the workflow."""
        ...

    @property
    def claim(self) -> Claim:
        """The claim under which the pass writes, with its clock."""
        ...

    @property
    def checkpointer(self) -> Checkpointer[Never]:
        """Where the records are."""
        ...

    @property
    def limits(self) -> SizeLimits:
        """The size limits of the store."""
        ...

    @property
    def life(self) -> object:
        """The id of the workflow's current iteration, or `None` in the first one of a `start`."""
        ...

    @property
    def context(self) -> Mapping[str, object]:
        """The context that the caller has sent along with this iteration."""
        ...

    @property
    def written(self) -> Collection[str]:
        """The keys that this turn has written."""
        ...

    def get(self, key: str, default: object = None, /) -> object:
        """Returns a record, or the default where there is none."""
        ...

    def without_backlog(self) -> Iterator[str]:
        """Iterates over the keys, and may omit messages. Use it where messages do not matter."""
        ...

    def entries(self, after: str | None, upto: str | None = None) -> list[str]:
        """Returns the keys of the messages after `after`, and up to `upto`, in order."""
        ...

    def as_stored(self, key: str, value: object, /) -> object:
        """Returns a value as it would be read back from the store.

        Raises: `NotEncodable`, which names the key.
        """
        ...

    async def note(self, key: str, value: object, /) -> None:
        """Records a *marker*, whose key begins with `life:library:` and the library's name.

        A marker is no call: it has no place in a replay, is no progress of the workflow, and
        observers do not hear of it. The first value under a key stays. `Again` removes it, and a
        fork leaves it out. Each call asks the store.

        Raises:
            Fenced: The pass was replaced, or the worker has given the workflow back.
            Misconfigured: The key has another prefix, so the engine might act on it.
        """
        ...

    async def refresh(self) -> None:
        """Learns the records that others have written since the last refresh."""
        ...

    async def check_claim(self) -> None:
        """Raises `Fenced` if the pass was replaced. A fresh claim costs no call of the store.

        Await it right before a write to another workflow, since not every store guards a
        `crossing`. A stall between the check and the write goes unseen.
        """
        ...

    def crossing(self) -> AbstractContextManager[None]:
        """Returns a block for writes to other workflows, which fail once the pass is replaced."""
        ...
