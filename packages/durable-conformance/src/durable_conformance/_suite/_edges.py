"""The values at the edges of each kind of parameter, and what the `edge_` modules share.

A *row* has the values of one kind, and a *probe* takes a row through some methods.
`test_edges.py` watches the calls, and fails for a parameter that gets no such values.
"""

import string
from collections import Counter
from collections.abc import (
    Awaitable,
    Callable,
    Iterable,
    Sequence,
)
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone

from durable_conformance._suite._common import (
    SECOND,
)
from durable_conformance._support.case import Applies, shows
from durable_conformance._support.context import EVENTUALLY, LONG, Bench
from durable_conformance._support.expect import answers, good_time, holds
from durable_conformance._support.progress import allowing
from durable_core.contract import (
    Durable,
    Listed,
    Turn,
)
from durable_core.errors import (
    shortened,
)
from durable_core.keys import (
    MAX_BYTES,
    MAX_TAG_BYTES,
)

Names = Sequence[str]
type Probe[T] = Callable[[Bench, T], Awaitable[None]]

FULL_PAGE = 1_000  # the largest `limit` for which callers treat a shorter page as the last one
LARGE_CALL = 30  # a call on much data may take this many times as long as an ordinary one
OVER_A_PAGE = 1_100
SEVERAL = 6  # items, for calls to which the engine passes a few: one limit has up to five slots
CENTURY = timedelta(days=36_500)

ALIKE = (
    # Equal under some collations: case, padding, accents, normal forms, widths, ignored and
    # four-byte characters.
    *("a", "A", "a ", " a", "a\n", "ab", "ass", "ae\u0301"),
    *(f"a{letter}" for letter in "e\u00e9\u00c9\u00df\uff45\u200b\u4e00\u4e01\U0001f600\U0001f601"),
    # separators, wildcards, escapes, paths and reserved fields
    *(f"a{sign}b" for sign in string.punctuation + " \n\x1f"),
    *("$a", "{a}", "a[b]", "a\\", "a%2Fb", "a//b", "a/", "a.", ".", "..", "__a__", "_id"),
    # text that a database may take for another type
    *("0", "1", "01", "1.0", "null", "None"),
    # equal under Java's string hash, and under CRC-32
    *("Aa", "BB", "plumless", "buckeroo"),
    # equal in a short column or a prefix index
    *("x" * (size - 1) + last for size in (MAX_TAG_BYTES, MAX_BYTES) for last in "12"),
)
_ZONES = (UTC, timezone(-timedelta(hours=9, minutes=30)), timezone(timedelta(hours=14)))


@dataclass(frozen=True)
class Row[T]:
    """The edge values of one kind of parameter, and the clause that says they must work."""

    name: str
    clause: str
    values: Sequence[T]


NAMES = Row[Names]("names", "ANY-NAMES", [ALIKE])
MANY = Row[Names]("many", "ANY-MANY", [[f"n{number}" for number in range(OVER_A_PAGE)]])
COUNTS = Row("counts", "ANY-RANGE", [9, 2**7, 2**8, 29_999])
SIZES = Row("sizes", "ANY-RANGE", [9_000, 70_000, 1_100_000])
# 32 bits hold 72 minutes of microseconds, 49 days of milliseconds, and the seconds up to 2106.
DURATIONS = Row("durations", "ANY-RANGE", [2 * LONG + 0.4 * SECOND, timedelta(days=50)])
TIMERS = Row("timers", "ANY-RANGE", [*DURATIONS.values, CENTURY])
INSTANTS = Row("instants", "ANY-RANGE", [datetime(2107, 1, 1, tzinfo=zone) for zone in _ZONES])


def probes[T](
    *rows: Row[T], of: type | None = None, when: Applies | None = None
) -> Callable[[Probe[T]], Probe[T]]:
    """Registers the decorated function as one case per row. The options are those of `shows`."""

    def register(probe: Probe[T]) -> Probe[T]:
        for row in rows:

            async def body(bench: Bench, row: Row[T] = row) -> None:
                for value in row.values:
                    await probe(bench, value)

            body.__name__ = f"{row.name}_{probe.__name__}"
            body.__doc__ = probe.__doc__
            body.__module__ = probe.__module__
            shows(row.clause, of=of, when=when)(body)
        return probe

    return register


def sample[T](items: Sequence[T]) -> Sequence[T]:
    """Returns a short list whole, and of a long one only the first and the last few items."""
    return items if len(items) < FULL_PAGE else [*items[:3], *items[-2:]]


def every_tenth[T](items: Sequence[T]) -> Sequence[T]:
    """Returns a short list whole, or every tenth item, so that some lie beyond the first page."""
    return items if len(items) < FULL_PAGE else [*items[:-1:10], items[-1]]


def shorten(name: str, most: int = 200) -> str:
    """Cuts a name to `most` characters, in a way that keeps the suite's names distinct."""
    return name if len(name) <= most else f"{name}{len(name)}"[-most:]


def exactly(seen: Iterable[object], promised: Iterable[object], what: str) -> None:
    """Checks that the items are the same in any order, and names the difference."""
    # `iter` makes `Counter` count a mapping's keys, instead of reading its values as counts.
    got, wanted = Counter(iter(seen)), Counter(iter(promised))
    missing, extra = shortened(list(wanted - got)), shortened(list(got - wanted))
    difference = f"{got.total()}, missing {missing}, extra {extra}"
    holds(got == wanted, f"{what}: {wanted.total()}", difference)


def ids(page: Iterable[Listed]) -> list[str]:
    """Returns the ids in a list of the catalog."""
    return [one.workflow for one in page]


async def all_pages[T](read: Callable[[T | None], Awaitable[Sequence[T]]], limit: int) -> list[T]:
    """Reads up to the first short page, as callers do. `read` gets the last entry so far."""
    found: list[T] = []
    while len(found) < 3 * OVER_A_PAGE:  # a wrong cursor may never end
        page = await answers(read(found[-1] if found else None), "a page", times=5)
        found += page
        if len(page) < limit:
            break
    return found


async def in_batches[T](
    write: Callable[[Sequence[T]], Awaitable[object]], items: Sequence[T]
) -> None:
    """Writes all items in one call or, if the store refuses so many, ten at a time."""
    try:
        with allowing(good_time.get() * LARGE_CALL):
            await write(items)
    except Exception:
        for first in range(0, len(items), 10):
            await answers(write(items[first : first + 10]), "a batch of ten")


async def turns_of(
    bench: Bench, workflows: Names, *, by: Durable[object] | None = None
) -> list[Turn]:
    """Begins a turn of each of these workflows, which are due."""
    turns: list[Turn] = []
    while len(turns) < len(workflows):
        store = bench.durable if by is None else by
        more = await answers(store.begin(EVENTUALLY, LONG, limit=128), "begin", times=5)
        holds(bool(more), f"begin returns {len(workflows)} turns in all", len(turns))
        turns += more
    exactly((turn.holder.workflow for turn in turns), workflows, "the turns")
    return turns
