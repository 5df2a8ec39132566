"""Whether a store keeps what it acknowledges, and whether it answers quickly enough."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from statistics import median
from typing import Literal, TypeAlias

from durable_console._service import formatting, queries
from durable_core import Store
from durable_core.contract import State, Word, WorkerSeen

Verdict: TypeAlias = Literal["good", "note", "bad", "unknown"]

_SKEW = timedelta(seconds=5)
_SLOW = 0.05
_TRIES = 20
_REDIS = "set appendonly to yes, appendfsync to always and no-appendfsync-on-rewrite to no"
_REMEDIES = {
    "Redis": _REDIS,
    "Valkey": _REDIS,
    "PostgreSQL": "set fsync, full_page_writes and synchronous_commit to on",
    "SQLite": 'open the file with synchronous="FULL"',
}


@dataclass(frozen=True, slots=True)
class Finding:
    """One thing that was looked at, and what to do where it is bad."""

    verdict: Verdict
    said: str


async def examined(store: Store) -> list[Finding]:
    """Checks a store as it is configured now.

    The store is open, so its schema fits and its isolation and eviction settings are safe.
    Otherwise it would have refused to open.
    """
    described = await store.describe()
    workers = await store.workers()
    counts = await store.counts()
    remedy = _REMEDIES.get(described.product, "see the settings in the store's documentation")
    found = [
        Finding(
            "good",
            f"{described.product} {described.version} opened: schema, isolation and eviction are "
            "as they have to be",
        ),
        _check_durability(described.survives_kill, "the crash of its process", remedy),
        _check_durability(described.survives_power_cut, "a power cut", remedy),
        *await _check_latency_and_clock(store),
        await _check_backlog(store, workers, counts),
        *_check_versions(workers, await store.scheduler.now()),
    ]
    if described.product != "SQLite":  # no other server can take over a file
        elsewhere = "this matters only where another server may take over"
        found.append(
            _check_durability(described.survives_failover, "a failover", elsewhere, lost="note")
        )
    if (asking := await queries.asking(store, counts)).workflows or not asking.are_all:
        found.append(Finding("note", f"{asking}: `durable list --asking` shows which"))
    return found


async def _check_latency_and_clock(store: Store) -> list[Finding]:
    """Checks how quickly the store answers, and how far its clock is from this machine's."""
    times: list[float] = []
    skews: list[timedelta] = []
    for _ in range(_TRIES):
        began = time.perf_counter()
        now = await store.scheduler.now()
        times.append(time.perf_counter() - began)
        skews.append(abs(now - datetime.fromtimestamp(time.time(), UTC)))  # noqa: TID251 the two clocks are what is compared
    return [_rate_latency(median(times)), _rate_skew(min(skews))]


def _rate_latency(seconds: float) -> Finding:
    measured = f"it answers in {seconds * 1000:.1f} ms"
    if seconds > _SLOW:
        return Finding("bad", f"{measured}: every step waits for that")
    return Finding("good", measured)


def _rate_skew(skew: timedelta) -> Finding:
    measured = f"its clock is {formatting.length(skew)} from this machine's"
    if skew > _SKEW:
        return Finding("bad", f"{measured}: sleeps end by the store's clock, so set it right")
    return Finding("good", measured)


async def _check_backlog(
    store: Store, workers: Sequence[WorkerSeen], counts: Mapping[State, int]
) -> Finding:
    """Checks whether anybody takes what is due."""
    now = await store.scheduler.now()
    late = await queries.late(store, limit=1)
    heard = f"{formatting.count(len(workers), 'worker')} heard of in the last five minutes"
    due = formatting.count(counts["due"], "workflow is", "workflows are")
    if late:
        waits = f"{late[0].workflow} should have run {formatting.relative(late[0].due or now, now)}"
        return Finding("bad", f"{waits}, and {due} due; {heard}")
    if counts["due"] and not workers:
        return Finding("bad", f"{due} due, and no worker runs; {heard}")
    if retrying := counts["retrying"]:
        again = formatting.count(retrying, "workflow is", "workflows are")
        return Finding(
            "note",
            f"nothing is late; {again} tried again: `durable list --stuck` says why; {heard}",
        )
    return Finding("good", f"nothing is late; {heard}")


def _check_versions(workers: Sequence[WorkerSeen], now: datetime) -> list[Finding]:
    """Checks whether all workers run the same program, where their names say which: `web-1@2.4`."""
    names = [one.worker for one in workers if one.holds or now - one.at < queries.SILENT]
    found = Counter(name.rpartition("@")[2] for name in names if "@" in name)
    said = ", ".join(
        f"{formatting.count(number, 'worker')} of version {version}"
        for version, number in sorted(found.items())
    )
    if not found:
        return []
    return [Finding("note" if len(found) > 1 else "good", f"{said}, heard of in the last minutes")]


def _check_durability(word: Word, what: str, remedy: str, *, lost: Verdict = "bad") -> Finding:
    match word:
        case "yes":
            return Finding("good", f"what it acknowledged survives {what}")
        case "no":
            return Finding(lost, f"what it acknowledged may be lost in {what}: {remedy}")
        case "unknown":
            return Finding(
                "unknown", f"whether what it acknowledged survives {what}: the store may not say"
            )
