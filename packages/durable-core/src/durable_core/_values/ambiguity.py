"""Warns of a record that may have been written from another type than the reader's.

Clauses: [RUN-VALUE-AMBIGUOUS]

A record does not name its class, so a reader can only suspect a mismatch. The reader does not
refuse: reading a subclass as its base may be meant, and the first member of a union may be the
right member.
"""

from collections.abc import Generator, Iterable, Iterator, Mapping
from contextvars import ContextVar
from enum import Enum
from typing import Literal, get_args, get_origin

from durable_core._log import is_first, log
from durable_core._values.classes import fields_of, is_model
from durable_core._values.hints import class_of, members_of, name_of
from durable_core._values.notes import metadata_of
from durable_core._values.plain_form import is_dict, is_plain
from durable_core.frozen import contextmanager

_is_compared: ContextVar[bool] = ContextVar("durable_is_compared", default=False)


@contextmanager
def comparing_with(given: object) -> Generator[None]:
    """Mutes the warnings of this module while a writer reads back the value `given`.

    The writer has the original instances, and refuses a value that would lose something.
    """
    token = _is_compared.set(not is_plain(given))
    try:
        yield
    finally:
        _is_compared.reset(token)


def warn_of_subclass(kind: type[object], stored: object) -> None:
    """Warns if a record has fields that a class drops, and that a loaded subclass declares."""
    if not (type.__subclasses__(kind) and is_dict(stored)) or _keeps_extra_fields(kind):
        return
    dropped = stored.keys() - _keys_of(kind)
    if not dropped or "refusal" in metadata_of(stored):
        return
    for subclass in _subclasses_of(kind):
        if dropped <= _keys_of(subclass):
            fields = ", ".join(sorted(map(repr, dropped)))
            _warn_once(
                f"a value with the fields of {subclass.__name__} is read as its base class "
                f"{kind.__name__}, without {fields}. To keep them, declare the subclass, or a "
                "union of classes with a tag field"
            )
            return


def shared_choices(members: Iterable[object]) -> Mapping[object, str]:
    """Returns a warning for each text or number that stands for several choices of a union."""
    first: dict[object, object] = {}
    warnings: dict[object, str] = {}
    for choice in _choices_of(members):
        value: object = choice.value if isinstance(choice, Enum) else choice
        if type(value) not in (str, int):
            continue
        winner = first.setdefault(value, choice)
        if type(winner) is not type(choice):
            warnings[value] = (
                f"a value that {name_of(type(winner))} and {name_of(type(choice))} share is read "
                f"as {name_of(type(winner))}, whichever was written. Give the members of the "
                "union values that differ"
            )
    return warnings


def warn_of_shared_choice(warnings: Mapping[object, str], stored: object) -> None:
    """Warns if a stored value is one of those that `shared_choices` has found."""
    if type(stored) in (str, int) and stored in warnings:
        _warn_once(warnings[stored])


def _choices_of(members: Iterable[object]) -> Iterator[object]:
    for member in members:
        for one in members_of(member):
            if get_origin(one) is Literal:
                yield from get_args(one)
            elif issubclass(kind := class_of(one), Enum):
                yield from kind


def _subclasses_of(kind: type[object]) -> Iterator[type[object]]:
    for subclass in type.__subclasses__(kind):
        yield subclass
        yield from _subclasses_of(subclass)


def _keys_of(kind: type[object]) -> set[object]:
    return {field.key for field in fields_of(kind) or ()}


def _keeps_extra_fields(kind: type[object]) -> bool:
    return is_model(kind) and getattr(kind, "model_config", {}).get("extra") == "allow"


def _warn_once(message: str) -> None:
    if not _is_compared.get() and is_first("ambiguous", message):
        log.warning("%s", message)
