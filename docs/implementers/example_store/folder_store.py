"""A store in a folder of files: each workflow has one for its claim and a log of its records, and
each queue has one for its wakeups.

It is complete and small, and meant to be read. Every change is made under one lock for the whole
folder, and is committed by replacing a file in one step; the clock is the machine's, which all
processes that share the folder have.

It survives a killed process, but not a power cut, because it does not flush. For that, `fsync` the
log, the new file and their folders before the replacement, and the folder again after it.
"""

import asyncio
import fcntl
import hashlib
import json
import os
import time
from collections.abc import Generator, Iterable
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path
from typing import Never

from durable_core.backend.loop_guard import Home
from durable_core.codec import Coding
from durable_core.contract import (
    CheckpointCodec,
    Delivery,
    Description,
    Entry,
    Pass,
    Recorded,
    Written,
)
from durable_core.errors import Fenced, Misconfigured
from durable_core.keys import (
    INBOX,
    INPUT,
    LIFE,
    OUTCOME,
    check_after,
    check_ahead,
    check_count,
    check_duration,
    check_key,
    check_moment,
    check_once,
    check_skip,
    check_wait,
    check_workflow,
    inbox_key,
    inbox_number,
    stays,
    storable,
)

POLL = timedelta(milliseconds=20)
# seconds that a call may wait for the lock, which a process may hold that stands still
PATIENCE = 2.0
LATEST = datetime.max.replace(tzinfo=UTC).timestamp()


@dataclass
class Record:
    """One record: what the codec made of the value, when, by whom, and the sender's id of an
    entry.
    """

    encoded: str
    at: float
    once: str | None = None
    took: float | None = None
    token: int | None = None
    worker: str = ""


@dataclass
class Workflow:
    """One workflow's file, and the records in the first `size` bytes of its `log`.

    Records are only added, or all removed by `remove_records`: no other change reaches the log.
    `token` is the last one issued; the claim is held while `now < min(seen + alive, until)`.
    """

    records: dict[str, Record] = field(default_factory=dict[str, Record])
    log: str = ""
    size: int = 0
    token: int = 0
    held: bool = False
    fenced: bool = True
    seen: float = 0.0
    alive: float = 0.0
    until: float = 0.0
    worker: str = ""
    # Of the messages that went with a restart: each sender's id with its key, and the highest
    # number.
    sent: dict[str, str] = field(default_factory=dict[str, str])
    gone: int = 0

    def remove_records(self) -> dict[str, Record]:
        """Begin a new log, and return the records of the old one."""
        old = self.records
        self.records, self.log, self.size = {}, "", 0
        return old

    def lapses_at(self) -> float:
        """When the claim lapses, should nothing more be heard of its pass."""
        return min(self.seen + self.alive, self.until)

    def is_current(self, holder: Pass) -> bool:
        """Whether this pass is the last one that was granted, and not fenced since."""
        return not self.fenced and self.token == holder.token


@dataclass
class Wakeup:
    """One workflow's right to run, from `due` on; with a receipt it is taken, and due again then
    unless it is answered.
    """

    due: float
    attempt: int = 1
    lapses: int = 0
    receipt: str | None = None
    newer: bool = False
    reason: str | None = None


class Log:
    """A file with a line for each record. Committed lines never change, so each is read once."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._records: dict[str, Record] = {}
        self._size = 0

    def read(self, size: int) -> dict[str, Record]:
        """Return the records in the committed bytes."""
        with self.path.open("rb") as file:
            if file.seek(0, os.SEEK_END) < size:  # or recorded steps would silently run again
                raise OSError(f"{self.path} has lost records: it had {size} bytes")
            file.seek(self._size)
            for line in file.read(size - self._size).splitlines():
                key, fields = json.loads(line)
                self._records[key] = Record(**fields)
        self._size = size
        return self._records.copy()

    def append(self, size: int, records: Iterable[tuple[str, Record]]) -> int:
        """Add records after the committed bytes, and return the size to commit."""
        lines = "".join(json.dumps(one, default=vars) + "\n" for one in records).encode()
        self.path.parent.mkdir(exist_ok=True)
        with self.path.open("ab") as file:
            file.truncate(size)  # a killed process may have left more
            return size + file.write(lines)


class Folder:
    """The files, and the lock."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._home = Home(f"the store in {path}")
        self._last_log: Log | None = None
        path.mkdir(parents=True, exist_ok=True)

    @contextmanager
    def locked(self) -> Generator[float]:
        """Have the folder alone, among all processes; gives the time, which was read when that was
        so.
        """
        self._home.check()
        ends = time.monotonic() + PATIENCE
        with open(self._path / "lock", "a") as lock:
            while True:
                try:
                    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                except BlockingIOError:
                    if time.monotonic() > ends:
                        raise TimeoutError(
                            f"somebody holds {self._path / 'lock'} for more than {PATIENCE} seconds"
                        ) from None
                    time.sleep(0.001)
            try:
                yield time.time()
            finally:
                # Closing is not enough: a process that was forked meanwhile has the file open too.
                fcntl.flock(lock, fcntl.LOCK_UN)

    @contextmanager
    def workflow(self, name: str) -> Generator[tuple[Workflow, float]]:
        """Change one workflow: what the block makes of it is written when it ends well."""
        path = self._file("workflow", name)
        logs = path.with_suffix(".logs")
        with self.locked() as now:
            text = path.read_text() if path.exists() else "{}"
            workflow = Workflow(**json.loads(text))
            if workflow.log:
                workflow.records = self._log(logs / workflow.log).read(workflow.size)
            old_count = len(workflow.records)

            yield workflow, now

            logged = old_count if workflow.log else 0
            if added := list(islice(workflow.records.items(), logged, None)):
                workflow.log = workflow.log or f"{os.urandom(16).hex()}.jsonl"
                workflow.size = self._log(logs / workflow.log).append(workflow.size, added)
            self._replace(path, text, replace(workflow, records={}))
            for log in logs.glob("*.jsonl"):
                if log.name != workflow.log:  # the previous one, or what a killed process left
                    log.unlink()

    @contextmanager
    def queue(self, name: str) -> Generator[tuple[dict[str, Wakeup], float]]:
        """Change a queue: what the block makes of it is written when it ends well."""
        path = self._file("queue", name)
        with self.locked() as now:
            text = path.read_text() if path.exists() else "{}"
            wakeups = {workflow: Wakeup(**wakeup) for workflow, wakeup in json.loads(text).items()}
            yield wakeups, now
            self._replace(path, text, wakeups)

    def _log(self, path: Path) -> Log:
        if self._last_log is None or self._last_log.path != path:
            self._last_log = Log(path)
        return self._last_log

    def _file(self, kind: str, name: str) -> Path:
        # A digest, because ids may be longer than file names, and differ in what file systems fold.
        return self._path / f"{kind}-{hashlib.sha256(name.encode()).hexdigest()}.json"

    def _replace(self, path: Path, before: str, content: object) -> None:
        after = json.dumps(content, default=vars)
        if after != before:
            fresh = path.with_suffix(".new")
            fresh.write_text(after)
            os.replace(fresh, path)  # in one step: who dies before it has changed nothing


def describe() -> Description:
    """Say what this store promises; it has no effects, no catalog and no joined clients."""
    return Description(
        product="folder",
        version="1",
        survives_kill="yes",
        survives_power_cut="no",
        survives_failover="no",
        transacts=False,
        undoes=False,
        interleaves=False,
        co_commits=False,
        joins=False,
        lists=False,
        poll=POLL,
    )


def moment(at: float) -> datetime:
    """Give an instant of the store's clock."""
    return datetime.fromtimestamp(min(at, LATEST), UTC)


class FolderCheckpointer:
    """Keeps records, and lets one pass at a time write them.

    Note the bare form: it is a `Checkpointer`, and does not inherit from it.
    """

    def __init__(self, path: Path, codec: CheckpointCodec[str] | None = None) -> None:
        self._folder = Folder(path)
        self.coding = Coding(codec, str)

    def roundtrip(self, value: object, /) -> object:
        return self.coding.roundtrip(value)

    def _encoded(self, workflow: str, key: str, value: object) -> str:
        """Encode a value; a refusal comes before anything is done, also of what could not be
        decoded again.
        """
        return self.coding.encode(workflow, key, value)[0]

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        check_workflow(workflow)
        check_skip(skip)
        with self._folder.workflow(workflow) as (kept, _):
            records = dict(list(kept.records.items())[skip:])
        return {
            key: self.coding.decode(workflow, key, record.encoded)
            for key, record in records.items()
        }

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        check_key(holder.workflow, key)
        encoded, decoded = self.coding.encode(holder.workflow, key, value)
        with self._folder.workflow(holder.workflow) as (kept, now):
            if not kept.is_current(holder):
                raise Fenced(holder.workflow, holder.token, key)
            if kept.held:
                kept.seen = now
            record = Record(
                encoded,
                now,
                None,
                None if took is None else took.total_seconds(),
                kept.token,
                kept.worker,
            )
            stored = kept.records.setdefault(key, record).encoded
        return self.coding.recorded(
            holder.workflow, key, decoded, None if stored == encoded else stored
        )

    async def transact(self, holder: Pass, key: str, effect: Never, /) -> object:
        raise Misconfigured(
            "a store in a folder has nothing that could be committed beside a record"
        )

    async def supply(self, workflow: str, key: str, value: object, /) -> Recorded:
        check_key(workflow, key)
        encoded, decoded = self.coding.encode(workflow, key, value)
        with self._folder.workflow(workflow) as (kept, now):
            stored = kept.records.setdefault(key, Record(encoded, now)).encoded
        return self.coding.recorded(workflow, key, decoded, None if stored == encoded else stored)

    async def append(
        self, workflow: str, value: object, /, *, once: str | None = None
    ) -> Entry[object]:
        check_workflow(workflow)
        check_once(once)
        encoded = self._encoded(workflow, INBOX, value)
        with self._folder.workflow(workflow) as (kept, now):
            sent = [
                key
                for key, record in kept.records.items()
                if once is not None and record.once == once
            ]
            if once in kept.sent:
                return Entry(kept.sent[once], self.coding.decode(workflow, INBOX, encoded))
            if sent:
                key = sent[0]
            else:
                key = inbox_key(
                    1
                    + max(
                        kept.gone,
                        *(inbox_number(one) for one in kept.records if one.startswith(INBOX)),
                        0,
                    )
                )
                kept.records[key] = Record(encoded, now, once)
            stored = kept.records[key].encoded
        return Entry(key, self.coding.decode(workflow, key, stored))

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        check_workflow(workflow)
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        with self._folder.workflow(workflow) as (kept, now):
            if kept.held and now < kept.lapses_at():
                # the clock may have been set back: then the window counts from now
                kept.seen = min(kept.seen, now)
                return None
            kept.token += 1
            kept.held, kept.fenced, kept.worker = True, False, storable(worker)
            kept.seen, kept.alive, kept.until = (
                now,
                alive.total_seconds(),
                now + budget.total_seconds(),
            )
            return Pass(workflow, kept.token, moment(now), kept.worker)

    async def extend(self, holder: Pass, budget: timedelta, alive: timedelta, /) -> bool:
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        with self._folder.workflow(holder.workflow) as (kept, now):
            if not (kept.is_current(holder) and kept.held):
                return False
            kept.seen, kept.alive = now, alive.total_seconds()
            kept.until = max(kept.until, now + budget.total_seconds())
            return True

    async def renew(self, holder: Pass, alive: timedelta, /) -> bool:
        check_duration(alive, "alive")
        with self._folder.workflow(holder.workflow) as (kept, now):
            if not (kept.is_current(holder) and kept.held) or now >= kept.until:
                return False
            kept.seen, kept.alive = now, alive.total_seconds()
            return True

    async def release(self, holder: Pass, /) -> None:
        with self._folder.workflow(holder.workflow) as (kept, _):
            if kept.is_current(holder):
                kept.held = False

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        last = check_after(after)
        first = {
            key: self._encoded(holder.workflow, key, given)
            for key, given in ((INPUT, value), (LIFE, holder.token))
        }
        with self._folder.workflow(holder.workflow) as (kept, now):
            if not (kept.is_current(holder) and kept.held) or OUTCOME in kept.records:
                if INPUT in kept.records and kept.records[INPUT].token == holder.token:
                    return  # it has landed before
                raise Fenced(holder.workflow, holder.token, INPUT)
            old = kept.remove_records()
            for key, record in old.items():
                if stays(key, old) or (key.startswith(INBOX) and key > last):
                    kept.records[key] = record
                elif key.startswith(INBOX):
                    kept.gone = max(kept.gone, inbox_number(key))
                    if record.once is not None:
                        kept.sent[record.once] = key
            for key, encoded in first.items():
                kept.records[key] = Record(encoded, now, None, None, kept.token, kept.worker)
            kept.held = False

    async def history(self, workflow: str, /) -> dict[str, Written]:
        check_workflow(workflow)
        with self._folder.workflow(workflow) as (kept, _):
            records = dict(kept.records)
        return {key: self._written(workflow, key, record) for key, record in records.items()}

    def _written(self, workflow: str, key: str, record: Record) -> Written:
        value = self.coding.decode(workflow, key, record.encoded)
        took = None if record.took is None else timedelta(seconds=record.took)
        return Written(value, moment(record.at), took, record.token, record.worker)

    async def discard(self, workflow: str, /) -> int:
        check_workflow(workflow)
        with self._folder.workflow(workflow) as (kept, _):
            count = len(kept.remove_records())
            kept.sent.clear()
            kept.held, kept.fenced = False, True  # the token stays: the next one is larger
            return count

    async def describe(self, /) -> Description:
        return describe()


class FolderScheduler:
    """Says when a workflow may run."""

    def __init__(self, path: Path, queue: str, lease: timedelta) -> None:
        self._folder, self._queue, self._lease = Folder(path), queue, lease

    @property
    def lease(self) -> timedelta:
        return self._lease

    async def now(self, /) -> datetime:
        return moment(time.time())

    async def make_due(
        self, workflow: str, /, *, revive: bool = False, ahead: timedelta = timedelta(0)
    ) -> None:
        check_workflow(workflow)
        check_ahead(ahead)
        with self._folder.queue(self._queue) as (wakeups, now):
            now -= ahead.total_seconds()
            wakeup = wakeups.get(workflow)
            if wakeup is None or (wakeup.reason is not None and revive):
                wakeups[workflow] = Wakeup(now)
            elif wakeup.receipt is not None or wakeup.reason is not None:
                wakeup.newer = True  # another delivery, when the running one is answered
            else:
                wakeup.due = min(wakeup.due, now)

    async def next_delivery(self, wait: timedelta, /) -> Delivery | None:
        ends = time.monotonic() + check_wait(wait).total_seconds()
        while (delivery := self._take()) is None and time.monotonic() < ends:
            await asyncio.sleep(POLL.total_seconds())
        return delivery

    def _take(self) -> Delivery | None:
        with self._folder.queue(self._queue) as (wakeups, now):
            due = [
                (one.due, workflow)
                for workflow, one in wakeups.items()
                if one.reason is None and one.due <= now
            ]
            if not due:
                return None
            was_due, workflow = min(due)
            wakeup = wakeups[workflow]
            lapsed = 0 if wakeup.receipt is None else 1
            receipt = os.urandom(12).hex()
            ends = now + self._lease.total_seconds()
            wakeups[workflow] = Wakeup(
                ends, wakeup.attempt + lapsed, wakeup.lapses + lapsed, receipt
            )
            return Delivery(
                workflow, receipt, wakeup.attempt + lapsed, wakeup.lapses + lapsed, moment(was_due)
            )

    async def renew(self, delivery: Delivery, /) -> Delivery:
        with self._folder.queue(self._queue) as (wakeups, now):
            wakeup = wakeups.get(delivery.workflow)
            if wakeup is not None and wakeup.receipt == delivery.receipt:
                wakeup.due = now + self._lease.total_seconds()
        return delivery

    async def wake_at(
        self, delivery: Delivery, when: datetime, /, *, attempt: int = 1, lapses: int = 0
    ) -> None:
        due = check_moment(when, "when").timestamp()
        check_count(attempt, lapses)
        with self._folder.queue(self._queue) as (wakeups, now):
            wakeup = wakeups.get(delivery.workflow)
            if wakeup is not None and wakeup.receipt == delivery.receipt:
                wakeups[delivery.workflow] = Wakeup(
                    min(due, now) if wakeup.newer else due, attempt, lapses
                )

    async def done(self, delivery: Delivery, /) -> None:
        with self._folder.queue(self._queue) as (wakeups, now):
            wakeup = wakeups.get(delivery.workflow)
            if wakeup is not None and wakeup.receipt == delivery.receipt:
                del wakeups[delivery.workflow]
                if wakeup.newer:
                    wakeups[delivery.workflow] = Wakeup(now)

    async def give_up(self, delivery: Delivery, reason: str, /) -> None:
        with self._folder.queue(self._queue) as (wakeups, _):
            wakeup = wakeups.get(delivery.workflow)
            if wakeup is not None and wakeup.receipt == delivery.receipt:
                wakeup.receipt, wakeup.reason = None, storable(reason)

    async def given_up(self, workflow: str, /) -> str | None:
        check_workflow(workflow)
        with self._folder.queue(self._queue) as (wakeups, _):
            return wakeups[workflow].reason if workflow in wakeups else None

    async def cancel(self, workflow: str, /) -> None:
        check_workflow(workflow)
        with self._folder.queue(self._queue) as (wakeups, _):
            wakeups.pop(workflow, None)

    async def describe(self, /) -> Description:
        return describe()
