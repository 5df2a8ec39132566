"""`Earlier`: the records from before the kernel's mark."""

from collections.abc import Iterator
from functools import cached_property
from itertools import islice

from durable_core import keys
from durable_core._records.records import Records
from durable_core.errors import NotParsed
from durable_core.history._engine_mark import boundary_of
from durable_core.history._records import format_1_keys
from durable_core.history._retries import is_outcome_unknown, read_attempt, read_caught

_OF_EARLIER_ENGINE = (keys.FORMAT, keys.REVIVABLE, keys.BACKGROUND)
_WORTH_A_LOOK = (*_OF_EARLIER_ENGINE, keys.ORDER, keys.AGAIN, keys.CANCELLED, keys.START)
_EMPTY_ORDER: dict[str, object] = {"order": []}


class Earlier:
    """The first records of a workflow, as a `History`.

    Attributes:
        boundary: How many there are. Without a mark, all that the pass has loaded.
    """

    def __init__(self, records: Records) -> None:
        self.workflow: str = records.workflow
        self._records = records
        marked = boundary_of(records.loaded)
        self.is_marked: bool = marked is not None
        self.boundary: int = len(records.loaded) if marked is None else marked

    @cached_property
    def positions(self) -> dict[str, int]:
        """Where each of these records stands."""
        old = islice(self._records.loaded, self.boundary)
        return {key: position for position, key in enumerate(old)}

    def __contains__(self, key: str, /) -> bool:
        return key in self.positions

    def __getitem__(self, key: str, /) -> object:
        if key not in self.positions:
            raise KeyError(key)
        return self._records[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self.positions)

    @cached_property
    def of_format_1(self) -> frozenset[str]:
        """The keys that were migrated from data format 1. Each is the name of a call."""
        return format_1_keys(self)

    def starting_with(self, *prefixes: str) -> list[str]:
        """Returns the keys that the engine has written under some prefixes."""
        return [key for key in self if key.startswith(prefixes) and key not in self.of_format_1]

    @cached_property
    def progress(self) -> dict[str, int]:
        """The position of the last record of each call that has any."""
        found = ((keys.call_of(key), position) for key, position in self.positions.items())
        return {call: at for call, at in found if call != keys.INPUT and not keys.is_reserved(call)}

    @cached_property
    def last_progress(self) -> int:
        """The position of the last record of any call."""
        return max(self.progress.values(), default=-1)

    @property
    def is_plain(self) -> bool:
        """Whether the kernel would have written the same, and so needs no translation."""
        names = "\n".join(self._records.loaded_without_backlog)  # faster than a search in each
        if not any(prefix in names for prefix in _WORTH_A_LOOK):
            return True
        try:
            return not any(map(self._has_earlier_meaning, self))
        except NotParsed:  # of the codec, which the call that reads that record reports
            return keys.FORMAT not in self

    def _has_earlier_meaning(self, key: str) -> bool:
        if key.startswith(keys.ORDER):
            return self[key] != _EMPTY_ORDER
        if key.startswith(keys.AGAIN):
            record = self[key]
            return read_attempt(record) is None or read_caught(record) is not None
        if key.startswith(keys.START):
            return self.has_caught_unknown(keys.call_of(key))
        if key == keys.CANCELLED:
            return self[key] is not None
        return key.startswith(_OF_EARLIER_ENGINE)

    def has_caught_unknown(self, step: str) -> bool:
        """Returns whether the workflow has gone on after an `OutcomeUnknown`, which has no record.

        with suppress(OutcomeUnknown):
            return await run.step("wire", wire, at_most_once=True)
        return await run.step("ask the bank", ask)  # recorded
        """
        return is_outcome_unknown(self, step) and self.progress.get(step, -1) < self.last_progress
