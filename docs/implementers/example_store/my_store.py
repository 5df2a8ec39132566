"""A starter store: it has every required method, and breaks many clauses."""

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any, Never

from durable_core.contract import Delivery, Description, Entry, Pass, Recorded, Written

NO_PROMISES = Description(
    product="dict",
    version="0",
    survives_kill="no",
    survives_power_cut="no",
    survives_failover="no",
    transacts=False,
    undoes=False,
    interleaves=False,
    co_commits=False,
    joins=False,
    lists=False,
    poll=timedelta(0),
)


def now() -> datetime:
    return datetime.now(UTC)


class DictCheckpointer:
    def __init__(self, data: dict[str, Any]) -> None:
        self.records = data.setdefault("records", {})
        self.claims = data.setdefault("claims", {})

    def roundtrip(self, value: object, /) -> object:
        return value

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        return dict(list(self.records.get(workflow, {}).items())[skip:])

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        self.records.setdefault(holder.workflow, {})[key] = value
        return Recorded(value, True)

    async def transact(self, holder: Pass, key: str, effect: Never, /) -> object:
        raise NotImplementedError

    async def supply(self, workflow: str, key: str, value: object, /) -> Recorded:
        self.records.setdefault(workflow, {})[key] = value
        return Recorded(value, True)

    async def append(
        self, workflow: str, value: object, /, *, once: str | None = None
    ) -> Entry[object]:
        records = self.records.setdefault(workflow, {})
        key = f"inbox:{len(records):020d}"
        records[key] = value
        return Entry(key, value)

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        token, held_until = self.claims.get(workflow, (0, now()))
        if now() < held_until:
            return None
        self.claims[workflow] = token + 1, now() + alive
        return Pass(workflow, token + 1, now())

    async def extend(self, holder: Pass, budget: timedelta, alive: timedelta, /) -> bool:
        return await self.renew(holder, alive)

    async def renew(self, holder: Pass, alive: timedelta, /) -> bool:
        self.claims[holder.workflow] = holder.token, now() + alive
        return True

    async def release(self, holder: Pass, /) -> None:
        self.claims[holder.workflow] = holder.token, now()

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        self.records[holder.workflow] = {"input": value}
        await self.release(holder)

    async def history(self, workflow: str, /) -> dict[str, Written]:
        return {key: Written(value, now()) for key, value in self.records.get(workflow, {}).items()}

    async def discard(self, workflow: str, /) -> int:
        return len(self.records.pop(workflow, {}))

    async def describe(self, /) -> Description:
        return NO_PROMISES


class DictScheduler:
    def __init__(self, data: dict[str, Any], lease: timedelta) -> None:
        self.due = data.setdefault("due", [])
        self.lease = lease

    async def now(self, /) -> datetime:
        return now()

    async def make_due(
        self, workflow: str, /, *, revive: bool = False, ahead: timedelta = timedelta(0)
    ) -> None:
        self.due.append(workflow)

    async def next_delivery(self, wait: timedelta, /) -> Delivery | None:
        if not self.due:  # a caller that polls must not block the event loop
            await asyncio.sleep(min(wait.total_seconds(), 0.01))
        return Delivery(self.due.pop(0), "receipt", 1, 0, now()) if self.due else None

    async def renew(self, delivery: Delivery, /) -> Delivery:
        return delivery

    async def wake_at(
        self, delivery: Delivery, when: datetime, /, *, attempt: int = 1, lapses: int = 0
    ) -> None:
        self.due.append(delivery.workflow)

    async def done(self, delivery: Delivery, /) -> None:
        pass

    async def give_up(self, delivery: Delivery, reason: str, /) -> None:
        pass

    async def given_up(self, workflow: str, /) -> str | None:
        return None

    async def cancel(self, workflow: str, /) -> None:
        pass

    async def describe(self, /) -> Description:
        return NO_PROMISES
