"""The worker's side of `LineTurn`."""

from collections.abc import Awaitable, Mapping
from datetime import datetime
from functools import partial
from itertools import takewhile
from typing import cast

from durable_core import keys
from durable_core.contract import Durable, Filer, Wait
from durable_core.history.sealing import CODEC_NOTE
from durable_flow.runtime._engine.passes import prepare_restart
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.events import PassBegan, PassEnded, notify
from durable_flow.runtime.history._entities import DELETES
from durable_flow.runtime.hooks._entities import Histories, LineRestart
from durable_flow.runtime.hooks.note import Notes
from durable_flow.runtime.worker._settings import WorkerSettings, may_log_messages
from durable_flow.runtime.worker._turn.lease import Lease


class WorkersTurn:
    """Implements `LineTurn`.

    Attributes:
        has_ended: Whether `file_and_restart` has ended the turn.
    """

    def __init__(
        self, served: object, settings: WorkerSettings, lease: Lease, records: Records
    ) -> None:
        self.notes: Records = records
        self.store: Durable = settings.durable
        self.served: object = served
        self.due: datetime | None = lease.turn.delivery.due
        self.lapses: int = lease.turn.delivery.lapses
        self.may_log_messages: bool = may_log_messages(settings)
        self.has_ended: bool = False
        self._filer = cast("Filer", settings.durable)  # the line asks `files` first
        self._settings = settings
        self._lease = lease
        records.claim.store = self.store  # as a pass does for a request

    @property
    def first_records(self) -> Mapping[str, object]:
        return {CODEC_NOTE: None} if self._settings.sealer.looks_like_json else {}

    def count_kept(self) -> int:
        records = self.notes
        if records.backlog is not None:
            return len(records.backlog.messages)
        if keys.LIFE not in records:
            return 0
        before_restart = takewhile(keys.LIFE.__ne__, records)
        return sum(key.startswith(keys.INBOX) for key in before_restart)

    async def file(self, markers: Mapping[str, object], finished: Histories, /) -> bool:
        claim = self.notes.claim
        sent = claim.monotonic()
        if not await claim.insist(None, partial(self._filer.file, claim.holder, markers, finished)):
            return False
        claim.wrote(sent)
        self.notes.since.update(markers)
        return True

    async def file_and_restart(
        self, restart: LineRestart, finished: Histories, wait: Wait, /
    ) -> bool:
        memory, after = restart
        await prepare_restart(self.store, self.notes, None, after)
        waiting = self._settings.sealer.seal_waits([wait])

        def send() -> Awaitable[bool]:
            turn = self._lease.turn  # which a heartbeat may have replaced since the last try
            return self._filer.file_and_restart(
                turn, memory, self.first_records, finished, wait.due, after=after, waiting=waiting
            )

        self.has_ended = await self._lease.claim.insist(None, send)
        return self.has_ended

    def announce(self, request: str, /) -> None:
        if (observer := self._settings.observer) is not None:
            token = self._lease.turn.holder.token
            notify(observer, PassBegan(request, token, 1))
            notify(observer, PassEnded(request, token, "completed"))

    async def delete_request(self, request: str, /) -> None:
        await delete_request(self.store, self.notes, request)


async def delete_request(store: Durable, notes: Notes, request: str) -> None:
    """Deletes a request of an entity, unless the claim of `notes` was replaced.

    Another pass may have made that request the receipt of a message. Each try asks the store with
    a marker, because a deletion ends a claim early, and a paused machine's clock may stand still.
    """

    async def fence_and_delete() -> None:
        await notes.note(DELETES, None)
        await notes.check_claim()  # the marker's reply may have come after a stall
        with notes.crossing():
            await store.delete(request)

    await notes.claim.insist(None, fence_and_delete)
