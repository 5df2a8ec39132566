"""Which table holds each kind of row of `durable copy`, and how each column is converted."""

import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime

from durable_core.backend.microseconds import moment
from durable_postgres._coding import number

type Row = tuple[object, ...]
type Batch = tuple[str, list[Row], bool]
type Values = Mapping[str, object]

_MICROS = "(extract(epoch FROM {}) * 1000000)::bigint"


@dataclass(frozen=True, slots=True)
class Conversion:
    """The SQL that reads a column, the type of its result, and the function that reverses it."""

    select: str
    type: str
    write: Callable[[object], object] | None = None


@dataclass(frozen=True)
class Table:
    """A table with the columns of a row, in its order. `derived` computes the other columns."""

    name: str
    columns: Mapping[str, Conversion]
    derived: Mapping[str, Callable[[Values], object]] = field(
        default_factory=dict[str, Callable[[Values], object]]
    )
    where: str = "true"

    @functools.cached_property
    def _writers(self) -> Mapping[str, Callable[[object], object]]:
        return {name: one.write for name, one in self.columns.items() if one.write}

    def values_of(self, row: Row) -> list[object]:
        """Returns what to write into `columns` and `derived`."""
        values = dict(zip(self.columns, row, strict=True))
        for name, write in self._writers.items():
            values[name] = write(values[name])
        return [*values.values(), *[derive(values) for derive in self.derived.values()]]


def _to_time(micros: object) -> datetime | None:
    return None if micros is None else moment(number(micros))


def _to_interval(micros: object) -> str | None:
    """Returns microseconds as the text of an interval.

    It uses no days, whose length depends on the time zone, and no number above 32 bits.
    """
    if micros is None:
        return None
    minutes, rest = divmod(number(micros), 60_000_000)
    hours, minutes = divmod(minutes, 60)
    return f"{hours:+} hours {minutes:+} minutes {rest:+} microseconds"


def _due_if_taken(wakeup: Values) -> object:
    return wakeup["due"] if wakeup["receipt"] else None


_TEXT = Conversion("{}", "text")
_TEXT_OR_NULL = Conversion("nullif({}, '')", "text")
_TEXT_OR_EMPTY = Conversion("coalesce({}, '')", "text")
_JSON_LIST = Conversion("nullif({}::text, '[]')", "text")
_INTEGER = Conversion("{}", "int8")
_BOOLEAN = Conversion("{}::integer", "int8")
_IS_SET = Conversion("({} IS NOT NULL)::integer", "int8", lambda is_set: is_set or None)
_TIME = Conversion(_MICROS, "int8", _to_time)
_INTERVAL = Conversion(_MICROS, "int8", _to_interval)
_TIME_OR_NEVER = Conversion(
    _MICROS.format("nullif({}, 'infinity')"), "int8", lambda micros: _to_time(micros) or "infinity"
)
_WAITER = {"name": _TEXT, "ticket": _INTEGER, "workflow": _TEXT, "queue": _TEXT}

TABLES = {
    "record": Table(
        "workflow_checkpoint",
        {
            "workflow": _TEXT,
            "position": _INTEGER,
            "key": _TEXT,
            "value": _TEXT,
            "at": _TIME,
            "took": _INTERVAL,
            "token": _INTEGER,
            "worker": _TEXT_OR_NULL,
            "once": _TEXT,
        },
    ),
    "sent": Table(
        "workflow_sent", {"workflow": _TEXT, "once": _TEXT, "key": _TEXT, "at": _TIME_OR_NEVER}
    ),
    "claim": Table(
        "workflow_claim",
        {
            "workflow": _TEXT,
            "token": _INTEGER,
            "moved": _TIME,
            "worker": _TEXT_OR_NULL,
            "waiting": _JSON_LIST,
            "queue": _TEXT,
            "reason": _TEXT,
            "trace": _TEXT_OR_EMPTY,
            "failed": _TIME,
        },
        # The source has stopped, so no claim is held.
        derived={
            "held": lambda _: False,
            "wanted": lambda _: False,
            "alive": lambda _: "0",
            "until": lambda claim: claim["moved"],
            "seen": lambda claim: claim["moved"],
        },
    ),
    "wakeup": Table(
        "workflow_queue",
        {
            "workflow": _TEXT,
            "queue": _TEXT,
            "due": _TIME,
            "attempt": _INTEGER,
            "lapses": _INTEGER,
            "receipt": _IS_SET,
            "reason": _TEXT,
        },
        # The lease of a taken wakeup expires, so the next delivery counts the lost one.
        # [SCH-NEXT-LAPSED]
        derived={
            "newer": lambda _: False,
            "look": _due_if_taken,
            "seen": _due_if_taken,
            "lease": lambda wakeup: "0" if wakeup["receipt"] else None,
        },
    ),
    "priority": Table(
        "workflow_priority", {"workflow": _TEXT, "ahead": _INTERVAL, "queue": _TEXT, "due": _TIME}
    ),
    "tag": Table("workflow_tag", {"workflow": _TEXT, "name": _TEXT, "value": _TEXT}),
    "entry": Table(
        "workflow_stream",
        {
            "workflow": _TEXT,
            "number": _INTEGER,
            "at": _TIME,
            "step": _TEXT,
            "token": _INTEGER,
            "value": _TEXT,
        },
    ),
    "slot": Table(
        "workflow_place",
        {"name": _TEXT, "workflow": _TEXT, "token": _INTEGER, "step": _TEXT, "until": _TIME},
        where="until IS NOT NULL",  # slots without `until` have ended with their passes
    ),
    "waiter": Table("workflow_waiter", {**_WAITER, "since": _TIME, "asks": _TIME}),
    # Each rank is due immediately, so that the first worker examines it and sets its real due time.
    "rank": Table(
        "workflow_rank", {**_WAITER, "rank": _TIME}, derived={"due": lambda _: moment(0)}
    ),
    "paused": Table("workflow_paused", {"queue": _TEXT}),
    "codec": Table("workflow_codec", {"is_json": _BOOLEAN}),
}
