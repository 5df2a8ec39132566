"""The stored form of an exception, and the exception that a replay rebuilds.

[RUN-CAUGHT-CLASS] The replayed exception has the class, the message, the arguments and the
    attributes of the original. An attribute that is no plain value, such as a response, keeps only
    its own numbers and texts. If the class is not loaded, or cannot be instantiated, the nearest
    base class is used, with `StepFailed` in place of `Exception`.
[RUN-CAUGHT-LOADED] If a pass has replayed an exception without one of its classes, and that class
    is then loaded, the pass begins no further work and does not end the workflow. A worker or
    `resume` repeats the pass. That counts no failure, and keeps the count of crashes.

Nothing is imported or unpickled, and no constructor of an exception runs: a record must not be
able to run code.
"""

import dataclasses
import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from operator import attrgetter
from types import GetSetDescriptorType, MemberDescriptorType, SimpleNamespace
from typing import cast

from durable_core._details import Details, attach_details
from durable_core._failure_report import MAX_REASON, is_exception_group, message_of
from durable_core._marks import NOT_STORED
from durable_core._values.classes import SCALARS
from durable_core._values.plain_form import is_dict, is_list, plain
from durable_core.errors import StepFailed
from durable_core.history._classes import MissingClasses
from durable_core.history._details import as_field, details_in
from durable_core.keys import storable
from durable_core.parsing import check_parser, parsed

_MOST_ITEMS = 100
_MOST_PARTS = 1_000
_DEEPEST = 6
# The classes whose instances are stored in plain form and parsed back. They are listed by name, as
# some of these modules are slow to import.
_PARSED = frozenset(
    {"datetime:date", "datetime:time", "datetime:timedelta", "decimal:Decimal", "uuid:UUID"}
    | {"enum:Enum", "pydantic.main:BaseModel"}
)
# pydantic's `ValidationError` can only be built with its `from_exception_data`.
# Test: `test_a_validation_error_keeps_its_errors`.
_VALIDATION_ERROR = "pydantic_core._pydantic_core:ValidationError"
_NOT_KEPT = (*NOT_STORED, "__notes__", "__weakref__", "__dict__", "_durable_details")


class PartlyRecorded(SimpleNamespace):
    """Stands in for an attribute of a replayed exception that had no stored form.

        try:
            await run.step("fetch", fetch)
        except httpx.HTTPStatusError as error:
            await run.step("report", report, error.response.status_code)

    A response cannot be stored, but a replay needs the status. So the response's numbers and texts
    are kept, and any other attribute raises an error that says why.
    Test: `test_a_response_keeps_its_status`.
    """

    def __getattr__(self, name: str) -> object:
        raise AttributeError(
            f"{name!r} was not recorded with the exception that this replay raises: read it in "
            "the step, and return it or raise it as a plain value"
        )


# Writing


def form_of_exception(
    error: BaseException, store_details: Callable[[object], Details] = lambda _: None
) -> dict[str, object]:
    """Returns the form that `rebuild` needs, in the types of JSON. Details are kept whole."""
    return _Writer(store_details).exception(error, 0)


def bare_form(form: object, text: str) -> dict[str, object]:
    """Returns a form with only the classes and details of another form, and a message."""
    classes = cast("Mapping[str, object]", form)["classes"]
    return {"classes": classes, "text": text} | as_field(details_in(form))


class _Writer:
    """Writes the parts of one exception, up to a limit."""

    def __init__(self, store_details: Callable[[object], Details]) -> None:
        self._store_details = store_details
        self._parts = 0

    def exception(self, error: BaseException, depth: int) -> dict[str, object]:
        form: dict[str, object] = {"classes": _paths_of(type(error)), "text": message_of(error)}
        if is_exception_group(error):
            members = [self.exception(member, depth) for member in error.exceptions]
            return form | {"text": storable(error.message), "members": members}
        if _path_of(type(error)) == _VALIDATION_ERROR:
            return form | {"args": self._value(list(error.__reduce__()[1]), -1)}
        form["args"] = [self._value(one, depth + 1) for one in error.args[:_MOST_ITEMS]]
        form["attributes"] = {
            name: self._value(value, depth + 1)
            for name, value in _attributes_of(error, BaseException)
        }
        if error.__cause__ is not None:
            form["cause"] = self._value(error.__cause__, depth + 1)
        return form | as_field(self._store_details(error))

    def _value(self, value: object, depth: int) -> object:
        """Returns a value's stored form: a scalar, a list, or a dict whose key names a type."""
        self._parts += 1
        if type(value) in SCALARS:
            return _scalar(value)
        if depth > _DEEPEST or self._parts > _MOST_PARTS:
            return {"object": {}}
        if isinstance(value, Exception):
            return {"exception": self.exception(value, depth)}
        if type(value) is bytes:
            return {"bytes": value[:MAX_REASON].hex()}
        if is_list(value) and len(value) <= _MOST_ITEMS:
            items = [self._value(item, depth + 1) for item in value]
            return {"tuple": items} if isinstance(value, tuple) else items
        if is_dict(value) and len(value) <= _MOST_ITEMS:
            return {"dict": [self._value(list(pair), depth) for pair in value.items()]}
        if _has_parser(type(value)):
            with suppress(Exception):  # a part of the value may have no plain form
                return {"class": _path_of(type(value)), "value": plain(value)}
        scalars = {
            name: _scalar(one)
            for name, one in _attributes_of(value, object)
            if type(one) in SCALARS and not name.startswith("_")
        }
        return {"object": scalars}


def _scalar(value: object) -> object:
    if isinstance(value, str):
        return storable(value[:MAX_REASON])
    if isinstance(value, float) and not math.isfinite(value):
        return {"float": str(value)}
    return value


def _attributes_of(holder: object, base: type) -> Iterator[tuple[str, object]]:
    """Returns an object's own attributes, with its slots and fields such as `errno`."""
    attributes: dict[str, object] = {}
    for kind in type(holder).__mro__:
        for name, member in vars(kind).items() if kind not in base.__mro__ else ():
            if isinstance(member, (MemberDescriptorType, GetSetDescriptorType)):
                with suppress(Exception):  # the slot may be unset
                    # Skip an `OSError`'s fields that are `None`: setting one would change its
                    # message.
                    if (value := getattr(holder, name)) is not None or kind is not OSError:
                        attributes[name] = value
    with suppress(TypeError):  # the object may have no `__dict__`
        attributes |= vars(holder)
    kept = [(name, value) for name, value in attributes.items() if name not in _NOT_KEPT]
    return iter(kept[:_MOST_ITEMS])


def _path_of(kind: type) -> str:
    return f"{kind.__module__}:{kind.__qualname__}"


def _paths_of(kind: type) -> list[str]:
    """Returns the paths of a class and its bases, without `Exception` unless that is the class."""
    classes = [base for base in kind.__mro__ if issubclass(base, Exception)]
    return [_path_of(base) for base in classes[:-1] or classes]


def _has_parser(kind: type) -> bool:
    return not _PARSED.isdisjoint(map(_path_of, kind.__mro__)) or dataclasses.is_dataclass(kind)


# Reading


def rebuild(workflow: str, key: str, form: object, missing: MissingClasses) -> Exception:
    """Returns the exception that a step raised on an earlier pass, as far as that is possible.

        try:
            await run.step("ship", ship)  # has raised `Away`, whose class a deploy has removed
        except ConnectionError:  # the base of `Away`
            await run.step("refund", refund)

    The replay has to enter the same `except` block, and so raises the nearest base class that
    exists. Test: `test_a_class_that_is_gone_is_replaced_by_its_base`.
    """
    fields = cast("Mapping[str, object]", form)  # the form comes from `form_of_exception`
    paths = cast("list[str]", fields["classes"])
    name = paths[0].replace(":", ".").rpartition(".")[2]
    for path in paths:
        kind = missing.find(path)
        if kind is not None and issubclass(kind, Exception):
            if paths.count(path) > 1:
                kind = _find_namesake(kind, paths)
            # A class of an extension module may refuse to be built. Try its base class then.
            with suppress(Exception):
                return _Reader(workflow, key, missing).exception(kind, name, fields)
    failed = StepFailed(workflow, key, name, str(fields["text"]))
    return attach_details(failed, fields.get("details"))


@dataclasses.dataclass(frozen=True, slots=True)
class _Reader:
    """Reads the form that `_Writer` has written for a step."""

    workflow: str
    key: str
    missing: MissingClasses

    def exception(self, kind: type[Exception], name: str, form: Mapping[str, object]) -> Exception:
        text = str(form["text"])
        if "members" in form:
            forms = cast("list[object]", form["members"])
            members = [rebuild(self.workflow, self.key, member, self.missing) for member in forms]
            # only the form of a group has "members"
            group = cast("type[ExceptionGroup[Exception]]", kind)
            return ExceptionGroup.__new__(group, text, members)
        if _path_of(kind) == _VALIDATION_ERROR:
            factory: Callable[..., Exception] = attrgetter("from_exception_data")(kind)
            return factory(*cast("list[object]", self._value(form["args"])))
        error = self._fill(_allocate(kind), form)
        if kind.__name__ != name or message_of(error) != text:
            with suppress(Exception):  # the class may not allow subclasses
                return self._fill(_allocate(_subclass(kind, name, text)), form)
        return error

    def _fill(self, error: Exception, form: Mapping[str, object]) -> Exception:
        attributes = cast("Mapping[str, object]", form.get("attributes", {}))
        for name, stored in {**attributes, "args": {"tuple": form.get("args", [])}}.items():
            with suppress(AttributeError, TypeError):  # the attribute may be read-only
                object.__setattr__(error, name, self._value(stored))
        if "cause" in form and isinstance(cause := self._value(form["cause"]), Exception):
            object.__setattr__(error, "__cause__", cause)
        return attach_details(error, form.get("details"))

    def _value(self, stored: object) -> object:
        if is_list(stored):
            return [self._value(item) for item in stored]
        match stored:
            case {"tuple": object() as items}:
                return tuple(cast("list[object]", self._value(items)))
            case {"dict": object() as pairs}:
                return dict(cast("list[tuple[object, object]]", self._value(pairs)))
            case {"bytes": str(digits)}:
                return bytes.fromhex(digits)
            case {"float": str(text)}:
                return float(text)
            case {"exception": object() as form}:
                return rebuild(self.workflow, self.key, form, self.missing)
            case {"class": str(path), "value": object() as value}:
                kind = self.missing.find(path)
                if kind is not None and _has_parser(kind):
                    with suppress(Exception):  # the class may have changed since the write
                        return parsed(self.workflow, self.key, check_parser(kind), value)
                return PartlyRecorded()
            case {"object": object() as scalars}:
                fields = cast("Mapping[str, object]", scalars)
                return PartlyRecorded(**{name: self._value(one) for name, one in fields.items()})
            case _:
                return stored


def _subclass(kind: type[Exception], name: str, text: str) -> type[Exception]:
    """Returns a subclass with another name, whose instances have this message."""

    def message(_: Exception) -> str:
        return text

    return type(name, (kind,), {"__str__": message, "__module__": kind.__module__})


def _allocate(kind: type[Exception]) -> Exception:
    """Returns an empty instance, without running any code of the class."""
    builtin = next(base for base in kind.__mro__ if base.__module__ == "builtins")
    # The cast holds because a built-in exception class comes before `object` in the MRO.
    return cast("type[Exception]", builtin).__new__(kind)


def _find_namesake(base: type[Exception], paths: list[str]) -> type[Exception]:
    """Returns the subclass with the name of `base` and the most recorded bases, or else `base`.

        class _HTTPUnavailable(HTTPError, Unavailable):
            __qualname__ = "Unavailable"

    Pydantic AI names its errors so. The name alone leads to the base, with which a replay would
    miss `except HTTPError`. Test: `test_a_class_with_the_name_of_its_base_keeps_its_other_bases`.
    """
    subclasses: list[type[Exception]] = type.__subclasses__(base)
    namesakes = [kind for kind in subclasses if _path_of(kind) == _path_of(base)]

    def fit(kind: type[Exception]) -> tuple[int, int]:
        """A deploy may have added a base, so those that the record lacks only break a tie."""
        own = set(_paths_of(kind))
        return len(own.intersection(paths)), -len(own.difference(paths))

    return max([*namesakes, base], key=fit)
