"""The records of one pass: what it has loaded, and its fenced writes."""

import asyncio
from collections.abc import Awaitable, Iterator, Mapping
from datetime import datetime, timedelta
from functools import partial

from durable_core import keys
from durable_core.contract import Checkpointer, Recorded, Written
from durable_core.engines.claim import Claim
from durable_core.errors import Interruption, NeedsFlow
from durable_core.history._formats import CARRIER, MESSAGE, SIGNAL

_FRESH = 1.0  # seconds for which a pass begins steps without looking for a cancellation

# A reserved key that is not here stands for something that this engine would get wrong. The last
# three are notes of flow that change no replay of a straight line.
_UNDERSTOOD = (
    *(keys.INBOX, keys.SLEEP, keys.UNTIL, keys.READ, keys.CLOCK, keys.OUTCOME),
    *(keys.FAILED, keys.AGAIN, keys.DETAILS),
    *(keys.CACHED, keys.ASKED, keys.ANSWERED),
)


class ForeignHistory(NeedsFlow):
    """The records need flow, whatever the code is."""


class Halted(Interruption):
    """Takes an error past the function's handlers, which would compensate for it, to the worker."""

    def __init__(self, error: Exception) -> None:
        super().__init__(error)
        self.error = error


class Records[E]:
    """A history that holds nothing but what this engine understands.

    Attributes:
        values: The records, by key.
        has_written: Whether this pass has recorded anything.
    """

    def __init__(
        self, checkpointer: Checkpointer[E], claim: Claim, loaded: Mapping[str, object] | None
    ) -> None:
        self.checkpointer = checkpointer
        self.claim = claim
        self.workflow = claim.holder.workflow
        self.values: dict[str, object] = {}
        self.has_written = False
        self._loaded = 0  # not `len(values)`: others may have written before this pass's records
        self._loading = asyncio.Lock()
        self._loaded_at: float | None = None
        if loaded is not None:
            self._take(loaded)

    async def refresh(self) -> None:
        """Loads what is new. Raises: `ForeignHistory`."""
        await _past_handlers(self._load())

    async def _load(self) -> None:
        async with self._loading:  # two loads with one `skip` would count their records twice
            load = partial(self.checkpointer.load, self.workflow, skip=self._loaded)
            self._take(await self.claim.insist(None, load))

    async def history(self) -> dict[str, Written]:
        """Loads the records with what the store knows of their writers."""
        read = partial(self.checkpointer.history, self.workflow)
        return await _past_handlers(self.claim.insist(None, read))

    async def refresh_if_old(self) -> None:
        """Loads what is new, unless the last load is recent."""
        if self._loaded_at is None or self.claim.monotonic() - self._loaded_at > _FRESH:
            await self.refresh()

    def _take(self, loaded: Mapping[str, object]) -> None:
        for key, value in loaded.items():
            if (feature := foreign_feature(key, value)) is not None:
                raise ForeignHistory(self.workflow, feature)
            self.values.setdefault(key, value)
        self._loaded += len(loaded)
        self._loaded_at = self.claim.monotonic()

    async def record(self, key: str, value: object, took: timedelta | None = None) -> Recorded:
        """Records a value under the claim, and returns the first writer's. Raises: `Fenced`."""
        sent = self.claim.monotonic()
        write = partial(self.checkpointer.record, self.claim.holder, key, value, took=took)
        return self.wrote(key, await self.claim.insist(key, write), sent)

    async def note(self, key: str, value: object, took: timedelta | None = None) -> object:
        """Is `record` for the engine's own records, whose refusal is no failure of a step."""
        return (await _past_handlers(self.record(key, value, took))).value

    def wrote(self, key: str, recorded: Recorded, sent: float) -> Recorded:
        """Notes a write that the store has accepted."""
        self.claim.wrote(sent)
        self.values[key] = recorded.value
        self.has_written = True
        return recorded

    async def moment(self, key: str, otherwise: datetime) -> datetime:
        """Returns the moment under a key. The first time, it records `otherwise`."""
        if key not in self.values:
            await self.note(key, otherwise.isoformat())
        return datetime.fromisoformat(str(self.values[key]))

    def messages(self, after: str | None) -> dict[str, object]:
        """Returns the messages behind a key of the inbox, oldest first."""
        found: dict[str, object] = {}
        for key in self.inbox():
            match self.values[key]:
                case dict(entry) if SIGNAL in entry or CARRIER in entry:
                    continue
                case dict(entry) if MESSAGE in entry:
                    found[key] = entry[MESSAGE]
                case message:
                    found[key] = message
        return {key: message for key, message in found.items() if key > (after or "")}

    def inbox(self) -> list[str]:
        """Returns the keys of all messages and signals, oldest first."""
        return sorted(key for key in self.values if key.startswith(keys.INBOX))


async def _past_handlers[T](request: Awaitable[T]) -> T:
    try:
        return await request
    except Exception as error:
        raise Halted(error) from None


def signals_for(key: str, records: Mapping[str, object]) -> Iterator[object]:
    """Yields the values that were sent for a wait, oldest first."""
    for name, entry in records.items():
        if name.startswith(keys.INBOX) and isinstance(entry, dict) and entry.get(SIGNAL) == key:
            yield entry["value"]


def foreign_feature(key: str, value: object) -> str | None:
    """Says what a record stands for, if only flow can act on it."""
    if key == keys.CANCEL:
        return "has been asked to cancel"
    if key == keys.STARTED:
        return "was started with options or a context" if value else None
    if keys.is_reserved(key) and not key.startswith(_UNDERSTOOD):
        return f"has the record {key!r}"
    if key.startswith(keys.INBOX) and isinstance(value, dict):
        if str(value.get(SIGNAL)).startswith("durable:"):
            return f"has the signal {value[SIGNAL]!r}, which is for the engine"
        if MESSAGE in value and len(value) > 1:
            return "has a message that asks for a reply, or that starts a run"
    return None
