"""What an entity's line sees of the worker that runs it."""

from collections.abc import Awaitable, Mapping
from typing import cast

from durable_core._engine.passes import prepare_restart
from durable_core._engine.records.records import Records
from durable_core.contract import Delivery, Filer, Wait
from durable_core.events import PassBegan, PassEnded, notify
from durable_core.history.sealing import CODEC_NOTE
from durable_core.worker._lease import Lease
from durable_core.worker._settings import WorkerSettings


class WorkersTurn:
    """What a line needs of the worker that has taken it.

    Attributes:
        served: What the worker calls for a request: the entity, or a wrapper of the application.
        has_ended: Whether `file_and_restart` has ended the turn.
    """

    def __init__(
        self, served: object, settings: WorkerSettings, lease: Lease, records: Records
    ) -> None:
        self.served: object = served
        self.has_ended: bool = False
        self._settings = settings
        self._lease = lease
        self._records = records

    @property
    def delivery(self) -> Delivery:
        """The wakeup of the line."""
        return self._lease.turn.delivery

    @property
    def first_records(self) -> dict[str, object]:
        """What this worker would record before a first pass. [RUN-CODEC-NOTE]"""
        return {CODEC_NOTE: None} if self._settings.sealer.looks_like_json else {}

    async def file_and_restart(
        self, value: object, finished: Mapping[str, Mapping[str, object]], after: str, wait: Wait
    ) -> bool:
        """Is `Filer.file_and_restart`. If it returns true, the line returns `wait` immediately."""
        await prepare_restart(self._settings.durable, self._records, None, after)
        store = cast("Filer", self._settings.durable)  # the line has asked `files`
        waiting = self._settings.sealer.seal_waits([wait])

        def send() -> Awaitable[bool]:
            turn = self._lease.turn  # which a heartbeat may have replaced since the last try
            return store.file_and_restart(
                turn, value, self.first_records, finished, wait.due, after=after, waiting=waiting
            )

        self.has_ended = await self._lease.claim.insist(None, send)
        return self.has_ended

    def announce(self, request: str) -> None:
        """Gives the observer the events of a request that the line has filed."""
        if (observer := self._settings.observer) is not None:
            token = self._lease.turn.holder.token
            notify(observer, PassBegan(request, token, 1))
            notify(observer, PassEnded(request, token, "completed"))
