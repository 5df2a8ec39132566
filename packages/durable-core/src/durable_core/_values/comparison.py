"""Compares a value that was given with what a reader builds from its record. [RUN-VALUE]

`==` is unsuitable: the operator overlooks a lost time zone, and reports harmless differences:
instances of a class without `__eq__`, private attributes, excluded fields, a tuple that comes back
as a list.
"""

from collections.abc import Collection, Mapping
from datetime import datetime, time, timezone
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple, TypeVar, cast

from durable_core._exceptions import NotEncodable
from durable_core._log import log
from durable_core._values.classes import (
    SCALARS,
    add_part_annotations,
    annotation_of,
    fields_of,
    is_mapping,
    is_model,
    is_sequence,
    is_set,
    real_class,
)
from durable_core._values.hints import class_of, members_of
from durable_core._values.plain_form import is_dict, is_list, is_plain, plain
from durable_core._values.subclasses import as_base
from durable_core._values.zones import zone_name

if TYPE_CHECKING:
    from pydantic import BaseModel

ABSENT = object()  # stands for a part that a value lacks


class Path(NamedTuple):
    """Where a part is in a value: a field, index or key of what is at `outer`."""

    outer: Path | None
    name: object
    owner: type[object] | None = None

    def __str__(self) -> str:
        if self.outer is None:
            return str(self.name)
        return f"{self.outer}[{self.name!r}]" if self.owner is None else f"{self.outer}.{self.name}"


class Changed(Exception):
    """A part of a value would come back as something else.

    The message names the part and types, and no value.
    """


class Comparison:
    """Compares a value with what is read back from its record, and lists the parts that lose a
    type.

    `declared` is the type as which it is read. Pass `has_type_arguments=False` if that is only the
    value's own class: a reader of `Box` may still name `Box[int]`.
    """

    def __init__(self, declared: object, *, has_type_arguments: bool = True) -> None:
        self._declared, self._has_type_arguments = declared, has_type_arguments
        self.untyped: list[tuple[Path, object]] = []  # parts for which no type is declared
        self.generic: list[tuple[Path, object]] = []  # parts whose type is a type variable
        self.zoneless: list[Path] = []
        self.all_set: list[Path] = []  # models that have lost which fields were unset
        self.has_iterator: bool = False  # whether the value had an iterator, now used up
        # The object that was read back for each compared instance, by the instance's `id`.
        self._compared: dict[int, object] = {}
        # A cache for `annotations_at`, by the `id` of each path.
        self._annotations: dict[int, tuple[Path, list[object]]] = {}

    def check(self, given: object, read: object, path: Path) -> None:
        """Compares the whole value. Raises: `Changed`."""
        try:
            self._compare(given, read, path)
        except Changed:
            raise
        except Exception as error:
            # a property or an annotation of the application's has raised: that must not lose a
            # step's result
            log.warning(
                "%s could not be compared with its decoded value: %s",
                path,
                type(error).__name__,
            )

    def _compare(self, given: object, read: object, path: Path) -> None:
        if hasattr(type(given), "__next__"):
            self.has_iterator = True
        elif _origin(type(given)) is _origin(type(read)):
            self._compare_parts(given, read, path)
        else:
            self._compare_other_type(given, read, path)

    def _compare_parts(self, given: object, read: object, path: Path) -> None:
        kind = type(given)
        if (fields := fields_of(kind)) is not None and not isinstance(given, Enum):
            if self._compared.get(id(given)) is read:  # reached again, as through a back reference
                return
            self._compared[id(given)] = read
            for field in fields:
                if field.is_kept:
                    self._compare_part(
                        getattr(given, field.name, None),
                        getattr(read, field.name, None),
                        path,
                        field.name,
                        type(read),
                    )
            if _has_lost_unset_fields(given, read):
                self.all_set.append(path)
            if extra := getattr(given, "__pydantic_extra__", None):
                self._compare(
                    extra,
                    getattr(read, "__pydantic_extra__", None) or {},
                    Path(path, "model_extra", object),
                )
        elif is_mapping(given):
            self._compare_dicts(given, cast("Mapping[object, object]", read), path)
        elif is_sequence(given) or is_set(given):
            self._compare_items(given, cast("Collection[object]", read), path)
        elif isinstance(given, (datetime, time)):
            self._compare_moments(given, cast("datetime | time", read), path)
        elif not _is_equal(given, read):
            is_secret = hasattr(given, "get_secret_value")
            what = (
                f"is a {kind.__name__}, for which pydantic writes asterisks"
                if is_secret
                else "would come back with another value"
            )
            raise Changed(f"{path} {what}")

    def _compare_part(
        self,
        given: object,
        read: object,
        outer: Path,
        name: object,
        owner: type[object] | None = None,
    ) -> None:
        if not (type(given) is type(read) and type(given) in SCALARS and given == read):
            self._compare(given, read, Path(outer, name, owner))

    def _compare_dicts(
        self, given: Mapping[object, object], read: Mapping[object, object], path: Path
    ) -> None:
        if given.keys() == read.keys():
            for key, part in given.items():
                self._compare_part(part, read[key], path, key)
            if any(isinstance(key, datetime) and _has_rules(key) for key in given):
                self.zoneless.append(path)
            return
        if len(given) != len(read):
            raise Changed(f"{path} would come back with other keys")
        for (key, part), (read_key, read_part) in zip(given.items(), read.items(), strict=True):
            if type(read_key) is not str or type(key) is str:
                raise Changed(f"{path} would come back with other keys")
            self.untyped.append((path, key))
            self._compare_part(part, read_part, path, read_key)

    def _compare_items(
        self, given: Collection[object], read: Collection[object], path: Path
    ) -> None:
        if len(given) != len(read):
            raise Changed(f"{path} would come back with {len(read)} items instead of {len(given)}")
        if is_set(given):
            equal_item = {item: item for item in read}
            given, read = sorted(given, key=repr), sorted(read, key=repr)
            if all(item in equal_item for item in given):
                read = [equal_item[item] for item in given]
        for index, (part, read_part) in enumerate(zip(given, read, strict=True)):
            self._compare_part(part, read_part, path, index)

    def _compare_moments(self, given: datetime | time, read: datetime | time, path: Path) -> None:
        if given.isoformat() != read.isoformat() and given != read:
            raise Changed(f"{path} would come back with another value")
        if _has_rules(given) and (
            zone_name(given.tzinfo) is None or zone_name(given.tzinfo) != zone_name(read.tzinfo)
        ):
            self.zoneless.append(path)

    def _compare_other_type(self, given: object, read: object, path: Path) -> None:
        members = [
            member for annotation in self.annotations_at(path) for member in members_of(annotation)
        ]
        declared = {_origin(class_of(member)) for member in members} - {object}
        is_declared = not declared.isdisjoint(type(given).__mro__)
        if not self._has_type_arguments and any(isinstance(one, TypeVar) for one in members):
            self.generic.append((path, given))
        elif isinstance(given, (datetime, time)) and isinstance(read, (datetime, time)):
            self._compare_moments(given, read, path)
        elif is_mapping(given) and is_mapping(read):
            self._compare_dicts(given, read, path)
        elif is_sequence(given) and is_sequence(read) and not is_declared:
            self._compare_items(given, read, path)
        elif (
            isinstance(given, (str, int, float))
            and given == read
            and not (isinstance(given, Enum) and isinstance(read, Enum))
        ):
            return  # an equal scalar is no change, such as 1 read back as 1.0
        elif is_declared and (base := as_base(given)) is not given and type(given) not in declared:
            self._compare(base, read, path)
        elif (
            is_declared
            or hasattr(given, "get_secret_value")
            or (is_plain(given) and is_plain(read))
        ):
            name = type(given).__name__
            is_subclass = is_declared and isinstance(given, type(read))
            remedy = f": declare the subclass {name}" if is_subclass else ""
            if isinstance(given, Enum) and _uses_enum_values(path):
                remedy = ": its model has use_enum_values, so assign the member's `.value`"
            raise Changed(
                f"{path} is of type {name}, and would come back as {type(read).__name__}{remedy}"
            )
        elif is_plain(read):
            self.untyped.append((path, given))
        elif not _is_stored_alike(given, read):
            # The given value is not of the declared type, such as a dict where a dataclass is
            # declared.
            raise Changed(
                f"{path} is of type {type(given).__name__}, and {type(read).__name__} would "
                "change it"
            )

    def annotations_at(self, path: Path) -> list[object]:
        """Returns what is declared for a part.

        The annotation is looked up only for a part that differs, which is rare.
        """
        if path.outer is None:
            return [self._declared]
        if id(path) not in self._annotations:
            found: list[object] = []
            try:
                if path.owner is not None:
                    found.append(annotation_of(path.owner, str(path.name)))
                else:
                    for outer in self.annotations_at(path.outer):
                        add_part_annotations(found, outer, path.name)
            except NameError:  # the annotation names a local of the defining function
                found.clear()
            self._annotations[id(path)] = path, found
        return self._annotations[id(path)][1]


def difference_from_record(
    read: object, stored: object, *, may_add_fields: bool = False
) -> str | None:
    """Returns the path where what was read differs from its record, or `None`."""
    try:
        return _first_difference(plain(read), stored, may_add_fields)
    except NotEncodable:  # the store has a codec that holds more than JSON
        return None


def _first_difference(again: object, stored: object, may_add_fields: bool) -> str | None:
    if again == stored:
        return None
    pairs: list[tuple[object, object, object]]
    if is_dict(again) and is_dict(stored):
        names = stored if may_add_fields else stored | again
        pairs = [(name, again.get(name, ABSENT), stored.get(name, ABSENT)) for name in names]
    elif is_list(again) and is_list(stored) and len(again) == len(stored):
        pairs = list(zip(range(len(again)), again, stored, strict=True))
    else:
        return ""
    for name, part, stored_part in pairs:
        if (inner := _first_difference(part, stored_part, may_add_fields)) is not None:
            return f"[{name!r}]{inner}"
    return None


def _origin(kind: type[object]) -> type[object]:
    """Returns `Page` for pydantic's `Page[int]`, which is a separate class, or `real_class`."""
    origin: type[object] | None = getattr(kind, "__pydantic_generic_metadata__", {}).get("origin")
    return origin or real_class(kind)


def _uses_enum_values(path: Path | None) -> bool:
    """Returns whether the innermost class around a part is a model that replaces enums."""
    while path is not None and path.owner is None:
        path = path.outer
    config: Mapping[str, object] = getattr(path and path.owner, "model_config", {})
    return bool(config.get("use_enum_values"))


def _has_rules(moment: datetime | time) -> bool:
    """Returns whether the zone is more than a fixed offset."""
    zone = moment.tzinfo
    return zone is not None and not isinstance(zone, timezone) and zone.utcoffset(None) is None


def _has_lost_unset_fields(given: object, read: object) -> bool:
    if not is_model(type(given)):
        return False
    names = {field.name for field in fields_of(type(given)) or ()}
    unset = names - cast("BaseModel", given).model_fields_set
    return not unset.isdisjoint(cast("BaseModel", read).model_fields_set)


def _is_equal(given: object, read: object) -> bool:
    if type(given).__eq__ is object.__eq__ and not isinstance(given, Enum):
        return True  # an object without `__eq__`, such as a lock, cannot be compared
    try:
        return bool(given == read) or (given != given and read != read)
    except Exception:  # `==` of a NumPy array has no single truth value
        return True


def _is_stored_alike(given: object, read: object) -> bool:
    try:
        return plain(given) == plain(read)
    except NotEncodable:  # the store has a codec that holds more than JSON
        return True
