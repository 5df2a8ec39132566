"""What workers announce about themselves."""

import json
from collections.abc import Sequence
from datetime import datetime, timedelta

from durable_core.backend.microseconds import micros
from durable_core.backend.names import ROSTER_PERIOD, storable_names
from durable_core.contract import Roster, WorkerProfile
from durable_core.keys import check_limit, check_wait, storable
from durable_redis._coding import moment, parts, text
from durable_redis._connection import Reply
from durable_redis._schema import Layout
from durable_redis._server import Server


class RedisRoster:
    """The profiles of the workers of a namespace. They are in its first partition."""

    _server: Server
    _layout: Layout

    async def announce(
        self, worker: str, concurrency: int, names: Sequence[str] | None, keep: timedelta, /
    ) -> None:
        """Stores the profile of a worker of the store's queue. [CAT-ANNOUNCE]"""
        check_limit(concurrency, "concurrency")
        profile = json.dumps([concurrency, storable_names(names), micros(check_wait(keep, "keep"))])
        field = f"{storable(worker)}\0{self._layout.queue}"
        keys = self._layout.of_roster()
        await self._server.run("announce", keys, field, profile, micros(ROSTER_PERIOD))

    async def roster(self, /) -> Sequence[WorkerProfile]:
        """Returns the profiles that workers have announced lately. [CAT-ROSTER]"""
        reply = await self._server.run("roster", self._layout.of_roster(), micros(ROSTER_PERIOD))
        now, found = parts(reply)
        profiles = [_profile(moment(now), *parts(one)) for one in parts(found)]
        return sorted(profiles, key=lambda one: (one.worker, one.queue))


def _profile(now: datetime, field: Reply, announced: Reply, stored: Reply) -> WorkerProfile:
    worker, _, queue = text(field).partition("\0")
    concurrency, names, keep = json.loads(text(stored))
    at = moment(announced)
    is_active = keep > 0 and now - at < timedelta(microseconds=keep)
    return WorkerProfile(
        worker, queue, concurrency, None if names is None else tuple(names), at, is_active
    )


_: type[Roster] = RedisRoster
