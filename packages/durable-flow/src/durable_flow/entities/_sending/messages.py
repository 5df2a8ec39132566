"""The messages of one entity: how they are checked, stored, read and compared.

[RUN-ENTITY-MESSAGE] A message that does not fit the annotation is refused before anything is
    written, and so is one of over 180 levels, unless `then` passes it on. A message of a class with
    fields is stored with the name of the class, so a union needs no tags, and another class with
    the same fields is refused. A worker that lacks the class fails the attempt. A field that the
    worker's class lacks is logged, once for each class and field, unless an alias or a validator
    names it. No validator runs for that. The field fails the request only in a message from
    `durable send`: if it is close to a field that the message lacks, also with `--kind`, or if it
    has decided among several classes, because none of the fields is read or a typo's correction
    gives another class. So does such a message without `--kind` that fits several classes, unless
    it has all the fields of just one. The path in an error begins at the message itself.
"""

import hashlib
import typing
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import is_dataclass
from functools import cached_property
from types import NoneType, UnionType
from typing import Annotated, Literal, Never, Union, cast, get_args, get_origin

from durable_core import GiveUp, keys
from durable_core.codec import plain
from durable_core.contract import Checkpointer
from durable_core.engines.records import shell_word
from durable_core.engines.steps import as_stored
from durable_core.engines.values import SCALARS, comes_back, comparing_with
from durable_core.errors import Misconfigured, NotEncodable, NotParsed, shortened
from durable_core.parsing import as_declared, check_parser, parsed
from durable_flow._values.narrowing import check_whole
from durable_flow._values.texts import text_of
from durable_flow.entities._errors import OnceReused, UnknownToThisCode
from durable_flow.entities._records.forms import Message
from durable_flow.entities._records.nesting import check_nesting
from durable_flow.entities._sending.dropped import (
    annotations_in,
    corrected,
    find_typo,
    has_key,
)
from durable_flow.entities._state.fields import lost_fields, with_field, without
from durable_flow.runtime._interface.clients import blaming
from durable_flow.runtime._interface.values import Unknown, unknown_fields
from durable_flow.runtime.events import log

_FIELD_LISTS = ("model_fields", "__struct_fields__", "_fields")
# The most unknown fields to log for one entity, since a webhook's sender chooses their names.
_MOST_LOGGED = 1_000
_MOST_IN_A_LINE = 5  # field names in one log line


class Messages:
    """Converts messages by the annotation of an entity's function."""

    def __init__(self, name: str, annotation: Callable[[], object]) -> None:
        self._name = name
        self._logged: set[tuple[type, str]] = set()
        self._annotation = annotation  # read at first use, as it may name a class defined later

    def wrap(self, workflow: str, message: object, *, limits_nesting: bool = False) -> Message:
        """Returns the stored form of a message. Raises: `Misconfigured`, `NotEncodable`."""
        kind = type(message).__name__
        is_named = self._kinds.get(kind) is type(message)
        if not is_named and has_fields(type(message)):
            self._check_class(workflow, type(message))
        declared = type(message) if is_named else self._unnamed
        value = as_declared(declared, message)
        wrapped: Message = {"value": value, "kind": kind} if is_named else {"value": value}
        try:
            form = plain(value)
        except Exception:  # leave the error to the store, whose codec may be able to encode it
            return wrapped
        try:
            if limits_nesting:
                check_nesting(workflow, form)
            with comparing_with(message):
                read = parsed(workflow, "message", declared, form)
        except NotParsed as refused:
            reason = refused.reason if is_named else self._explain(message, refused.reason)
            raise Misconfigured(
                f"entity {workflow!r} does not take this message: {reason}"
            ) from None
        if not comes_back(declared, message):
            check_whole(workflow, keys.INBOX, declared, message, read)
        return wrapped

    def _explain(self, message: object, reason: str) -> str:
        """Rewords a parser's error in terms of the declared classes, which it sees as dicts."""
        declared = self._annotation()
        if not _classes_of(declared):
            return reason
        members = _members_of(declared, bare=True)
        taken = " or ".join(map(_name_of, members))
        kind = type(message)
        if kind in SCALARS or (kind in (list, tuple) and not any(map(_is_container, members))):
            return f"it takes {taken}, and not this {kind.__name__}"
        if kind is dict and not any(map(_is_container, members)):
            names = map(str, cast("dict[object, object]", message))
            if typo := find_typo(names, _classes_of(declared)):
                return f"it takes {taken}, and none has the field {typo[0]!r}: write {typo[1]!r}"
            reason = self._explain_dict(cast("dict[str, object]", message)) or reason
        return f"it takes {taken}, and {reason}"

    def _explain_dict(self, message: dict[str, object]) -> str | None:
        """Returns why the class with most of a dict's keys refuses it, if there is just one."""
        classes = _classes_of(self._annotation())
        shared = [sum(has_key(kind, name) for name in message) for kind in classes]
        if len(classes) > 1 and not any(shared):
            return "none has the fields of this dict"
        if shared.count(max(shared)) > 1:
            return None
        closest = classes[shared.index(max(shared))]
        # after these errors, the caller uses the union's own reason
        with suppress(GiveUp, Misconfigured, NotEncodable):
            try:
                parsed(self._name, "message", closest, plain(message))
            except NotParsed as refused:
                return f"this dict is no {closest.__name__}: {refused.reason}"
        return None

    def _check_class(self, workflow: str, kind: type) -> None:
        """Refuses a message whose class is not in the annotation.

        A parser looks only at the fields, and would read `Withdraw(5)` as `Deposit(5)`.
        """
        members = _members_of(self._annotation(), bare=True)
        classes = _classes_of(self._annotation())
        # Compare names, since a module that was imported twice has two classes of one name.
        # pydantic names a generic class like `Box[int]`, so the brackets are cut off.
        names = {one.__name__.partition("[")[0] for one in classes}
        takes_all = object in members or typing.Any in members  # noqa: TID251
        if classes and kind.__name__.partition("[")[0] not in names and not takes_all:
            raise Misconfigured(
                f"entity {workflow!r} does not take a message of class {kind.__name__}: add the "
                f"class to the annotation, which has {', '.join(one.__name__ for one in classes)}"
            )

    def unwrap(self, workflow: str, message: Message) -> object:
        """Returns the argument that a stored message stands for."""
        if message.get("by_hand"):
            return self._unwrap_typed(workflow, message)
        return parsed(workflow, "message", self._parser_of(message), message["value"])

    def _unwrap_typed(self, workflow: str, message: Message) -> object:
        """Parses a message from `durable send`, with extra checks, as no sender has checked it."""
        try:
            argument = parsed(workflow, "message", self._parser_of(message), message["value"])
        except NotParsed as refused:
            if "kind" not in message:
                self._refuse_class_in_field(message["value"])
                if fitting := self._kinds_that_fit(message["value"]):
                    raise self._needs_kind(fitting) from None
                refused.reason = self._explain(message["value"], refused.reason)
            if message["value"] is None:  # `NotParsed` would blame a function without `return`
                raise Misconfigured(
                    f"entity {self._name!r} does not take null from `durable send`: skip this "
                    "request, and send it again. A class without fields is written as {}"
                ) from None
            raise
        if "kind" not in message:
            self._refuse_class_in_field(message["value"], read=argument)
            self._check_choice(message["value"], type(argument))
        for unknown in unknown_fields(message["value"], argument):
            self._refuse_other_class(message, unknown)
            self._refuse_mistyped(unknown)
        return argument

    def _refuse_class_in_field(self, value: object, read: object = None) -> None:
        """Refuses a message that names its class in a field which the class does not read.

        People write `{"kind": "Withdraw"}`, which works only for a class with a tag field. `read`
        is what the annotation has made of the value, if anything.
        """
        if not isinstance(value, dict):
            return
        given = cast("dict[str, object]", value)
        if read is None:
            classes = self._kinds.values()
            unread = [name for name in given if not any(has_key(one, name) for one in classes)]
        else:
            outermost = (one for one in unknown_fields(given, read) if not one.path)
            unread = [name for one in outermost for name in one.dropped()]
        for name in unread:
            kind = given[name]
            if isinstance(kind, str) and self._kinds.get(kind, type(read)) is not type(read):
                raise Misconfigured(
                    f"entity {self._name!r} cannot read this message from `durable send` as "
                    f"{kind} by its field {shortened(name)}: skip this request, and send it again "
                    f"with --kind {shell_word(kind)}"
                ) from None

    def _kinds_that_fit(self, value: object) -> list[str]:
        """Returns the classes that take a value, and know each of its fields."""
        fitting: list[str] = []
        for name, kind in self._kinds.items():
            with suppress(NotParsed, GiveUp):  # the message may not be meant for this class
                if not any(unknown_fields(value, parsed(self._name, "message", kind, value))):
                    fitting.append(name)
        return fitting

    def _check_choice(self, value: object, chosen: type) -> None:
        """Refuses a message that fits several classes, since a union would just take the first.

        It is accepted if `chosen` is the only class whose fields are all given.
        """
        fitting = self._kinds_that_fit(value)
        if chosen.__name__ in fitting and len(fitting) > 1:
            complete = [kind for kind in fitting if self._has_all_fields(value, kind)]
            if complete != [chosen.__name__]:
                raise self._needs_kind(fitting)

    def _has_all_fields(self, value: object, kind: str) -> bool:
        whole = self._understood({"value": value, "kind": kind}, value)
        return not any(len(path) == 1 for path in lost_fields(whole, value))

    def _needs_kind(self, fitting: list[str]) -> Misconfigured:
        return Misconfigured(
            f"entity {self._name!r} needs the class of this message from `durable send`, which "
            f"fits {' and '.join(fitting)}: skip this request, and send it again with --kind"
        )

    def _parser_of(self, message: Message) -> Callable[[object], object]:
        kind = message.get("kind")
        if kind is not None and kind not in self._kinds:
            advice = "keep a class in the annotation until its messages are handled"
            if message.get("by_hand"):
                known = ", ".join(self._kinds) or "none"
                advice = f"skip this request, and send it again. The classes for --kind: {known}"
            raise UnknownToThisCode(
                f"entity {self._name!r} takes no message of class {kind}: {advice}"
            )
        return self._unnamed if kind is None else self._kinds[kind]

    def _refuse_mistyped(self, unknown: Unknown) -> None:
        """Refuses a field that looks like a typo, since the intended one would get its default."""
        for name in unknown.dropped():
            if (meant := unknown.meant_by(name)) is not None:
                raise Misconfigured(
                    f"entity {self._name!r} would ignore the field {shortened(name)} of this "
                    f"message from `durable send`, and give {unknown.kind.__name__} its default "
                    f"for {meant!r}: skip this request, and send it again with {meant!r}"
                )

    def _refuse_other_class(self, message: Message, unknown: Unknown) -> None:
        """Refuses a message if an unknown field may have decided its class.

        A union chooses by the fields, so a typo in one can turn a `Pause` into a `Cancel`.
        """
        rivals = self._rivals_of(unknown.kind)
        is_named = "kind" in message and not unknown.path  # `--kind` has chosen the class
        if not rivals or is_named:
            return
        dropped = unknown.dropped()
        reads_nothing = len(dropped) == len(unknown.stored)
        for name in dropped:
            meant = corrected(name, rivals)
            if reads_nothing or self._changes_class(message, unknown, name, meant):
                advice = "" if meant is None else f". Did you mean {meant!r}?"
                raise Misconfigured(
                    f"entity {self._name!r} would read this message from `durable send` as "
                    f"{unknown.kind.__name__}, which has no field {shortened(name)}: skip this "
                    f"request, and send it again with --kind, or with other fields{advice}"
                )

    def _rivals_of(self, kind: type) -> list[type]:
        """Returns the other classes of each union that has this class."""
        unions = map(_classes_of, annotations_in(self._annotation()))
        return [one for classes in unions if kind in classes for one in classes if one is not kind]

    def _changes_class(
        self, message: Message, unknown: Unknown, name: str, meant: str | None
    ) -> bool:
        """Returns whether a class reads the field once it is called `meant`."""
        if meant is None or meant in unknown.stored or has_key(unknown.kind, meant):
            return False
        rest = without(message["value"], unknown.path, name)
        renamed = with_field(rest, unknown.path, meant, unknown.stored[name])
        try:
            understood = self._understood(message, renamed)
        # A validator has refused the corrected message, so a class reads the field. That error must
        # not escape, or it would refuse the message that was sent.
        except GiveUp:
            return True
        lost = lost_fields(renamed, understood)
        return understood is not None and (*unknown.path, meant) not in lost

    def warn_of_lost_fields(self, message: Message, argument: object, request: str) -> None:
        """Warns, once for each class and field, of what a message has and its class lacks."""
        if argument is message["value"]:  # parsing has changed nothing, as for a number or a string
            return
        new: dict[type, list[str]] = {}
        for unknown in unknown_fields(message["value"], argument):
            for name in unknown.dropped():
                if (unknown.kind, name) not in self._logged and len(self._logged) < _MOST_LOGGED:
                    self._logged.add((unknown.kind, name))
                    new.setdefault(unknown.kind, []).append(name)
        for kind, names in new.items():
            log.warning(
                "%s: ignores %s of a message, which its class %s lacks",
                request,
                _list_fields(names),
                kind.__name__,
            )

    def _understood(self, message: Message, value: object) -> object:
        """Parses `value` in place of a message's own, and returns its stored form, or `None`."""
        parser = self._parser_of(message)
        with suppress(NotParsed, NotEncodable):
            return plain(as_declared(parser, parsed(self._name, "message", parser, value)))
        return None

    def are_equal(self, first: Message, second: Message) -> bool:
        """Compares two stored messages as parsed objects, which honours `compare=False`."""
        if as_text(first) == as_text(second):
            return True
        try:
            return bool(self.unwrap(self._name, first) == self.unwrap(self._name, second))
        except Exception:  # an error in the application's code must not fail the key
            return False

    def check_repeat(
        self, checkpointer: Checkpointer[Never], request: str, first: Message | None, own: Message
    ) -> None:
        """Raises `OnceReused` unless a sender's message repeats the stored one of a request."""
        stored = stored_message(checkpointer, request, keys.INBOX, own)
        if first is None or not self.are_equal(first, stored):
            raise OnceReused(request)

    @cached_property
    def _kinds(self) -> Mapping[str, type]:
        """The classes with fields, by name, except those that share their name."""
        members = _members_of(self._annotation())
        classes = [one for one in members if isinstance(one, type) and has_fields(one)]
        names = [one.__name__ for one in classes]
        return {one.__name__: one for one in classes if names.count(one.__name__) == 1}

    @cached_property
    def _unnamed(self) -> Callable[[object], object]:
        """The parser for messages that are stored without a class name.

        If the annotation's classes cannot be told apart by their fields, it leaves them out.
        """
        declared = self._annotation()
        try:
            return _as_parser(declared)
        except Misconfigured:
            others = tuple(one for one in _members_of(declared) if one not in self._kinds.values())
            # type checkers reject `Union[a_variable]`
            union = cast("Mapping[object, object]", Union)
            return _as_parser(union[others]) if others else _refuse


def stored_message(
    checkpointer: Checkpointer[Never], workflow: str, key: str, message: Message
) -> Message:
    """Returns a message as it is read back. Raises: `NotEncodable`, which names the key."""
    with blaming(checkpointer, workflow, {key: message["value"]}):
        return cast("Message", as_stored(checkpointer, workflow, key, message))


def as_text(message: Message) -> str:
    """Returns a text that is the same for equal stored messages, ignoring `ask`'s timeout."""
    message = message.copy()
    message.pop("awaited", None)
    return text_of(message)


def digest(text: str) -> str:
    """Returns a short text that stands for a long one in an id."""
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:20]


def has_fields(kind: type) -> bool:
    """Returns whether a class is a dataclass, a named tuple, or of pydantic or msgspec."""
    return any(hasattr(kind, name) for name in _FIELD_LISTS) or is_dataclass(kind)


def _classes_of(declared: object) -> list[type]:
    """Returns the members of a union that are classes with fields."""
    members = [get_origin(one) or one for one in _members_of(declared, bare=True)]
    return [one for one in members if isinstance(one, type) and has_fields(one)]


def _members_of(declared: object, *, bare: bool = False) -> list[object]:
    """Returns the members of a union. `bare` also looks inside `Annotated` and `NewType`."""
    declared = getattr(declared, "__value__", declared)  # unwraps `type Message = A | B`
    if bare and isinstance(declared, typing.NewType):
        return _members_of(declared.__supertype__, bare=True)
    if bare and get_origin(declared) is Annotated:
        return _members_of(get_args(declared)[0], bare=True)
    if get_origin(declared) not in (Union, UnionType):
        return [declared]
    return [member for part in get_args(declared) for member in _members_of(part, bare=bare)]


def _is_container(member: object) -> bool:
    kind = get_origin(member) or member
    return isinstance(kind, type) and issubclass(kind, Collection) and kind is not str


def _name_of(member: object) -> str:
    """Returns a member of a union as its author has written it."""
    if get_origin(member) is Literal:
        return " or ".join(map(repr, get_args(member)))
    if member is NoneType:
        return "None"
    return member.__name__ if isinstance(member, type) else repr(member)


def _list_fields(names: list[str]) -> str:
    shown = ", ".join(map(shortened, names[:_MOST_IN_A_LINE]))
    if len(names) > _MOST_IN_A_LINE:
        shown += f" and {len(names) - _MOST_IN_A_LINE} more"
    return f"the field {shown}" if len(names) == 1 else f"the fields {shown}"


def _as_parser(annotation: object) -> Callable[[object], object]:
    # `check_parser` refuses anything else.
    return cast("Callable[[object], object]", check_parser(annotation))


def _refuse(_message: object) -> Never:
    raise ValueError("it is an instance of none of the declared classes")
