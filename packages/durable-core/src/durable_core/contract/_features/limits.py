"""Concurrency and rate limits, and their wait lists."""

from collections.abc import Sequence
from datetime import timedelta
from typing import (
    Protocol,
    runtime_checkable,
)

from durable_core.contract._values import KeptSlot, LimitSeen, Pass, Slot, Standing


@runtime_checkable
class Places(Protocol):
    """Concurrency and rate limits across all processes.

    Optional; a checkpointer may have these methods too.
    """

    async def enter(
        self, holder: Pass, name: str, step: str, /, *, most: int, keep: timedelta | None = None
    ) -> timedelta | None:
        """Takes one of `most` slots under a name.

        Returns `None` if the step has the slot, and otherwise the time until one expires.

        Without `keep` a slot is held while the step runs: a concurrency limit. With `keep` a slot
        is held for exactly that long: a rate limit with a sliding window.

        [PLC-MOST] With any number of processes, more than `most` slots MUST NOT be taken at the
            same time. Callers that name different limits are each held to their own limit.
        [PLC-END] A slot MUST end with `leave`, or with the claim of the pass that took the slot, so
            a dead worker needs no cleanup. A slot with `keep` MUST end when that time has passed,
            and not before, whatever becomes of the pass, unless `KeptSlots.drop` ends the slot.

        Reason for PLC-END: A slot ends with its claim. A counter would stay wrong after a crash.

        [PLC-REPEAT] The same step of the same pass MUST have one slot, however often the step asks;
            also when all slots are taken.
        [PLC-FULL] When all slots are taken, `enter` MUST change nothing, and return a positive
            duration, after which a slot will have ended if the holder sends no heartbeat. A slot
            may be free sooner, so asking earlier is allowed.
        [PLC-FENCED] A pass that does not hold the workflow MUST get `Fenced` and no slot.

        Raises: `Fenced`.
        """
        ...

    async def leave(self, holder: Pass, name: str, step: str, /) -> None:
        """Releases the slot, unless taken with `keep`.

        If the step holds no slot, `leave` does nothing.
        """
        ...


@runtime_checkable
class KeptSlots(Protocol):
    """Reads, and ends early, the slots of `Places` that were taken with `keep`. Optional.

    Without this protocol, a workflow cannot hold a limit over several steps. A checkpointer may
    have these methods too, and then a split store has the methods.
    """

    async def kept(self, name: str, workflow: str = "", /) -> Sequence[KeptSlot]:
        """Returns the kept slots under a name in any order, or only one workflow's.

        [PLC-KEPT] `kept` MUST return exactly the slots that were granted with `keep` and have not
            ended, whatever has become of their passes and workflows. `keep` may be a hundred years.
        """
        ...

    async def drop(self, name: str, slot: KeptSlot, /) -> None:
        """Ends a kept slot early, if taken. Wakes nobody: `vacate` does.

        [PLC-DROP] `drop` MUST end the kept slot with this name, workflow, step and token, and no
            other. The slot MUST be free for the next caller, and nothing that remains of the slot
            may end a slot that is taken later.
        """
        ...


@runtime_checkable
class WaitList(Protocol):
    """Grants the slots of `Places` in FIFO order, and wakes the waiters. Optional.

    A wait list has the name of the first slot that a call names, and holds a workflow once.
    """

    async def acquire(
        self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /
    ) -> Standing | None:
        """Takes all the slots and returns `None`, or else takes none and joins the wait list.

        [LIM-SLOTS] The slots MUST be the slots of `Places`, whose clauses hold for both calls
            together.
        [LIM-ORDER] `acquire` MUST take the slots only while more are free than there are waiters
            ahead of the caller, and then remove the caller from the list.
        [LIM-KEPT] A workflow MUST keep its position when asking again, in any pass.
        [LIM-NEXT] The first waiter for whom no slot is free MUST learn when a slot ends by itself:
            by `ask_in`, or by a wakeup at that time once the waiter has moved up. While free slots
            are kept for others, that time is `patience` from now.
        [LIM-OVERDUE] A waiter that does not ask within `patience` of the wakeup MUST NOT block
            others any longer. The waiter may lose its position after sixty times that long.
        [LIM-POSITION] In a store that describes itself with `keeps_position`, a refusal MUST keep
            the position that the current delivery had in the queue, with the priority. Once the
            next wakeup is due, and not before, the wakeup is taken there: before all work that was
            behind, and after urgent work that is ahead. The same holds for a wakeup by the list,
            for a wakeup during the pass, and for the time of `ask_in`.

        Raises: `Fenced`.
        """
        ...

    async def vacate(self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /) -> None:
        """Releases the given slots that have no `keep`.

        [LIM-WAKE] Both calls MUST make the waiters due for whom a slot is free, or at least the
            first 64, and no others: each in its own queue, as in LIM-POSITION, or else `patience`
            ahead.
        [LIM-GONE] A waiter whose workflow has no wakeup any more, or has failed, MUST be dropped
            instead, and not be brought back.
        """
        ...

    async def limits(self, /, *, limit: int = 100) -> Sequence[LimitSeen]:
        """Returns the first names, in order, that have a taken slot or a waiter.

        [LIM-LIST] `limits` MUST show the slots that `acquire` granted and that have not ended, and
            the waiters in order. A waiter that LIM-GONE has yet to drop may be listed.
        """
        ...


@runtime_checkable
class Withdrawals(Protocol):
    """Lets a workflow leave a list of `WaitList` before its turn. Optional.

    [LIM-DELETED] `delete` MUST withdraw the workflow from every wait list.
    """

    async def withdraw(self, workflow: str, name: str, /) -> None:
        """Removes a workflow from the wait list of that name, if listed.

        [LIM-WITHDRAW] The other waiters MUST keep their order. If the workflow had been woken, or
            had a time at which to ask, the next waiter that would ask later MUST be due at that
            time instead; otherwise nobody is woken. LIM-GONE holds for that waiter.
        """
        ...
