"""`DirectTurn`: lets a feature do a workflow's work itself, with no pass and so with no replay."""

from collections.abc import Awaitable, Mapping
from datetime import datetime
from functools import partial
from itertools import takewhile
from typing import cast

from durable_core import keys
from durable_core.contract import Durable, Filer, Wait
from durable_core.history.sealing import CODEC_NOTE
from durable_flow.runtime._engine.passes import prepare_restart
from durable_flow.runtime.events import PassBegan, PassEnded, notify
from durable_flow.runtime.hooks.note import Notes
from durable_flow.runtime.worker._features.view import TurnView

type Histories = Mapping[str, Mapping[str, object]]
"""All records of some finished workflows, by their ids."""


class DirectTurn:
    """What `Feature.replace_pass` needs to write records, and to begin its workflow again.

    Attributes:
        notes: The records. They lack the marker with which this turn has begun.
        served: The worker's function for the workflow, which may be a wrapper of the application.
        due: When this delivery became due, which was the workflow's position in the queue.
        lapses: How many leases have expired in a row before this turn.
        may_log_messages: Whether the log may show the message of an exception.
        has_ended: Whether `file_and_restart` has ended the turn.
    """

    def __init__(self, turn: TurnView) -> None:
        self._records = turn.engines_records
        self._settings = turn.settings
        self._lease = turn.lease
        # Callers of `file` check first that the store is a `Filer`.
        self._filer = cast("Filer", turn.store)
        self.notes: Notes = self._records
        self.store: Durable = turn.store
        self.served: object = turn.function
        self.due: datetime | None = turn.lease.turn.delivery.due
        self.lapses: int = turn.lease.turn.delivery.lapses
        self.may_log_messages: bool = turn.may_log_messages
        self.has_ended: bool = False
        self._records.claim.store = self.store  # normally the pass sets this, but none runs here

    @property
    def first_records(self) -> Mapping[str, object]:
        """What the worker would record before the first pass of a workflow. [RUN-CODEC-NOTE]"""
        return {CODEC_NOTE: None} if self._settings.sealer.looks_like_json else {}

    def count_kept(self) -> int:
        """Returns how many unread messages the last restart has carried over into this run."""
        records = self._records
        if records.backlog is not None:
            return len(records.backlog.messages)
        if keys.LIFE not in records:
            return 0
        before_restart = takewhile(keys.LIFE.__ne__, records)
        return sum(key.startswith(keys.INBOX) for key in before_restart)

    def mark_as_read(self, upto: str, /) -> None:
        """Tells the worker the key of the last message that has been handled."""
        self._records.read_upto = upto

    async def file(self, markers: Mapping[str, object], finished: Histories, /) -> bool:
        """Writes `markers` and whole finished workflows in one commit, with `Filer.file`.

        Returns whether the store has accepted them. If so, `notes` has the markers too.
        """
        claim = self._records.claim
        sent = claim.monotonic()
        if not await claim.insist(None, partial(self._filer.file, claim.holder, markers, finished)):
            return False
        claim.wrote(sent)
        self._records.since.update(markers)
        return True

    async def file_and_restart(
        self, restart: tuple[object, str], finished: Histories, wait: Wait, /
    ) -> bool:
        """Writes finished workflows and restarts this one, with `Filer.file_and_restart`.

        If it returns true, the turn has ended, and the workflow is paused on `wait`. `restart` has
        the next input, and the key of the last message that has been handled.
        """
        given, after = restart
        await prepare_restart(self.store, self._records, None, after)
        waiting = self._settings.sealer.seal_waits([wait])

        def send() -> Awaitable[bool]:
            turn = self._lease.turn  # read on each try, since a heartbeat may replace it
            return self._filer.file_and_restart(
                turn, given, self.first_records, finished, wait.due, after=after, waiting=waiting
            )

        self.has_ended = await self._lease.claim.insist(None, send)
        return self.has_ended

    def announce(self, workflow: str, /) -> None:
        """Tells the observer that a workflow written by `file` has begun and completed."""
        if (observer := self._settings.observer) is not None:
            token = self._lease.turn.holder.token
            notify(observer, PassBegan(workflow, token, 1))
            notify(observer, PassEnded(workflow, token, "completed"))
