"""The messages of one entity: how they are checked, stored, read and compared.

[RUN-ENTITY-MESSAGE] A message that does not fit the annotation is refused before anything is
    written. A message of a class with fields is stored with the name of the class, so a union needs
    no tags, and another class with the same fields is refused. A worker that lacks the class
    fails the attempt.
"""

import hashlib
import io
import json
import pickle
import typing
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import is_dataclass
from functools import cached_property
from types import UnionType
from typing import Annotated, Never, Union, cast, get_args, get_origin

from durable_core.codec import plain
from durable_core.errors import Misconfigured, NotEncodable, NotParsed
from durable_core.events import log
from durable_core.parsing import as_declared, check_parser, parsed
from durable_flow._history.entities import Message
from durable_flow.entities._errors import UnknownToThisCode
from durable_flow.entities._fields import lost_fields

_FIELD_LISTS = ("model_fields", "__struct_fields__", "_fields")


class Messages:
    """Converts messages by the annotation of an entity's function."""

    def __init__(self, name: str, annotation: Callable[[], object]) -> None:
        self._name = name
        self._logged: set[tuple[str, object]] = set()
        self._annotation = annotation  # read at first use: it may name a class further down

    def wrap(self, workflow: str, message: object) -> Message:
        """Returns the stored form of a message. Raises: `Misconfigured`."""
        kind = type(message).__name__
        is_named = self._kinds.get(kind) is type(message)
        if not is_named and has_fields(type(message)):
            self._check_class(workflow, type(message))
        declared = type(message) if is_named else self._unnamed
        value = as_declared(declared, message)
        try:
            parsed(workflow, "message", declared, plain(value))
        except NotEncodable:
            pass  # the store says so, unless its codec can encode more
        except NotParsed as refused:
            raise Misconfigured(
                f"entity {workflow!r} does not take this message: {refused.reason}"
            ) from None
        return {"value": value, "kind": kind} if is_named else {"value": value}

    def _check_class(self, workflow: str, kind: type) -> None:
        """A parser goes by the fields, and would read `Withdraw(5)` as `Deposit(5)`."""
        members = [get_origin(one) or one for one in _members_of(self._annotation(), bare=True)]
        classes = [one for one in members if isinstance(one, type) and has_fields(one)]
        # A module that was imported twice has two classes of one name.
        names = {one.__name__.partition("[")[0] for one in classes}  # as in pydantic's `Box[int]`
        takes_all = object in members or typing.Any in members  # noqa: TID251
        if classes and kind.__name__.partition("[")[0] not in names and not takes_all:
            raise Misconfigured(
                f"entity {workflow!r} does not take a message of class {kind.__name__}: add the "
                f"class to the annotation, which has {', '.join(one.__name__ for one in classes)}"
            )

    def warn_of_lost_fields(self, message: Message, argument: object) -> None:
        """Warns, once, of each field that the sender's class has had, and this one lacks."""
        if "kind" not in message:
            return
        with suppress(NotEncodable):
            understood = plain(as_declared(type(argument), argument))
            for *_, name in lost_fields(message["value"], understood):
                if (message["kind"], name) not in self._logged:
                    self._logged.add((message["kind"], name))
                    log.warning(
                        "entity %r ignores the field %r of a message, which its class %s lacks",
                        self._name,
                        name,
                        message["kind"],
                    )

    def unwrap(self, workflow: str, message: Message) -> object:
        """Returns the argument that a stored message stands for."""
        kind = message.get("kind")
        if kind is not None and kind not in self._kinds:
            raise UnknownToThisCode(
                f"entity {self._name!r} takes no message of class {kind}: keep a class in the "
                "annotation until its messages are handled"
            )
        declared = self._unnamed if kind is None else self._kinds[kind]
        return parsed(workflow, "message", declared, message["value"])

    def are_equal(self, first: Message, second: Message) -> bool:
        """Compares two stored messages as this code reads them. So `compare=False` counts."""
        if as_text(first) == as_text(second):
            return True
        try:
            return bool(self.unwrap(self._name, first) == self.unwrap(self._name, second))
        except Exception:  # the application's code must not fail the line
            return False

    @cached_property
    def _kinds(self) -> Mapping[str, type]:
        """The classes with fields, by name, except those that share their name."""
        members = _members_of(self._annotation())
        classes = [one for one in members if isinstance(one, type) and has_fields(one)]
        names = [one.__name__ for one in classes]
        return {one.__name__: one for one in classes if names.count(one.__name__) == 1}

    @cached_property
    def _unnamed(self) -> Callable[[object], object]:
        """The parser of the other messages. It leaves out the classes if they look the same."""
        declared = self._annotation()
        try:
            return _as_parser(declared)
        except Misconfigured:
            others = tuple(one for one in _members_of(declared) if one not in self._kinds.values())
            union = cast("Mapping[object, object]", Union)  # which is subscripted at run time
            return _as_parser(union[others]) if others else _refuse


def as_text(message: Message) -> str:
    """Returns a text that is the same for equal stored messages."""
    try:
        return json.dumps(plain(message), sort_keys=True)
    except NotEncodable:  # of a custom codec
        return _contents_of(message)


def _contents_of(message: Message) -> str:
    """An object may have no `==`, and its `repr` may be an address, or leave fields out."""
    pickler = pickle.Pickler(written := io.BytesIO())
    pickler.fast = True  # or the bytes would depend on which equal parts are one object
    try:
        pickler.dump(message)
    except Exception:  # the codec can encode more than pickle
        return repr(message)
    return written.getvalue().hex()


def digest(text: str) -> str:
    """Returns a short text that stands for a long one in an id."""
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:20]


def has_fields(kind: type) -> bool:
    """Returns whether a class is a dataclass, a named tuple, or of pydantic or msgspec."""
    return any(hasattr(kind, name) for name in _FIELD_LISTS) or is_dataclass(kind)


def _members_of(declared: object, *, bare: bool = False) -> list[object]:
    """Returns the members of a union. `bare` also looks inside `Annotated` and `NewType`."""
    declared = getattr(declared, "__value__", declared)  # of `type Message = A | B`
    if bare and isinstance(declared, typing.NewType):
        return _members_of(declared.__supertype__, bare=True)
    if bare and get_origin(declared) is Annotated:
        return _members_of(get_args(declared)[0], bare=True)
    if get_origin(declared) not in (Union, UnionType):
        return [declared]
    return [member for part in get_args(declared) for member in _members_of(part, bare=bare)]


def _as_parser(annotation: object) -> Callable[[object], object]:
    return cast("Callable[[object], object]", check_parser(annotation))  # which takes only those


def _refuse(_message: object) -> Never:
    raise ValueError("it is an instance of none of the declared classes")
