"""Refuses a value of which its declared type would drop a part, as of a subclass.

A store checks each instance against its own class. Only a caller that knows the declared type can
check the rest.

[RUN-TYPED-WHOLE] If the declared type would drop a stored field of an instance, or would read the
    member of a declared enum as that of another, the call raises `NotEncodable` and writes nothing.
    That holds at any depth, for the input of a `@workflow` or a job however it is started, for
    `Again`, and for the message of an entity. A job's result of that kind is not stored. A subclass
    without further fields is read as its base class, and a dict may have further keys.
[RUN-TYPED-WHOLE-REPLAY] A `run.child`, `run.children` or `run.ask` that has begun is not refused
    for that reason, and neither is a call that a cancellation stops before it begins.
[RUN-TYPED-WHOLE-RESULT] Such a result of a `@workflow`, or reply of an entity, is stored whole, and
    the work has ended as usual. If the codec keeps the notes of `JsonCodec`, a reader whose type
    would drop the part raises `NotParsed`, and gets the value once its type is corrected. In
    `run.child`, `run.children`, `run.ask` and `result_of`, that error fails the attempt, and only a
    cancelled workflow can catch it.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from enum import Enum
from typing import NamedTuple, Never, cast

from durable_core.contract import Checkpointer
from durable_core.engines.values import (
    SCALARS,
    Comparison,
    Path,
    Refusal,
    class_of,
    comes_back,
    comparing_with,
    difference_from_record,
    fields_of,
    form_of,
    is_plain,
    members_of,
    name_of,
    with_metadata,
)
from durable_core.errors import NotEncodable
from durable_flow._values.parts import parts_of
from durable_flow.runtime._interface.values import (
    describe_narrowing,
    dropped_keys,
    refuse_or_defer,
    stored_keys,
)

_ROOT = Path(None, "the value")


class _Pair(NamedTuple):
    """A part of a value, and what is read back for it.

    Attributes:
        outer: The classes of the instances that contain the part, as they are read back.
    """

    path: Path
    given: object
    read: object
    outer: tuple[type, ...]


def check_whole(workflow: str, key: str, declared: object, given: object, read: object) -> None:
    """Raises `NotEncodable` if reading a value back as its declared type has lost a part.

    `given` is the value, and `read` what the declared type has made of its stored form.
    """
    if is_plain(given):
        return
    if (loss := _find_loss(declared, _Pair(_ROOT, given, read, ()))) is not None:
        refuse_or_defer(NotEncodable(loss, workflow, key))


def note_loss(
    checkpointer: Checkpointer[Never], declared: object, given: object, to_store: object
) -> object:
    """Returns what to store of a result, with a note for its readers if they would lose a part.

    The work is done by now, so a refusal of the write would lose the result, or repeat the work.
    """
    if declared is object or is_plain(given) or comes_back(declared, given):
        return to_store
    try:
        if _has_iterator(given):  # the trial round trip below would use up an iterator
            return to_store
        stored = checkpointer.roundtrip(to_store)
        with comparing_with(given):
            read = form_of(declared).read(stored)
        loss = _find_loss(declared, _Pair(_ROOT, given, read, ()))
    except Exception:  # The real write, or the reader, will raise the same error.
        return to_store
    return to_store if loss is None else _with_refusal(stored, declared, read, loss)


def _has_iterator(value: object) -> bool:
    parts = [value]
    seen: set[int] = set()
    # The loop appends to `parts`, which also keeps the objects alive, so no `id` is reused.
    for part in parts:
        if isinstance(part, Iterator):
            return True
        if type(part) not in SCALARS and id(part) not in seen:
            seen.add(id(part))
            parts += parts_of(part).values()
    return False


def _find_loss(declared: object, whole: _Pair) -> str | None:
    """Describes the outermost part that would be lost in reading the value back, if any."""
    pairs = [whole]
    seen: set[tuple[int, int]] = set()
    # The loop appends to `pairs`, which also keeps the objects alive, so no `id` is reused.
    for pair in pairs:
        ids = id(pair.given), id(pair.read)
        if ids in seen:  # the value refers back to this part
            continue
        seen.add(ids)
        if isinstance(pair.given, Set) and isinstance(pair.read, Set):
            loss = _loss_in_set(declared, pair)
        else:
            loss = _loss_of_part(declared, pair)
            pairs += _inner_pairs(pair)
        if loss is not None:
            return loss
    return None


def _inner_pairs(pair: _Pair) -> Iterable[_Pair]:
    path, given, read, outer = pair
    owner = type(read) if fields_of(type(read)) is not None else None
    if owner is not None:
        outer = (*outer, owner)
    read_parts = parts_of(read)
    if _is_root_model(read) and not _is_root_model(given):
        return [_Pair(path, given, read_parts["root"], outer)]
    return [
        _Pair(Path(path, place, owner), part, read_parts[place], outer)
        for place, part in parts_of(given).items()
        if type(part) not in SCALARS and place in read_parts
        if not _is_flat_and_unchanged(part, read_parts[place])
    ]


def _is_flat_and_unchanged(given: object, read: object) -> bool:
    """Returns whether a part has only scalars and has kept its class, so it needs no check."""
    is_same_class = type(given) is type(read) and type(given) not in (set, frozenset)
    return is_same_class and SCALARS.issuperset(map(type, parts_of(given).values()))


def _is_root_model(value: object) -> bool:
    return getattr(type(value), "__pydantic_root_model__", False)


def _loss_in_set(declared: object, pair: _Pair) -> str | None:
    """Describes an item of a set that would lose a part when it is read back, if any.

    Items have no position, so each is tried against all of the items that were read.
    """
    # The caller has checked that both are sets.
    given, read = cast("tuple[Set[object], Set[object]]", (pair.given, pair.read))
    candidates = list(read - given or read)
    for item in given - read:
        loss = None
        for other in candidates:
            loss = _find_loss(declared, _Pair(Path(pair.path, ...), item, other, pair.outer))
            if loss is None:
                break
        if loss is not None:
            return loss
    return None


def _loss_of_part(declared: object, pair: _Pair) -> str | None:
    path, given, read, outer = pair
    if type(given) is type(read):
        return None
    if isinstance(given, Enum) and isinstance(read, Enum):
        return _loss_of_member(declared, pair)
    if fields_of(type(given)) is None or fields_of(type(read)) is None or _is_root_model(given):
        return None
    extra: Mapping[str, object] = getattr(given, "__pydantic_extra__", None) or {}
    stored = dict.fromkeys([*stored_keys(type(given)).values(), *extra])
    # For a struct that is stored as a list the keys are numbers, but in both values alike.
    if dropped := dropped_keys(read, cast("Mapping[str, object]", stored), outer):
        return f"{path} {describe_narrowing(type(given), type(read), dropped)}"
    return None


def _loss_of_member(declared: object, pair: _Pair) -> str | None:
    """Describes an enum member that would be read back as a member of another enum.

    If its own enum is not declared, the member only stands for its value, and nothing is lost.
    """
    annotations = Comparison(declared).annotations_at(pair.path)
    classes = [class_of(member) for one in annotations for member in members_of(one)]
    if type(pair.given) not in classes:
        return None
    own, other = type(pair.given).__name__, type(pair.read).__name__
    return (
        f"{pair.path} is of type {own}, and would come back as {other}: give the enums of a union "
        "values that differ"
    )


def _with_refusal(stored: object, declared: object, read: object, reason: str) -> object:
    """Adds a note to a stored value that makes a reader refuse it, if its type would lose a part.

    A reader whose type loses less than `read` has lost gets the value.
    """
    is_lost = difference_from_record(read, stored, may_add_fields=True) is None
    refusal = Refusal(reason=reason, parser=name_of(declared), is_lost=is_lost)
    return with_metadata(stored, {"refusal": refusal})
