"""`Keeping`: decides whether the worker's cache keeps a replay, and goes on with it later.

To the machine, a kept workflow is one long pass whose waits end late.
"""

from collections.abc import Collection, Iterator, Mapping
from types import FrameType

from durable_core import keys
from durable_core._kernel.api.hooks import TurnState
from durable_core._kernel.calls import Signal
from durable_core._kernel.journal import Journal
from durable_core._kernel.loop.unwinding import frames_of, guarded_line
from durable_core._kernel.machine.machine import Machine
from durable_core._records.kept import KeptRecords, Policy
from durable_core.contract import Pass, Wait
from durable_core.hooks._relay import Obstacle

_DEFERRING = "or give the worker cache=WorkflowCache(defer_cleanup=True)"


class Keeping:
    """Keeps the last replay of one pass."""

    def __init__(self, journal: Journal, state: TurnState, policy: Policy) -> None:
        self.records = KeptRecords(journal.records, policy)
        self._journal = journal
        self._state = state
        self._policy = policy

    async def keep(self, machine: Machine, waits: Collection[Wait]) -> bool:
        """Keeps a replay if that pays, and the workflow would not notice. Returns whether so."""
        kept = self.records
        if not kept.is_long or self._state.is_never_cached or not _is_at_rest(machine):
            return False
        if not any(map(kept.may_end_in_time, waits)):
            return False
        if (obstacle := self._find_obstacle(machine)) is not None:
            kept.report(obstacle)
            return False
        await kept.mark_history()
        return True

    def _find_obstacle(self, machine: Machine) -> Obstacle | None:
        if (find_in_thread := self._state.find_obstacle) is not None:
            return find_in_thread(_frames_in(machine))
        line = None if self._policy.defer_cleanup else guarded_line(_frames_in(machine))
        return None if line is None else Obstacle.around(line, _DEFERRING)

    async def news(
        self, machine: Machine, holder: Pass, given: Mapping[str, object] | None
    ) -> Mapping[str, object] | None:
        """Returns the new records, unless the workflow has to be replayed for one of them."""

        def is_expected(key: str) -> bool:
            if key in self._journal.records.written or key.startswith((keys.INBOX, keys.ENDED)):
                return True
            call = machine.calls.get(key)
            return key in machine.calls.made if call is None else isinstance(call.work, Signal)

        news = await self.records.news(holder, given, is_expected)
        return news if _is_at_rest(machine) else None


def _is_at_rest(machine: Machine) -> bool:
    """Returns whether the replay is over, and only the end of a wait can move the workflow."""
    records = machine.journal.records
    if machine.is_closed or keys.CANCEL in records or records.has_former_names:
        return False
    errands = machine.loop.errands
    return machine.hold is None and not (machine.calls.timers or errands or errands.has_news)


def _frames_in(machine: Machine) -> Iterator[FrameType]:
    for branch in machine.loop.branches.values():
        yield from frames_of(branch.coroutine)
    for generator in machine.loop.generators:
        yield from frames_of(generator)
