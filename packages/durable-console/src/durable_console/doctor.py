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
_MEND = {
    "Redis": _REDIS,
    "Valkey": _REDIS,
    "PostgreSQL": "set fsync, full_page_writes and synchronous_commit to on",
    "SQLite": 'open the file with synchronous="FULL"',
}
_SLOWLY = ": every step waits for that"
_APART = ": sleeps end by the store's clock, so set it right"


@dataclass(frozen=True, slots=True)
class Finding:
    """One thing that was looked at, and what to do where it is bad."""

    verdict: Verdict
    said: str


async def examined(store: Store) -> list[Finding]:
    """Looks at a store as it is configured now.

    The store is open, so its schema fits and its isolation and eviction settings are safe.
    Otherwise it would have refused to open.
    """
    described, workers, counts = await store.describe(), await store.workers(), await store.counts()
    mend = _MEND.get(described.product, "see the settings in the store's documentation")
    found = [
        Finding(
            "good",
            f"{described.product} {described.version} opened: schema, isolation and eviction are "
            "as they have to be",
        ),
        _kept(described.survives_kill, "the crash of its process", mend),
        _kept(described.survives_power_cut, "a power cut", mend),
        *await _answers(store),
        await _worked(store, workers, counts),
        *_versions(workers, await store.scheduler.now()),
    ]
    if described.product != "SQLite":  # no other server can take over a file
        elsewhere = "this matters only where another server may take over"
        found.append(_kept(described.survives_failover, "a failover", elsewhere, lost="note"))
    if (asking := await queries.asking(store, counts)).workflows or not asking.are_all:
        found.append(Finding("note", f"{asking}: `durable list --asking` shows which"))
    return found


async def _answers(store: Store) -> list[Finding]:
    """Looks how quickly the store answers, and how far its clock is from this machine's."""
    times: list[float] = []
    skews: list[timedelta] = []
    for _ in range(_TRIES):
        began = time.perf_counter()
        now = await store.scheduler.now()
        times.append(time.perf_counter() - began)
        skews.append(abs(now - datetime.fromtimestamp(time.time(), UTC)))  # noqa: TID251 the two clocks are what is compared
    is_slow, is_apart = median(times) > _SLOW, min(skews) > _SKEW
    return [
        Finding(
            "bad" if is_slow else "good",
            f"it answers in {median(times) * 1000:.1f} ms" + _SLOWLY * is_slow,
        ),
        Finding(
            "bad" if is_apart else "good",
            f"its clock is {formatting.length(min(skews))} from this machine's" + _APART * is_apart,
        ),
    ]


async def _worked(
    store: Store, workers: Sequence[WorkerSeen], counts: Mapping[State, int]
) -> Finding:
    """Looks whether anybody takes what is due."""
    now, late = await store.scheduler.now(), await queries.late(store, limit=1)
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


def _versions(workers: Sequence[WorkerSeen], now: datetime) -> list[Finding]:
    """Looks whether all workers run the same program, where their names say which: `web-1@2.4`."""
    names = [one.worker for one in workers if one.holds or now - one.at < queries.SILENT]
    found = Counter(name.rpartition("@")[2] for name in names if "@" in name)
    said = ", ".join(
        f"{formatting.count(number, 'worker')} of version {version}"
        for version, number in sorted(found.items())
    )
    return (
        [Finding("note" if len(found) > 1 else "good", f"{said}, heard of in the last minutes")]
        if found
        else []
    )


def _kept(word: Word, what: str, mend: str, *, lost: Verdict = "bad") -> Finding:
    match word:
        case "yes":
            return Finding("good", f"what it acknowledged survives {what}")
        case "no":
            return Finding(lost, f"what it acknowledged may be lost in {what}: {mend}")
        case "unknown":
            return Finding(
                "unknown", f"whether what it acknowledged survives {what}: the store may not say"
            )
