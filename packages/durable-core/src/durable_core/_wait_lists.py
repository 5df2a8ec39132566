"""The positions of a workflow in the wait lists of its steps' limits, which outlast a pass.

    trying = asyncio.create_task(run.step("try", render, limit=GPU))  # joins the wait list
    await run.awaiting("give up", bool)
    trying.cancel()
    await run.step("cpu", render_slowly)  # meanwhile nobody may have to wait behind "try"

A marker names the lists, since the next pass may not come to the step at all.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Protocol, cast, runtime_checkable

from durable_core import keys
from durable_core._records.records import Records
from durable_core.contract import Withdrawals, offers
from durable_core.history._holds import open_holds
from durable_core.history._records import count_numbered
from durable_core.hooks.gate import Entrance


@runtime_checkable
class _Leavable(Protocol):
    """An entrance with a wait list. One with several names the others in `further_lists`."""

    @property
    def wait_list(self) -> str:
        """The name of the list. Limits that are not equal may share a list."""
        ...

    async def withdraw(self) -> None:
        """Gives up the workflow's position in the list, if any."""


def lists_of(entrances: Iterable[Entrance]) -> set[str]:
    """Returns the names of the wait lists behind some entrances."""
    names: set[str] = set()
    for one in set(entrances):
        if isinstance(one, _Leavable):
            names.update([one.wait_list], getattr(one, "further_lists", ()))
    return names


class WaitLists:
    """The lists in which a workflow may have a position that no step needs. [RUN-STEP-WITHDRAW]"""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._markers = count_numbered(records, keys.WAIT_LISTS)
        self._doubtful = self._noted()
        self._abandoned: set[Entrance] = set()

    def __bool__(self) -> bool:
        return bool(self._doubtful or self._abandoned)

    def _noted(self) -> set[str]:
        if not self._markers:
            return set()
        names = self._records[f"{keys.WAIT_LISTS}{self._markers}"]
        return set(cast("list[str]", names))  # as `note` wrote it

    def note_grant(self, entrance: Entrance) -> None:
        """Notes that a step has got its slots, with which the workflow has left their lists."""
        if self._doubtful:
            self._doubtful -= lists_of([entrance])

    def abandon(self, entrance: Entrance) -> None:
        """Notes that a step will not ask again. It may have asked in an earlier pass."""
        self._abandoned.add(entrance)

    async def leave_all_but(self, needed: set[str]) -> None:
        """Leaves the other lists, but for those of holds. [RUN-STEP-WITHDRAW-UNREACHED]

        It raises no error of the store: a waiter that stays is passed over after a while.
        """
        records = self._records
        claim = records.claim
        kept = needed | {held.limit for held in open_holds(records, records.hold_markers)}
        for entrance in list(self._abandoned):
            if kept.isdisjoint(names := lists_of([entrance])):
                self._abandoned.remove(entrance)
                self._doubtful -= names
                if isinstance(entrance, _Leavable):
                    with suppress(Exception):
                        await entrance.withdraw()
        for name in sorted(self._doubtful - kept):
            self._doubtful.discard(name)
            if offers(claim.store, Withdrawals):
                with suppress(Exception):
                    await claim.store.withdraw(claim.holder.workflow, name)

    async def note(self, needed: set[str]) -> None:
        """Records the lists in which the workflow waits. [RUN-HOLD-CHILDREN] reads them too."""
        if needed - self._noted() and self._records.claim.store is not None:
            await self._records.note(f"{keys.WAIT_LISTS}{self._markers + 1}", sorted(needed))
            self._markers += 1
        self._doubtful |= needed
