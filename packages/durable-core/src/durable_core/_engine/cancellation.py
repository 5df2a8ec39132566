"""What becomes of the calls of a body whose workflow was cancelled. [RUN-CANCEL]"""

from collections.abc import Mapping
from datetime import datetime
from typing import Generic, cast

from durable_core import keys
from durable_core._engine.children import cancel_children, how_it_ended
from durable_core._engine.records import Records
from durable_core._engine.suspension import Call, Calls
from durable_core.contract import Durable, E_contra, Wait
from durable_core.errors import Cancelled

_RESULTS = ("", keys.CLOCK, keys.READ)  # prefixes of the keys that may hold the result of a call


def is_unknown(records: Records[E_contra], key: str) -> bool:
    """Says whether nobody knows how an `at_most_once` step ended.

    The body then gets `OutcomeUnknown`. With `Cancelled` it would assume that the step did not run,
    and not undo it.
    """
    return keys.START + key in records and key not in records and records.failure_of(key) is None


class Cancellation(Generic[E_contra]):
    """Holds the calls of a cancelled workflow until one of them can tell the body.

    The first pass that knows of the cancellation begins nothing more. When all its branches wait,
    it records which call will raise `Cancelled`, and ends. Each later pass blocks that call, and
    all calls that came after this record, until all branches wait. Why not raise in the first pass:
    its branches may have got further than they will in a replay.
    """

    def __init__(self, calls: Calls, records: Records[E_contra]) -> None:
        self._calls, self._records = calls, records
        self._workflow, self._at = records.claim.holder.workflow, records.claim.now()
        self._name, self._later = "", set[str]()
        # ids of children that this pass was to start, by the names of the calls
        self.asked_for: dict[str, str] = {}
        if keys.CANCELLED in records:
            chosen = cast("Mapping[str, str]", records[keys.CANCELLED])  # as `choose` wrote it
            self._name, self._at = chosen["call"], datetime.fromisoformat(chosen["at"])
            self._later = records.after(keys.CANCELLED)
            calls.cancelled = Cancelled(self._workflow, self._name, self.reason)

    @property
    def reason(self) -> str:
        """The reason that was given to `cancel`."""
        return str(self._records[keys.CANCEL])

    def holds(self, key: str) -> bool:
        """Says whether a call has to wait: it had no result when the body was to be told, or is the
        one that tells it.
        """
        if self._calls.is_told or key == keys.INPUT or is_unknown(self._records, key):
            return False
        if key == self._name:
            return True
        records, sleep = self._records, keys.SLEEP + key
        if sleep in records and sleep not in self._later:
            return datetime.fromisoformat(str(records[sleep])) > self._at
        end = records.end_of_child(key)
        if (
            end is not None
            and how_it_ended(records.get(end)) == "Cancelled"
            and end in records.after(keys.CANCEL)
        ):
            # it was cancelled because this workflow is; before that the body was told in another
            # way
            return True
        results = (records.failure_of(key), end, *(prefix + key for prefix in _RESULTS))
        return not any(
            result in records and result not in self._later
            for result in results
            if result is not None
        )

    def stops(self, call: Call) -> bool:
        """Says whether a call may not begin anything, because the body is still to be told."""
        is_told = keys.CANCELLED in self._records or is_unknown(self._records, call.key)
        # others belong to an effect, which goes on to its end
        return not is_told and call.made_in is self._calls.mark

    async def choose(self, durable: Durable[E_contra] | None) -> None:
        """Records which call is to tell the body, now that the pass is suspended; the next pass
        begins at once.

        First it cancels the children, and records no choice until they have ended: one may finish
        work that the body has to undo.
        """
        if keys.CANCELLED not in self._records and not (
            durable is not None and await self._cancel_children(durable)
        ):
            now, name = self._records.claim.now(), self._calls.suspended[0].key
            await self._records.record(keys.CANCELLED, {"call": name, "at": now.isoformat()})
            self._calls.suspended = (Wait("time", keys.CANCEL, now),)

    async def _cancel_children(self, durable: Durable[E_contra]) -> bool:
        """Cancels the children, and returns whether any of them has not ended yet."""
        records, children = self._records, self._records.children()
        # a worker may have died before it recorded that it started one
        for name, child in self.asked_for.items():
            if name not in children and (await durable.checkpointer.load(child)).get(
                keys.PARENT
            ) == records.caller(name):
                children[name] = (await records.record(keys.CHILD + name, child)).value
        return await cancel_children(durable, records, self.reason)
