"""How the order of parallel calls is stored.

The order is a list of events. The records `life:order:1`, `life:order:2` and so on each hold some
changes to that list:

    {"order": ["quote", {"event": "cancelled", "call": "timer"}], "waiting": ["approval"]}

A name alone appends the return of that call. `{"event": ..., "call": ...}` appends any event, or
inserts it if it has an `at`. `{"skip": 3}` removes the event at that index. `waiting` names calls
that were open, so that a later pass can tell these calls from calls that a new version of the code
has added. `added` names calls that were open while older events were still to be replayed: such a
call follows the events of this record and of later records, and may precede the others. `_ticks`
has the form for many timers at once. `deadlines` has the timers that were pending as a pass
suspended, each with its deadline, and with `None` once the timer has ended.

The change `{"repeats": {"card": 2}}` is no event. It counts the repeated waits for each
signal. [RUN-AWAIT-REPEATED]

A stored history may have one *bar*, a record whose `waiting` is `None`. It has a number, but is no
part of the order.

If the workflow function has a version above 1, the first record holds that, and there is no second:

    "life:order:1": {"order": [{"engine": 2}], "version": 3}

The order then begins at `life:order:3`.

A stored history may also have an *exclusion*, which is followed by such a gap too. It can have any
number, and is no part of the order:

    "life:order:4": {"order": [{"engine": 2}], "excludes": "0.16"}

A fork copies the order, and ends it with `truncate_order`.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Literal, NamedTuple, cast, get_args

from durable_core import keys
from durable_core.engines.records import History
from durable_core.errors import NotParsed, shortened
from durable_flow.runtime.history._ticks import StoredTicks, names_of

Kind = Literal["returned", "cancelled", "began", "interrupted", "fired"]
_KINDS = get_args(Kind)
ENDS = ("returned", "cancelled", "interrupted")
KEEPS_POSITION = "life:keeps-position:"
"""Key prefix, followed by a call whose retry keeps the failure's position in the recorded order.

Without this marker, the retry would return after all recorded events. The value lists the failed
steps, of which a `run.each` may have several.
"""
POSITION_FITS = "life:position-fits:"
"""Key prefix, followed by a call that has a `KEEPS_POSITION` marker.

It says that the call has succeeded, and that a replay has reached all later calls.
"""
VERSION = f"{keys.ORDER}1"
"""The key that holds the version of the workflow function, if that is above 1."""
_EXCLUSION: dict[str, object] = {"order": [{"engine": 2}], "excludes": "0.16"}
_GAP = f"{keys.ORDER}2"
_BAR: dict[str, object] = {"order": [], "waiting": None}
_INVALID = "it is not a valid record of the call order"
_MARKED = "a later release has run this workflow, and only such a release can go on. Upgrade"


class Event(NamedTuple):
    """Something that happened between a call and the workflow.

    The engine decides when two kinds happen: the call `returned` (or raised), or was `cancelled`
    and raised `CancelledError`. Two others are caused by something outside the run, such as a timer
    of asyncio: the call `began`, or was `interrupted` by a request to cancel. With `fired`, the key
    is the name of a timer of the event loop.
    """

    kind: Kind
    key: str


@dataclass(slots=True)
class Entry:
    """An event in the order.

    Attributes:
        is_inline: Whether the event happened immediately, without the engine first holding the call
            back. [RUN-ORDER-OLD]
        timer: The asyncio timeout that interrupted the call, counted from the outermost one. Only
            histories without `fired` events have it.
        turns: How many iterations of the event loop an inline cancellation took.
        origin: The second name of a timer that fired.
        has_all_noted: Whether the order names every call that was open at an inline return.
        change: The number of the change with which this pass added the entry.
        newest_marker: The number of the newest record with this entry or a later one. It matters
            only if the history has `added` calls.
    """

    event: Event
    is_inline: bool = False
    timer: int | None = None
    turns: int = 0
    origin: str | None = None
    has_all_noted: bool = False
    change: int = 0
    newest_marker: int = 0
    has_happened: bool = False  # set if the replay has repeated the event before reaching it


class StoredOrder:
    """The order of parallel calls, rebuilt from the `life:order:` records of a history.

    Attributes:
        entries: The events.
        offset: How many record numbers a version or an exclusion takes, with the gap after it.
        marker_count: The last record number that is taken.
        has_bar: Whether one of the records is a bar, as the module's docstring describes.
        known: The calls that the records name.
        added: The calls that the records name only as added, each with the number of that record.
        skipped: The calls whose return was removed from the order.
        deadlines: The deadlines of the timers that are still pending, by name.
        repeats: How often the wait for each signal is repeated, once a pass has settled that.

    Raises:
        NotParsed: A record is damaged, or has the form of a later version.
    """

    def __init__(self, workflow: str, records: History) -> None:
        self.entries: list[Entry] = []
        self.offset: int = _offset_in(records)
        self.marker_count: int = self.offset
        self.has_bar: bool = False
        self.known: set[str] = set()
        self.added: dict[str, int] = {}
        self.skipped: set[str] = set()
        self.deadlines: dict[str, datetime] = {}
        self.repeats: Mapping[str, int] | None = None
        while (key := order_key(self.marker_count + 1)) in records:
            self.marker_count += 1
            stored = records[key]
            if stored == _BAR:
                self.has_bar = True
                continue
            if stored == _EXCLUSION:
                self.offset += 2
                self.marker_count += 1
                continue
            try:
                # If the record has another form than the cast says, `NotParsed` is raised below.
                self._apply_marker(cast("Mapping[str, Iterable[object]]", stored))
            except LookupError, TypeError, AttributeError, ValueError:
                reason = _MARKED if is_engine_mark(stored) else _INVALID
                raise NotParsed(workflow, key, shortened(stored), reason) from None
        if self.added:
            newest = 0
            for entry in reversed(self.entries):
                entry.newest_marker = newest = max(newest, entry.newest_marker)

    def _apply_marker(self, marker: Mapping[str, Iterable[object]]) -> None:
        for key in map(str, marker.get("added", ())):
            self.known.add(key)
            self.added[key] = self.marker_count
        for change in marker["order"]:
            self._apply(change)
        for key in map(str, marker.get("waiting", ())):
            self.known.add(key)
            self.added.pop(key, None)
        for name, due in cast("Mapping[str, str | None]", marker.get("deadlines", {})).items():
            if due is None:
                self.deadlines.pop(name, None)
            else:
                self.deadlines[name] = datetime.fromisoformat(due)

    def _apply(self, change: object) -> None:
        index = len(self.entries)
        match change:
            case str(key):
                entry = Entry(Event("returned", key))
            case {"skip": int(skipped)}:
                if (event := self.entries.pop(skipped).event).kind == "returned":
                    self.skipped.add(event.key)
                return
            case {"event": str(kind), "call": str(key)} if kind in _KINDS:
                rest = cast("Mapping[str, int]", change)
                entry = Entry(
                    Event(cast("Kind", kind), key),  # the guard has checked the kind
                    bool(rest.get("inline")),
                    rest.get("timer"),
                    rest.get("turns", 0),
                    str(rest["origin"]) if "origin" in rest else None,
                    bool(rest.get("noted")),
                )
                index = rest.get("at", index)
            case {"ticks": list(), "count": int()}:
                self._apply_ticks(cast("StoredTicks", change))  # written by `Ticks.as_change`
                return
            case {"repeats": dict()}:
                # The cast holds because `OrderLog.end_repeats` wrote this change.
                self.repeats = cast("Mapping[str, Mapping[str, int]]", change)["repeats"]
                return
            case _:
                raise TypeError
        self.entries.insert(index, entry)
        if entry.event.kind != "fired":
            self.known.add(entry.event.key)
            self.skipped.discard(entry.event.key)
        if self.added:
            entry.newest_marker = self.marker_count
            if entry.event.kind in ENDS:
                self.added.pop(entry.event.key, None)

    def _apply_ticks(self, change: StoredTicks) -> None:
        index = change.get("at", len(self.entries))
        self.entries[index:index] = [
            Entry(Event("fired", name), newest_marker=self.marker_count)
            for name in names_of(change)
        ]


def version_record(version: int) -> dict[str, object]:
    """Returns the value to record under `VERSION`."""
    return {"order": [{"engine": 2}], "version": version}


def recorded_version(records: History) -> int | None:
    """Returns the version that a run has recorded, if any."""
    if VERSION not in records or _GAP in records:
        return None
    try:
        record = records[VERSION]
    except NotParsed:  # a codec error, which is reported when the order is replayed
        return None
    match record:
        case {"version": int(version)}:
            return version
        case _:
            return None


def _offset_in(records: History) -> int:
    return 0 if recorded_version(records) is None else 2


def order_keys(records: History) -> Iterator[str]:
    """Iterates over the keys of the order's records."""
    number = _offset_in(records) + 1
    while (key := order_key(number)) in records:
        number += 1
        if order_key(number) not in records and _is_exclusion(records, key):
            number += 1
        else:
            yield key


def _is_exclusion(records: History, key: str) -> bool:
    try:
        return records[key] == _EXCLUSION
    except NotParsed:  # a codec error, which is reported when the order is replayed
        return False


def open_before(records: History, event: Event) -> set[str]:
    """Returns the calls that the order lists as open in its records before that of `event`."""
    named: set[str] = set()
    wanted = insertion(Entry(event), None)
    for key in order_keys(records):
        # The cast holds because `StoredOrder` has already parsed these records.
        marker = cast("Mapping[str, list[object] | None]", records[key])
        if wanted in (marker["order"] or ()):
            return named
        named.update(map(str, marker.get("waiting") or ()))
    return set()


def record_of_return(records: History, call: str) -> str | None:
    """Returns the key of the last `life:order:` record that has the return of a call, if any."""
    found = None
    for key in order_keys(records):
        # The cast holds because `StoredOrder` has already parsed these records.
        for change in cast("Mapping[str, list[object]]", records[key])["order"]:
            match change:
                case str(name) | {"event": "returned", "call": str(name)} if name == call:
                    found = key
                case _:
                    pass
    return found


def is_engine_mark(record: object) -> bool:
    """Returns whether a `life:order:` record reserves the workflow for a later release."""
    match record:
        case {"order": [{"engine": int()}]}:
            return True
        case _:
            return False


def has_order(records: History) -> bool:
    """Returns whether a workflow has recorded an order, as after parallel calls."""
    return any(order_keys(records))


def names_call(records: History, call: str) -> bool:
    """Returns whether any record of the order names a call, which may have no result."""
    return any(call in names_in(records[key]) for key in records if key.startswith(keys.ORDER))


def names_in(record: object) -> list[object]:
    # The engine writes each record of the order in this form.
    order = cast("Mapping[str, list[str | Mapping[str, object]]]", record)
    events = [*order["order"], *open_calls_in(record), *order.get("added", ())]
    return [one if isinstance(one, str) else one.get("call") for one in events]


def open_calls_in(record: object) -> list[str]:
    """Returns the calls that one record of the order names as open."""
    match record:
        case {"waiting": object() as waiting}:
            return cast("list[str]", waiting or [])  # the engine writes a list of names
        case _:
            return []


def order_key(number: int) -> str:
    """Returns the key of a record of the order. The first has the number one."""
    return f"{keys.ORDER}{number}"


def insertion(entry: Entry, index: int | None) -> object:
    """Returns the change that inserts an entry at an index, or appends it."""
    details = {
        "inline": entry.is_inline or None,
        "timer": entry.timer,
        "turns": entry.turns or None,
        "origin": entry.origin,
        "noted": entry.has_all_noted or None,
        "at": index,
    }
    given = {name: value for name, value in details.items() if value is not None}
    if entry.event.kind == "returned" and not given:
        return entry.event.key
    return {"event": entry.event.kind, "call": entry.event.key, **given}


def removal(index: int) -> object:
    """Returns the change that removes the entry at an index."""
    return {"skip": index}


def truncate_order(
    workflow: str, records: History, runs_again: Callable[[str], bool]
) -> dict[str, object]:
    """Returns the record that ends a fork's order of parallel calls before a call that runs again.

    A record of the order may be stored before the results of the calls that it names. So in a copy
    of the first records of a history, the order can reach beyond the copied results. The copy's
    pending timers start over.

    Args:
        workflow: The id of the workflow, for the error.
        records: The copied records.
        runs_again: Takes the name of a call. The order ends before the first return of a call for
            which the function returns true.

    Returns:
        One key with a value, to add to the records. Empty if nothing has to change.

    Raises:
        NotParsed: A record of the order is damaged, or has the form of a later version.
    """
    order = StoredOrder(workflow, records)
    record: dict[str, object] = {}
    if order.deadlines:
        record = {"order": [], "deadlines": dict.fromkeys(order.deadlines)}
    for end, entry in enumerate(order.entries):
        if entry.event.kind == "returned" and runs_again(entry.event.key):
            record["order"] = [removal(index) for index in reversed(range(end, len(order.entries)))]
            break
    return {order_key(order.marker_count + 1): record} if record else {}
