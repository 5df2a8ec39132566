"""Moves the rows, and verifies both stores before the commit."""

import asyncio
import hashlib
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import AbstractContextManager, aclosing
from dataclasses import dataclass

from durable_console._service.copying import checks
from durable_console._service.copying.backends import Batch, Source, Target
from durable_core.errors import Misconfigured

# Takes the name of a stage and its number of rows. What it yields takes the size of each batch.
type Progress = Callable[[str, int], AbstractContextManager[Callable[[int], object]]]

_PATIENCE = 900.0  # the most seconds between two batches, before the copy times out


@dataclass(frozen=True, slots=True)
class Copied:
    """What the target has committed. `open_queues` are those of unfinished workflows."""

    workflows: int
    records: int
    open_queues: Sequence[str]
    paused_queues: Sequence[str]


class _Tally:
    """Counts and checksums of the rows of one read of a store. Row order does not affect them."""

    def __init__(self) -> None:
        self.rows = Counter[str]()
        self.checksums = Counter[str]()
        self.lasting_checksums = Counter[str]()
        self.workflows = 0
        self.paused_queues = list[str]()

    def add(self, batch: Batch) -> None:
        kind, rows, is_lasting = batch
        hashes = (hashlib.blake2b(repr(row).encode(), digest_size=16).digest() for row in rows)
        checksum = sum(map(int.from_bytes, hashes))
        self.rows[kind] += len(rows)
        self.checksums[kind] += checksum
        if is_lasting:
            self.lasting_checksums[kind] += checksum
        if kind == "record":
            self.workflows += sum(position == 1 for _, position, *_ in rows)
        elif kind == "paused":
            self.paused_queues += [str(queue) for (queue,) in rows]


async def copy(source: Source, target: Target, progress: Progress) -> Copied:
    """Copies all rows in one transaction, so that the target gets everything or nothing.

    Raises: `Misconfigured`, `SchemaMismatch`, `TimeoutError`.
    """
    deadline = asyncio.timeout(_PATIENCE)
    try:
        async with deadline:
            return await _Transfer(source, target, progress, deadline).run()
    except TimeoutError:
        if not deadline.expired():
            raise
        raise TimeoutError(
            f"the copy has made no progress for {_PATIENCE:.0f} s: check both stores, and repeat it"
        ) from None


class _Transfer:
    def __init__(
        self, source: Source, target: Target, progress: Progress, deadline: asyncio.Timeout
    ) -> None:
        self._source = source
        self._target = target
        self._progress = progress
        self._deadline = deadline
        self._sent = _Tally()

    async def run(self) -> Copied:
        source, target, sent = self._source, self._target, self._sent
        total = await source.estimate_rows()
        if total == 0:
            raise Misconfigured("the source has no workflows: check its URL and --from-option")
        await checks.check_is_stopped(source.store, "source")
        if target.store is not None:
            await checks.check_is_stopped(target.store, "target")
        await checks.check_clocks(source, target)

        async with (
            aclosing(source.read()) as batches,
            aclosing(self._tallied(batches, sent, "copying", total)) as tallied,
        ):
            open_queues = await target.fill(tallied, self._verify)
        return Copied(sent.workflows, sent.rows["record"], open_queues, sorted(sent.paused_queues))

    async def _verify(self, written: AsyncIterator[Batch]) -> None:
        found = await self._reread(written, "verifying the target")
        if kinds := _differences(found.checksums, self._sent.checksums):
            raise Misconfigured(
                f"the target has changed rows that it was given ({kinds}), so nothing was copied: "
                "look for triggers on its tables"
            )
        async with aclosing(self._source.read()) as batches:
            found = await self._reread(batches, "verifying the source")
        if kinds := _differences(found.lasting_checksums, self._sent.lasting_checksums):
            raise Misconfigured(
                f"the source has changed during the copy ({kinds}), so nothing was copied: stop "
                "all workers and clients"
            )
        await checks.check_is_stopped(self._source.store, "source")

    async def _reread(self, batches: AsyncIterator[Batch], stage: str) -> _Tally:
        tally = _Tally()
        async for _ in self._tallied(batches, tally, stage, self._sent.rows.total()):
            pass
        return tally

    async def _tallied(
        self, batches: AsyncIterator[Batch], tally: _Tally, stage: str, total: int
    ) -> AsyncGenerator[Batch]:
        with self._progress(stage, total) as advance:
            async for batch in batches:
                self._deadline.reschedule(asyncio.get_running_loop().time() + _PATIENCE)
                tally.add(batch)
                yield batch
                _, rows, _ = batch
                advance(len(rows))
            advance(max(total - tally.rows.total(), 0))  # the total may be an estimate


def _differences(one: Counter[str], other: Counter[str]) -> str:
    """Names the kinds of rows whose checksums differ."""
    return ", ".join(kind for kind in sorted({*one, *other}) if one[kind] != other[kind])
