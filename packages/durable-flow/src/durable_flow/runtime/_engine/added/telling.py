"""Special case: a deploy has added a `run.tell` before calls that have already published.

    await run.tell("state: placed", "placed")  # added
    await run.step("ship", ship)  # recorded
    await run.tell("state: shipped", "shipped")  # recorded

A published "placed" would be the last entry of a shipped order. But a recorded call that seems to
lie ahead may have been removed, and then the new entry is the newest state. Only the rest of the
replay tells the two cases apart, so the pass *withholds* the entry until then. A withheld entry is
in memory only.

[RUN-ADDED-TELL] A `run.tell` without a record publishes nothing if the replay goes on to a recorded
    call with entries in the stream. If such a call lies ahead, but the workflow first waits, ends
    or publishes another entry, the withheld entry is published then.

See `test_added_tell.py`.
"""

from collections import deque
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from durable_core import keys
from durable_core.contract import Wait
from durable_core.engines.failures import log
from durable_flow.runtime._engine.added.ahead import HistoryAhead
from durable_flow.runtime._engine.failures.followers import undoes_nothing
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._functions.step_contexts import internal_step
from durable_flow.runtime._functions.streams import step_of_entry, tell
from durable_flow.runtime._operations.store_calls import streams_of

_PAGE = 1_000  # the stream entries that one read fetches


@dataclass(frozen=True, slots=True)
class _Withheld:
    """An unpublished stream entry. `newer` has the unreached calls that have published."""

    key: str
    value: object
    newer: frozenset[str]


class Telling:
    """Implements `Run.tell` for one pass. `called` is a view of the names of the pass's calls."""

    def __init__(self, records: Records, ahead: HistoryAhead, called: Collection[str]) -> None:
        self._records = records
        self._ahead = ahead
        self._called = called
        self._is_past_history = False
        self._publishers: set[str] | None = None  # the steps that have entries in the stream
        self._withheld: deque[_Withheld] = deque()

    @undoes_nothing
    @internal_step
    async def publish(self, value: object) -> None:
        """The step function of `Run.tell`."""
        newer = await self._find_newer()
        if not newer:
            tell(value)
            return
        key = str(scope.get())
        stream = self._records.stream
        self._withheld.append(_Withheld(key, stream.copy_of(key, value), newer))
        stream.before_add = self._release
        log.info(
            "%s: withholds %r, because %r has a newer entry",
            self._records.workflow,
            key,
            min(newer),
        )

    async def _find_newer(self) -> frozenset[str]:
        """Returns the recorded calls ahead of the replay that have published to the stream.

        The stream is read only if the replay has recorded calls ahead of it.

            await run.step("charge", charge)  # recorded
            await run.tell("state: paid", "paid")  # added
            await run.step("pack", pack)  # recorded, and has published nothing

        History lies ahead of "paid", and yet "paid" is the newest state.
        Test: `test_an_added_tell_that_is_the_newest_state_is_published`.
        """
        if self._is_past_history:
            return frozenset()
        ahead = frozenset(await self._ahead.find_calls(self._called))
        if not ahead:
            self._is_past_history = True
            return frozenset()
        if self._publishers is None:
            self._publishers = await self._load_publishers()
        return ahead & self._publishers

    async def _load_publishers(self) -> set[str]:
        streams = streams_of(self._records.checkpointer)
        publishers: set[str] = set()
        after = 0
        while True:
            read = partial(streams.published, self._records.workflow, after=after, limit=_PAGE)
            page = await self._records.claim.insist(None, read)
            publishers.update(step_of_entry(entry.step) for entry in page)
            if len(page) < _PAGE:
                return publishers
            after = page[-1].number

    def end_turn(self, waits: Collection[Wait]) -> None:
        """Publishes an entry that is still the newest state, as the workflow waits or ends.

            await run.tell("state: placed", "placed")  # added
            await run.step("audit", audit, retry=RETRY)  # added, and fails once
            await run.tell("state: shipped", "shipped")  # recorded

        A replay that waits for a step's retry or slot may yet get to the recorded calls.
        Test: `test_an_added_step_that_fails_between_them_changes_nothing`.
        """
        if self._withheld and not any(map(self._is_of_step, waits)):
            self._release()

    def _is_of_step(self, wait: Wait) -> bool:
        return wait.kind == "time" and keys.SLEEP + wait.key not in self._records

    def _release(self) -> None:
        """Publishes the entries whose newer calls the replay has not made, and drops the others.

            await run.step("ship", ship)  # a deploy has removed "state: packed" before this step
            await run.tell("state: shipped", "shipped")

        If the deploy has interrupted "ship", the removed call always seems to lie ahead.
        Test: `test_a_removed_tell_does_not_hide_the_later_ones`.
        """
        stream = self._records.stream
        stream.before_add = None
        # A step's thread may empty the queue at the same time, so do not test its length first.
        with suppress(IndexError):
            while True:
                entry = self._withheld.popleft()
                if not any(call in self._called for call in entry.newer):
                    stream.add_copy(entry.key, entry.value)
