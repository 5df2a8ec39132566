"""Starts with options, and what changes a workflow's wakeup later."""

from collections.abc import Sequence
from datetime import timedelta
from typing import (
    Protocol,
    runtime_checkable,
)

from durable_core.contract._values import Entry, Recorded, Start


@runtime_checkable
class Starter(Protocol):
    """A store or a joined client that starts workflows with options. Optional.

    Without this protocol, a store cannot hold entities.
    """

    async def start_many(self, starts: Sequence[Start], /) -> Sequence[Recorded]:
        """Starts workflows, and returns the stored input of each.

        [STA-ATOMIC] Each start MUST be one commit, which other starts may share: the `note` under
            `life:start` unless `None`, then the value under `input`, the tags and the wakeup. If
            any start of the call is invalid or cannot be encoded, no start is made.
        [STA-ONCE] For a workflow that has an input, a start MUST change nothing, and `first` is as
            in CKP-RECORD-FIRST. The same holds within one call too. But a start with no option
            other than `queue` SHOULD make the workflow due if the input was only supplied: if the
            workflow is `waiting`, and has never paused or waits for the input.
        [STA-QUEUE] The workflow MUST be started in `queue`, in the sense of DUR-ARRIVE-QUEUE.
        [STA-DELAY] The workflow MUST NOT be delivered before `delay` is over, unless something else
            makes the workflow due.
        [STA-AHEAD] `ahead` MUST stay with the workflow until the end: DUR-ARRIVE-AHEAD holds for
            each of the workflow's wakeups, also for the end of a delay or a pause, and after a
            restart. `ahead` never brings a wakeup forward that is not due.
        [STA-NOTE] A restart MUST keep `life:start` like `parent:`.

        Raises: `NotEncodable`.
        """
        ...

    async def deliver_or_start(
        self, start: Start, message: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message to a workflow's inbox, and starts the workflow unless running.

        [STA-DELIVER] In one commit the call MUST start a workflow that has no input, and add the
            message after the input. Then the message does not end the delay. For a workflow that
            has an input and no outcome, the call MUST be `deliver` with `asked`. If the workflow
            had no record, the commit MUST also record `keys.first_life(once)` under `life:`,
            between the input and the message.
        [STA-AGAIN] A workflow that has an outcome MUST be restarted in that commit: the records and
            tags are removed, a pass that holds the workflow is fenced, a token higher than all
            before is recorded under `life:`, and the workflow is started as above. Of concurrent
            calls only one restarts, and no call loses the message. The workflow's stream stays, and
            CKP-APPEND-ABOVE holds.
        [STA-REPEAT] A repeat with the same `once` MUST return the first entry and start nothing:
            also when the workflow has finished since and, as in DUR-RESTART-ONCE, been restarted.
        [STA-ENDING] If a pass holds the workflow and `life:ending:<its token>` is recorded, the
            commit that adds the message MUST also release that claim, so that the pass cannot
            `finish`. `deliver` does not release the claim.

        Reason for STA-DELIVER: Without `life:`, the run after a deletion would have the idempotency
        keys of the first run. A workflow that has records may have used its keys already.

        Raises: `NotEncodable`, `NotAsked`.
        """
        ...


@runtime_checkable
class Reviver(Protocol):
    """A store or a joined client that reaches a failed workflow in any queue. Optional."""

    async def revive(self, workflow: str, /) -> bool:
        """Makes a failed workflow due in its own queue, with attempt one.

        Returns whether the workflow had failed.

        [DUR-REVIVE] `revive` MUST work from every queue, and change nothing for a workflow that has
            not failed. `result`, `watch` and `delete` of such a store MUST work from every queue as
            well.
        """
        ...


@runtime_checkable
class Prioritizer(Protocol):
    """For a `Starter` that can change the priority of a workflow after the start. Optional.

    A schedule lives for years, and follows the `ahead=` of the job through this protocol.
    """

    async def prioritize(self, workflow: str, ahead: timedelta, /) -> None:
        """Replaces the `ahead` of a workflow's start. Zero removes the priority.

        [STA-PRIORITIZE] STA-AHEAD MUST hold with the new value for each wakeup that is made after
            the call, also at the end of a pass that is running. A wakeup that exists may keep its
            position. `prioritize` MUST wake nothing, and MUST change nothing for a workflow without
            an input.
        """
        ...
