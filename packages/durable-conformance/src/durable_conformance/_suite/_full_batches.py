"""The writes that take a collection, with as many items as the engine sends."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

from durable_conformance._models.programs.model import find, has_method
from durable_conformance._models.programs.table import FILINGS
from durable_conformance._suite._common import begun, for_each
from durable_conformance._suite._edges import OVER_A_PAGE
from durable_conformance._suite._ever_later import Call
from durable_conformance._suite._subjects import LARGE, sized
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import Broken, leaves
from durable_core.contract import Durable, Turn, Wait
from durable_core.keys import INPUT, MAX_TAGS, MOST_SHOWN, OUTCOME

MOST_STARTS = 500  # the most starts that a client sends in one call
_MOST_FILED = 120  # more finished workflows than an entity adds in one commit
_HEAVY = 24  # this many large values make a request of over 2 MB
_SAMPLE = 12
_FEW = 10  # a batch size that every store accepts


def sample_of[T](items: Sequence[T]) -> list[T]:
    """Returns the first item, the last, and some that are spread between them."""
    return [*items[: -1 : max(1, len(items) // _SAMPLE)], items[-1]]


async def with_largest_batch(
    bench: Bench, method: str, most: int, check: Callable[[int], Awaitable[object]]
) -> None:
    """Runs a check with `most` items, or with fewer while the store raises. See ANY-MANY."""
    count = most
    while count > _FEW:
        try:
            await check(count)
        except Broken as broken:
            if not _is_an_error_of_the_store(broken.__cause__):
                raise
        except Exception as raised:
            if not _is_an_error_of_the_store(raised):
                raise
        else:
            return
        bench.leave_out(f"{method} with {most:,} items", "since the store raises for so many")
        count //= 5
    await check(_FEW)


def _is_an_error_of_the_store(raised: BaseException | None) -> bool:
    if raised is None:
        return False
    return not any(isinstance(one, (Broken, TimeoutError)) for one in leaves(raised))


@dataclass(frozen=True)
class Batch:
    """One write of a pass, which must be one commit.

    Attributes:
        count: Counts how much of the write is stored, in each place that it goes to.
        whole: What `count` returns after the write. Before it, each number is zero.
        filed: The ids of the finished workflows that the write adds.
    """

    name: str
    turn: Turn
    call: Call
    count: Callable[[], Awaitable[list[int]]]
    whole: list[int]
    filed: Sequence[str] = ()


type Prepare = Callable[[], Awaitable[Batch]]


async def filing(
    bench: Bench, method: str, size: int = 0, *, most: int = _MOST_FILED, last: object = 1
) -> Batch:
    """Prepares a large call of `Filer`. `last` is the outcome of the last workflow in it."""
    turn, count = await begun(bench), _HEAVY if size else most
    records = {f"own {number}": number for number in range(count)}
    filed = [bench.workflow("filed") for _ in range(count)]
    finished = {one: {INPUT: sized(1, size), OUTCOME: 1} for one in filed}
    finished[filed[-1]] |= {OUTCOME: last}
    sample = sample_of(filed)

    async def call(store: Durable[object]) -> object:
        if method == "file":
            return await find(store, method)(turn.holder, records, finished)
        return await find(store, method)(turn, 2, records, finished, None)

    async def count_records() -> list[int]:
        own = await bench.checkpointer.load(turn.holder.workflow)
        others = await for_each(sample, bench.checkpointer.load)
        has_restarted = int(own.get(INPUT) != 1)
        return [
            has_restarted,
            len(own.keys() & records),
            *(len(one.keys() & {INPUT, OUTCOME}) for one in others),
        ]

    name = f"{method} of {count} workflows" + (f" with {size:,} characters each" if size else "")
    whole = [int(method != "file"), count, *[2] * len(sample)]
    return Batch(name, turn, call, count_records, whole, filed)


def filings_of(bench: Bench, sizes: Sequence[int] = (0, LARGE)) -> list[Prepare]:
    """Returns functions that prepare `file` and `file_and_restart` with each value size."""
    return [partial(filing, bench, method, size) for method in FILINGS for size in sizes]


async def _tagging(bench: Bench, count: int) -> Batch:
    turn, tags = await begun(bench), {f"tag {number}": "1" for number in range(count)}

    async def count_tags() -> list[int]:
        return [len(await find(bench.durable, "tags_of")(turn.holder.workflow))]

    async def call(store: Durable[object]) -> object:
        return await find(store, "tag")(turn.holder, tags)

    return Batch(f"tag with {count} tags", turn, call, count_tags, [count])


async def _publishing(bench: Bench, count: int) -> Batch:
    turn = await begun(bench)

    async def count_entries() -> list[int]:
        after = total = 0
        while page := await bench.streams.published(turn.holder.workflow, after=after):
            after, total = page[-1].number, total + len(page)
        return [total]

    async def call(store: Durable[object]) -> object:
        return await find(store, "checkpointer.publish")(turn.holder, "step", list(range(count)))

    return Batch(f"publish of {count:,} entries", turn, call, count_entries, [count])


async def _pausing(bench: Bench, count: int) -> Batch:
    turn = await begun(bench)
    waits = [Wait("value", f"key {number}", None) for number in range(count)]

    async def count_waits() -> list[int]:
        (row,) = await bench.catalog.workflows(prefix=turn.holder.workflow, limit=1)
        return [int(row.state == "waiting"), len(row.waiting)]

    async def call(store: Durable[object]) -> None:
        await store.pause(turn, None, waiting=waits)

    return Batch(f"pause with {count} waits", turn, call, count_waits, [1, count])


async def check_other_batches(
    bench: Bench, check: Callable[[Prepare], Awaitable[object]], *, with_a_pause: bool = False
) -> None:
    """Runs a check for each of the store's batch writes, other than those of `Filer`."""
    if has_method(bench, "tag"):
        await check(partial(_tagging, bench, MAX_TAGS))
    if with_a_pause and bench.description.lists and bench.description.co_commits:
        await check(partial(_pausing, bench, MOST_SHOWN))
    if has_method(bench, "checkpointer.publish"):
        await with_largest_batch(
            bench, "publish", OVER_A_PAGE, lambda count: check(partial(_publishing, bench, count))
        )
