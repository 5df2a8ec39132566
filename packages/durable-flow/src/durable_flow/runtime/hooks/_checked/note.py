"""Keeps the markers of a library apart from the records that the engine acts on."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import AbstractContextManager
from typing import Never

from durable_core import keys
from durable_core.backend.sizes import SizeLimits
from durable_core.contract import Checkpointer
from durable_core.errors import Fenced, Misconfigured
from durable_flow.runtime._claim import Claim
from durable_flow.runtime.history._records import LIBRARY
from durable_flow.runtime.hooks.note import Notes

# The one key outside `LIBRARY` that a library may write, because stored histories of `durable-ai`
# have it. It cannot clash with a checkpoint, since no step has the input's name.
_OF_DURABLE_AI = f"{keys.CHECKPOINT}1:{keys.INPUT}"


class CheckedNotes:
    """Implements `Notes` by wrapping the engine's note hook with checks."""

    def __init__(self, notes: Notes) -> None:
        self._notes = notes

    async def note(self, key: str, value: object, /) -> None:
        keys.check_name(key, "the key of a marker", workflow=self.workflow)
        if not key.startswith(LIBRARY) and key != _OF_DURABLE_AI:
            raise Misconfigured(
                f"workflow {self.workflow!r} cannot note {key!r}: begin the key of a marker with "
                f"{LIBRARY!r} and the name of your library"
            )
        if self.claim._is_given_back:  # pyright: ignore[reportPrivateUsage]
            raise Fenced(self.workflow, self.claim.holder.token, key)
        await self._notes.note(key, value)

    def __contains__(self, key: str, /) -> bool:
        return key in self._notes

    def __getitem__(self, key: str, /) -> object:
        return self._notes[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._notes)

    @property
    def workflow(self) -> str:
        return self._notes.workflow

    @property
    def claim(self) -> Claim:
        return self._notes.claim

    @property
    def checkpointer(self) -> Checkpointer[Never]:
        return self._notes.checkpointer

    @property
    def limits(self) -> SizeLimits:
        return self._notes.limits

    @property
    def life(self) -> object:
        return self._notes.life

    @property
    def context(self) -> Mapping[str, object]:
        return self._notes.context

    @property
    def written(self) -> Collection[str]:
        return self._notes.written

    def get(self, key: str, default: object = None, /) -> object:
        return self._notes.get(key, default)

    def without_backlog(self) -> Iterator[str]:
        return self._notes.without_backlog()

    def entries(self, after: str | None, upto: str | None = None) -> list[str]:
        return self._notes.entries(after, upto)

    def as_stored(self, key: str, value: object, /) -> object:
        return self._notes.as_stored(key, value)

    async def refresh(self) -> None:
        await self._notes.refresh()

    async def check_claim(self) -> None:
        await self._notes.check_claim()

    def crossing(self) -> AbstractContextManager[None]:
        return self._notes.crossing()
