"""Walks over all runs of a name, the latest first, and can resume in a later request.

A catalog lists ids only in ascending order. So generated keys, which sort by time, are read in
windows of time from the present backwards. All other keys are listed whole, sorted by the time of
their enqueue, and merged in. If those are very many, that is done for one part after the other.

A *place* is a text that sorts by time: a generated key, or what would be one at that time.
"""

import base64
import json
import re
from bisect import bisect_right
from collections.abc import AsyncGenerator
from dataclasses import astuple, dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from durable_console._service.run_history.timed_keys import EARLIEST, GENERATED
from durable_console._service.text.prefixes import common_prefix
from durable_core import Store
from durable_core.contract import Listed

_MOST_SORTED = 20_000  # the most runs with non-generated keys that are sorted as one part
_PAGE = 1_000
_WINDOW = 250  # how many runs a window of time may hold
# How full a window should be. Each read costs a whole page, even the part beyond the window.
_FILLED = 0.8
_PROBE = 20  # the size of a first, small read
_TICK = timedelta(milliseconds=1)
_FIRST_SPAN = timedelta(minutes=1)
_LATEST = datetime(2200, 1, 1, tzinfo=UTC)
_LOWEST_KEY = GENERATED.cursor(EARLIEST)
_IN_NO_ID = re.compile(r"[\0\ud800-\udfff]")
_TOP = "g"  # sorts after every generated key


@dataclass(frozen=True, slots=True)
class Position:
    """How far a walk has come.

    Attributes:
        place: Only runs before this place are left in the part.
        highest_key: Where the range of the generated keys ends, or "" if the name has none.
        part_after: The part has the other keys after this one.
        part_last: The last key of the part, or "" if no part follows.
    """

    place: str = _TOP
    highest_key: str = ""
    part_after: str = ""
    part_last: str = ""

    @classmethod
    def parse(cls, token: str) -> Position:
        """Reads what `token` has returned. Raises: `ValueError`."""
        try:
            fields: object = json.loads(base64.urlsafe_b64decode(f"{token.strip()}=="))
        except ValueError, RecursionError:
            fields = None
        match fields:
            case [str(place), str(highest_key), str(part_after), str(part_last)] if (
                not _IN_NO_ID.search(place + highest_key + part_after + part_last)
            ):
                return cls(place, highest_key, part_after, part_last)
            case _:
                raise ValueError(
                    f"no search has stopped at {token[:80]!r}: search again without it"
                )

    @property
    def token(self) -> str:
        """The position as one word for an address or a shell."""
        return base64.urlsafe_b64encode(json.dumps(astuple(self)).encode()).decode().rstrip("=")

    @property
    def time(self) -> datetime:
        """The first millisecond after the place."""
        return _time_after(self.place)

    @property
    def is_in_parts(self) -> bool:
        """Whether the order by time holds only within a part of the runs."""
        return bool(self.part_after or self.part_last)


class Stop(NamedTuple):
    """A run, and the position from which a walk resumes after it."""

    listed: Listed
    position: Position


class _Placed(NamedTuple):
    place: str
    listed: Listed


async def walk(store: Store, name: str, position: Position | None) -> AsyncGenerator[Stop]:
    """Yields each run of a name once, from a position on, or else from the latest."""
    if position is None:
        position = Position(highest_key=await _find_highest_key(store, name))
    while True:
        others, part_last = await _list_part(store, name, position)
        position = replace(position, part_last=part_last)
        left = sorted(one for one in map(_place_by_time, others) if one.place < position.place)
        if position.highest_key and not position.part_after:
            async for generated in _walk_generated(store, name, position):
                while left and left[-1].place > generated.place:
                    yield _stop_at(left.pop(), position)
                yield _stop_at(generated, position)
        for other in reversed(left):
            yield _stop_at(other, position)
        if not part_last:
            return
        position = Position(highest_key=position.highest_key, part_after=part_last)


def _stop_at(placed: _Placed, position: Position) -> Stop:
    return Stop(placed.listed, replace(position, place=placed.place))


def _place_by_time(one: Listed) -> _Placed:
    return _Placed(f"{GENERATED.cursor(one.first or EARLIEST)} {_key_of(one)}", one)


def _key_of(one: Listed) -> str:
    return one.workflow.partition("/")[2]


def _time_after(place: str) -> datetime:
    ticks = range((_LATEST - EARLIEST) // _TICK)
    tick = bisect_right(ticks, place, key=lambda tick: GENERATED.cursor(EARLIEST + tick * _TICK))
    return EARLIEST + tick * _TICK


async def _find_highest_key(store: Store, name: str) -> str:
    page = await store.workflows(prefix=f"{name}/", after=f"{name}/{_LOWEST_KEY}", limit=_PROBE)
    if not any(GENERATED.fits(one.workflow) for one in page):
        return ""
    return GENERATED.end(await store.scheduler.now())


async def _list_part(store: Store, name: str, position: Position) -> tuple[list[Listed], str]:
    """Returns one part of the runs with non-generated keys, and its last key if more follow."""
    # A part that is resumed keeps its end, whatever was enqueued since.
    is_new = position.place == _TOP
    found: list[Listed] = []
    after = f"{name}/{position.part_after}" if position.part_after else None
    size = _PROBE
    while True:
        page = await store.workflows(prefix=f"{name}/", after=after, limit=size)
        for one in page:
            if position.part_last and _key_of(one) > position.part_last:
                return found, position.part_last
            if is_new and len(found) == _MOST_SORTED:
                return found, _key_of(found[-1])
            if not _LOWEST_KEY < _key_of(one) <= position.highest_key:
                found.append(one)
        if len(page) < size:
            return found, position.part_last
        after, size = page[-1].workflow, _PAGE
        if _LOWEST_KEY < _key_of(page[-1]) <= position.highest_key:
            after = f"{name}/{position.highest_key}"


async def _walk_generated(store: Store, name: str, position: Position) -> AsyncGenerator[_Placed]:
    """Yields the range of the generated keys, with any other key that sorts among them."""
    last = min(position.place, position.highest_key)
    end = min(_time_after(last), await store.scheduler.now())
    span = _FIRST_SPAN
    while last > _LOWEST_KEY:
        since = max(end - span, EARLIEST)
        first = GENERATED.cursor(since)
        window = await _read_window(store, name, first, last, must_be_whole=span <= _TICK)
        if window is None:
            span = max(span / 4, _TICK)
            continue
        for one in reversed(window):
            if _key_of(one) < position.place:
                yield _Placed(_key_of(one), one)
        last, end = first, since
        span = max(span * min(_FILLED * _WINDOW / (len(window) or 1), 2), _TICK)


async def _read_window(
    store: Store, name: str, first: str, last: str, *, must_be_whole: bool
) -> list[Listed] | None:
    """Returns the runs after one key and up to another, or `None` if they are too many."""
    prefix = f"{name}/{common_prefix([first, last])}"
    found: list[Listed] = []
    after = f"{name}/{first}"
    size = _PROBE  # start with a small read, because many windows are empty
    while True:
        page = await store.workflows(prefix=prefix, after=after, limit=size)
        within = [one for one in page if _key_of(one) <= last]
        found += within
        if len(within) < size:
            return found
        if len(found) > _WINDOW and not must_be_whole:
            return None
        after, size = page[-1].workflow, _WINDOW
