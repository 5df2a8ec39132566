"""The stored form of the arguments of a job with `free_form=True`, which names their types.

    {"**": ["free form", {"line": {"price": {"$": "Decimal", "value": "9.90"}}}]}

[RUN-JOB-FREE-FORM] A job with `free_form=True` gets each argument as given, whatever the
    annotation, from every start that is given the job or its workflow. A tuple arrives as a list,
    and a subclass as its base class. An input of another form, as from SQL, is read by the
    annotations.
[RUN-JOB-FREE-FORM-REFUSED] A stored name selects one of a fixed list of classes. For any other
    name, for a value that does not fit its name, and on a worker whose job lacks the option, the
    input is `NotParsed`, and the function is not called.
"""

from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping, Sequence, Sized
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from itertools import islice
from operator import mul
from typing import TypeGuard, cast
from uuid import UUID
from zoneinfo import ZoneInfo

from durable_core import keys
from durable_core.backend.sizes import warn_once
from durable_core.errors import NotEncodable, NotParsed
from durable_flow.jobs._arguments.values import as_stored, lost_types, prepared

_PLACE = "**"
_MARK = "free form"
_TYPE = "$"
_VALUE = "value"
# The most levels in an argument. A dict with non-string keys takes three of the codec's 200.
_DEEPEST = 60
_MICROSECOND = timedelta(microseconds=1)


class FreeArguments(dict[str, object]):
    """Arguments to which no annotation applies."""


def is_free_form(stored: object) -> TypeGuard[Mapping[str, Sequence[object]]]:
    """Returns whether a stored input is that of a job with `free_form=True`."""
    match stored:
        case {"**": [str(mark), dict()]}:
            return mark == _MARK and len(cast("Sized", stored)) == 1
        case _:
            return False


def to_free_form(workflow: str, arguments: Mapping[str, object]) -> dict[str, object]:
    """Returns the input for arguments by name. Raises: `NotEncodable`."""
    try:
        named = {name: _write(one, f"the argument {name!r}", 0) for name, one in arguments.items()}
        return {_PLACE: [_MARK, as_stored(named)]}
    except NotEncodable as refused:
        raise NotEncodable(refused.reason, workflow, keys.INPUT) from None


def from_free_form(workflow: str, stored: Mapping[str, Sequence[object]]) -> FreeArguments:
    """Returns new arguments for an input. Raises: `NotParsed`."""
    named = cast("Mapping[str, object]", stored[_PLACE][1])  # `is_free_form` has checked this
    arguments = FreeArguments()
    for name, value in named.items():
        try:
            arguments[name] = _read(value)
        except (
            ArithmeticError,
            LookupError,
            OSError,
            RecursionError,
            TypeError,
            ValueError,
        ) as error:
            reason = (
                f"the argument {name!r} has a value that does not fit the type that it names "
                f"({type(error).__name__})"
            )
            raise NotParsed(workflow, keys.INPUT, "its arguments", reason) from None
    return arguments


def warn_of_result(workflow: str, value: object, read: object) -> None:
    """Logs once that a result loses a type, which the job's arguments would have kept."""
    for place, kind in islice(lost_types(value, read, "the result"), 1):
        found = f"{place} is of type {kind.__name__}, and is read back as another type"
        warn_once(workflow, "result", found, "free_form= is for arguments: annotate the result")


def _write(value: object, place: str, depth: int) -> object:
    kind = type(value)  # `isinstance` would evaluate a lazy object
    if depth > _DEEPEST:
        raise NotEncodable(f"an argument has over {_DEEPEST} levels, or contains itself")
    if issubclass(kind, dict):
        pairs = [
            [_write_key(key, place), _write(part, f"{place}[{key!r}]", depth + 1)]
            for key, part in cast("Mapping[object, object]", value).items()
        ]
        is_json = all(isinstance(key, str) and key != _TYPE for key, _ in pairs)
        return {key: part for key, part in pairs} if is_json else {_TYPE: "dict", _VALUE: pairs}
    if issubclass(kind, (list, tuple)):
        parts = enumerate(cast("Sequence[object]", value))
        return [_write(part, f"{place}[{index}]", depth + 1) for index, part in parts]
    return _write_single(prepared(value, place), place)


def _write_key(key: object, place: str) -> object:
    place = f"a key of {place}"
    # `prepared` would turn a tuple into a list, and the error would then name the wrong type.
    is_tuple = issubclass(type(key), tuple)
    return _write_single(key if is_tuple else prepared(key, place), place)


def _write_single(value: object, place: str) -> object:
    kind = type(value)  # `isinstance` would evaluate a lazy object
    if value is None or issubclass(kind, (str, int, float)):
        return value
    if not issubclass(kind, (Decimal, UUID, date, time, timedelta, bytes)):
        raise NotEncodable(
            f"{place} is of type {kind.__name__}, and a job with free_form=True takes only JSON, "
            "Decimal, UUID, dates, times, durations and bytes"
        )
    match value:
        case Decimal():
            return {_TYPE: "Decimal", _VALUE: Decimal.__str__(value)}
        case UUID():
            return {_TYPE: "UUID", _VALUE: UUID.__str__(value)}
        case datetime():
            return {_TYPE: "datetime", **_write_clock(value, place)}
        case time():
            return {_TYPE: "time", **_write_clock(value, place)}
        case date():
            return {_TYPE: "date", _VALUE: value.isoformat()}
        case timedelta():
            return {_TYPE: "timedelta", _VALUE: value // _MICROSECOND}
        case _:
            # bytes is the only type left
            return {_TYPE: "bytes", _VALUE: b64encode(cast("bytes", value)).decode()}


def _write_clock(value: datetime | time, place: str) -> dict[str, object]:
    members: dict[str, object] = {_VALUE: value.isoformat()}
    zone = value.tzinfo
    if isinstance(zone, ZoneInfo) and zone.key:  # a `ZoneInfo` that was read from a file has no key
        members["zone"] = zone.key
    elif zone is not None and value.utcoffset() is None:
        raise NotEncodable(f"{place} has a time zone without an offset: use a ZoneInfo")
    if value.fold:
        members["fold"] = value.fold
    return members


def _read(stored: object) -> object:
    if isinstance(stored, list):
        return [_read(part) for part in cast("Sequence[object]", stored)]
    if not isinstance(stored, dict):
        return stored
    members = dict(cast("Mapping[str, object]", stored))  # JSON keys are strings
    if _TYPE not in members:
        return {key: _read(part) for key, part in members.items()}
    json_type, read = _READERS[str(members.pop(_TYPE))]
    value = members.pop(_VALUE)
    if type(value) is not json_type:
        raise TypeError
    return read(value, **members)


def _read_dict(pairs: Sequence[Sequence[object]]) -> dict[object, object]:
    return {_read(key): _read(part) for key, part in pairs}


def _read_datetime(text: str, *, zone: str | None = None, fold: int = 0) -> datetime:
    moment = datetime.fromisoformat(text).replace(fold=fold)
    if zone is None:
        return moment
    local = moment.replace(tzinfo=ZoneInfo(zone))
    # Use `astimezone` only if the zone's rules have changed since the value was stored: it would
    # shift a time that daylight saving skips.
    is_same = moment.utcoffset() in (local.utcoffset(), None)
    return local if is_same else moment.astimezone(local.tzinfo)


def _read_time(text: str, *, zone: str | None = None, fold: int = 0) -> time:
    read = time.fromisoformat(text).replace(fold=fold)
    return read if zone is None else read.replace(tzinfo=ZoneInfo(zone))


_READERS: Mapping[str, tuple[type, Callable[..., object]]] = {
    "Decimal": (str, Decimal),
    "UUID": (str, UUID),
    "datetime": (str, _read_datetime),
    "date": (str, date.fromisoformat),
    "time": (str, _read_time),
    "timedelta": (int, partial(mul, _MICROSECOND)),
    "bytes": (str, partial(b64decode, validate=True)),
    "dict": (list, _read_dict),
}
