"""The counter of a key, from which `start_next` takes the numbers of the key's runs.

A counter is the last entry in the stream of an id without records, so no worker runs a counter and
retention does not delete one.

[RUN-COUNTER-HIDDEN] No list or count of workflows includes a counter, even while a caller changes
    the counter or after the caller has died.
"""

from dataclasses import asdict, dataclass
from datetime import timedelta
from typing import cast

from durable_core import Store
from durable_core.contract import Published, Streams
from durable_core.errors import Fenced
from durable_flow.runtime import client
from durable_flow.workflows._numbered_ids import counter_id

# The counter's claim expires at once, because stores list a claimed id as running. An expired claim
# is not listed, and may still write until the next claim fences it. [CKP-RECORD-LAPSED]
_INSTANT = timedelta(microseconds=1)


@dataclass(frozen=True, slots=True)
class Count:
    """The last run number taken, and the random token with which its caller reserved that id."""

    number: int
    reservation: str
    is_taken_over: bool = False  # whether another caller took the number first, and died or stalled


class Counter:
    """A value with compare-and-set, in a store that has streams."""

    def __init__(self, store: Store, workflow: str) -> None:
        self._store = store
        self._id = counter_id(workflow)

    async def read(self) -> Published[Count] | None:
        """Returns the count, or `None` if the counter is new or was deleted."""
        return await client.last_told(self._store, self._id, Count)

    async def replace(self, old: Published[Count] | None, new: Count) -> bool:
        """Writes a count. Returns false if another caller has written since `old`, or may do so."""
        # Check before claiming: a claim by an outdated caller would fence one that is up to date.
        if await self.read() != old:
            return False
        checkpointer = self._store.checkpointer
        holder = await checkpointer.claim(self._id, _INSTANT, _INSTANT)
        if holder is None:
            return False
        try:
            if await self.read() != old:
                return False
            value = asdict(new)
            streams = cast("Streams", checkpointer)  # `read` has raised if there are no streams
            await streams.publish(holder, "count", [value], keep=1)
        except Fenced:
            return False
        finally:
            # Release the claim, because under a manual clock it would never expire.
            await checkpointer.release(holder)
        return True
