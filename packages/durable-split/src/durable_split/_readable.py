"""Finds out whether a workflow has finished, also when some of its records cannot be decoded."""

from collections.abc import Mapping
from dataclasses import dataclass

from durable_core.contract import Checkpointer
from durable_core.errors import NotParsed
from durable_core.keys import OUTCOME


@dataclass(frozen=True, slots=True)
class Readable:
    """The records after the first `skip`.

    `error` is set if the last skipped record cannot be decoded.
    """

    skip: int
    records: Mapping[str, object]
    error: NotParsed | None = None

    @property
    def is_empty(self) -> bool:
        """Whether no record was found, not even an unreadable one."""
        return not self.records and self.error is None

    @property
    def has_outcome(self) -> bool:
        """Whether an outcome was found, readable or not."""
        return OUTCOME in self.records or (self.error is not None and self.error.key == OUTCOME)


async def load_readable(checkpointer: Checkpointer, workflow: str, *, skip: int = 0) -> Readable:
    """Loads the records that follow the last unreadable one.

    Usually all are readable, and this is one load.
    """
    try:
        return Readable(skip, await checkpointer.load(workflow, skip=skip))
    except NotParsed as first:
        error = first
    # The error does not say where the record is, but a load does not decode what it skips: so
    # bisect. [CKP-LOAD-SKIP]
    fails, works, records = skip, None, dict[str, object]()
    while works is None or works > fails + 1:
        skip = fails * 2 + 1 if works is None else (fails + works) // 2
        try:
            works, records = skip, await checkpointer.load(workflow, skip=skip)
        except NotParsed as later:
            fails, error = skip, later
    return Readable(works, records, error)
