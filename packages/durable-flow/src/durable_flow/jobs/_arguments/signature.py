"""Turns a call of a job into the input of the job's workflow, and back.

The input has each argument under the parameter's name, however the caller has passed the argument.
Defaults are not stored. `*args` is a list under "*", and `**kwargs` a dict under "**".
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from inspect import BoundArguments, Parameter
from types import GenericAlias
from typing import NamedTuple, TypedDict, Union, Unpack, cast, get_args, get_origin

from durable_core import keys
from durable_core.engines.values import comparing_with, parameter_annotation, runs_own_code
from durable_core.errors import Misconfigured, NotEncodable, NotParsed
from durable_core.parsing import as_declared, check_parser, parsed, signature_of
from durable_flow._values.narrowing import check_whole
from durable_flow._values.sure_input import is_sure_input
from durable_flow.jobs._arguments.call import JobCall
from durable_flow.jobs._arguments.free_form import (
    FreeArguments,
    from_free_form,
    is_free_form,
    to_free_form,
)
from durable_flow.jobs._arguments.suggestions import advice_for, is_accepted
from durable_flow.jobs._arguments.undeclared import describe_undeclared, is_open
from durable_flow.jobs._arguments.values import as_stored, lost_keys, lost_types, prepared
from durable_flow.jobs._arguments.wrappers import seen_from_outside
from durable_flow.runtime._interface.values import refuse_or_defer
from durable_flow.runtime.history import History
from durable_flow.workflows._inspection import layers_of

type Arguments = dict[str, object]
type FieldsParser = Callable[[object], dict[str, object]]

_SCALAR_TYPES: Sequence[object] = (int, str, bool, float)
_REST = "*"
_KEYWORDS = "**"
_VARIADIC: Mapping[object, str] = {
    Parameter.VAR_POSITIONAL: _REST,
    Parameter.VAR_KEYWORD: _KEYWORDS,
}
_BY_KEYWORD = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
_BY_POSITION = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_FOR_DECORATORS = (
    ". If a decorator supplies or takes that argument, give the function a keyword parameter with "
    "a default for it, or set the wrapper's __signature__ to what callers pass"
)
_FREE_FORM = "write @job(free_form=True), which ignores the annotations and takes no dataclass"
_OR_FREE_FORM = f". Or, if no type describes what all callers pass, {_FREE_FORM}"
_ONLY_FREE_FORM = f". To pass the arguments as they are, {_FREE_FORM}"


class _Refused(NamedTuple):
    """A parameter whose annotation refuses some values. `declared` is `written`, evaluated."""

    name: str
    values: Sequence[object]
    declared: object
    written: object


def or_none(*types: object) -> object:
    """Returns the union of some types and `None`."""
    return cast("Mapping[object, object]", Union)[*types, None]  # subscripted at run time


def parser_of_fields(fields: Mapping[str, object]) -> FieldsParser:
    """Returns a `TypedDict` that parses these fields. A plain function would lose time zones."""
    # Type checkers do not allow `TypedDict` with fields that are known only at run time.
    make = cast("Callable[..., FieldsParser]", TypedDict)
    return make("Arguments", dict(fields), total=False)


class Signature:
    """The parameters and the return type of a job.

    Annotations are read at first use: an annotation may name a class that is defined further down.
    """

    def __init__(
        self, name: str, function: Callable[..., object], *, free_form: bool = False
    ) -> None:
        self._name = name
        self.free_form: bool = free_form
        self._annotated = layers_of(function)[-1]
        signature = signature_of(function)
        outside = seen_from_outside(function, list(signature.parameters.values()))
        parameters = outside.parameters
        self.optional: set[str] = outside.optional
        self._is_wrapped = hasattr(function, "__wrapped__")
        if _gets_session(function) and parameters and parameters[0].kind not in _VARIADIC:
            del parameters[0]
        self._signature = signature.replace(parameters=parameters)
        self._parameters = {_VARIADIC.get(one.kind, one.name): one for one in parameters}
        self._by_keyword = {one.name for one in parameters if one.kind in _BY_KEYWORD}
        self._by_position = [one for one in parameters if one.kind in _BY_POSITION]
        self._positional_names = [one.name for one in self._by_position]
        self._keyword_only = self._by_keyword.difference(self._positional_names)

    @property
    def parameters(self) -> Mapping[str, Parameter]:
        """All parameters by name."""
        return self._signature.parameters

    @property
    def stored_names(self) -> list[str]:
        """The keys that the input may have."""
        return list(self._parameters)

    @property
    def has_optional(self) -> bool:
        """Whether a parameter has a default, or a decorator supplies or takes an argument."""
        has_default = any(one.default is not one.empty for one in self._parameters.values())
        return has_default or bool(self.optional)

    def names_taken_by(self, parameters: Iterable[Parameter], owner: str) -> list[str]:
        """Returns which arguments of the job a `limit` or `on_failure` function takes.

        Raises: `Misconfigured`.
        """
        names = list(self.parameters)
        taken: list[str] = []
        for one in parameters:
            if one.kind is one.VAR_KEYWORD:
                return names
            if one.name in names and one.kind in _BY_KEYWORD:
                taken.append(one.name)
            elif one.default is one.empty and one.kind is not one.VAR_POSITIONAL:
                raise Misconfigured(
                    f"{owner} takes {one.name!r}, and gets the job's arguments by name: "
                    f"{', '.join(names) or 'there are none'}"
                )
        return taken

    @cached_property
    def required(self) -> list[str]:
        """The names of the parameters that have no default, and that no decorator supplies."""
        named = [one for one in self._parameters.values() if one.kind not in _VARIADIC]
        without_default = [one.name for one in named if one.default is one.empty]
        return [name for name in without_default if name not in self.optional]

    @cached_property
    def result_type(self) -> object:
        """The return annotation, or `object` if that is no type of a stored value."""
        try:
            return check_parser(parameter_annotation(self._annotated, "return"))
        except KeyError, NameError, AttributeError, TypeError, Misconfigured:
            return object

    def input_of(
        self, workflow: str, args: Sequence[object], kwargs: Mapping[str, object]
    ) -> Arguments:
        """Returns the input for a call.

        Raises:
            TypeError: The call does not fit the signature.
            NotEncodable: An argument cannot be stored.
            Misconfigured: An argument does not fit its annotation, or needs an annotation.
        """
        try:
            arguments = self._by_name(args, kwargs)
        except TypeError as refused:
            remedy = _FOR_DECORATORS if self._is_wrapped else ""
            raise TypeError(
                f"job {self._name} cannot be called like this: {refused}{remedy}"
            ) from None
        if self.free_form:
            return self.free_input_of(workflow, arguments)
        try:
            arguments = {
                name: prepared(value, f"the argument {name!r}") for name, value in arguments.items()
            }
            # a dict remains a dict
            to_store = cast("Arguments", as_declared(self.parser, arguments))
            if arguments and all(
                is_sure_input(workflow, self._types[name], arguments[name]) for name in arguments
            ):
                return to_store
            stored = as_stored(to_store)
        except NotEncodable as refused:
            reason = refused.reason + self._suggest(arguments)
            raise NotEncodable(reason, workflow, keys.INPUT) from None
        try:
            with comparing_with(arguments):
                read = self.check(workflow, stored)
        # That error describes the JSON, where a `Decimal` is a string, so add the types of the
        # call.
        except Misconfigured as refused:
            given = ", ".join(f"{name}: {type(one).__name__}" for name, one in arguments.items())
            raise Misconfigured(
                f"{refused}. The call was {self._name}({given}): change it or the annotation"
                f"{self._suggest(arguments)}"
            ) from None
        for name, value in arguments.items():
            for place, kind in lost_types(value, read[name], f"the argument {name!r}"):
                raise Misconfigured(
                    f"job {self._name} would get {place} as another type than {kind.__name__}: "
                    "declare that type in the annotation of the parameter or field"
                    f"{self._suggest(arguments)}"
                )
            for place in lost_keys(value, read[name], f"the argument {name!r}"):
                raise Misconfigured(
                    f"job {self._name} would not get {place}, because the declared type has no "
                    "such field: remove the key, or add the field"
                )
        self.check_losses(workflow, arguments, read)
        return to_store

    def free_input_of(self, workflow: str, arguments: Mapping[str, object]) -> Arguments:
        """Returns the checked input of a job with `free_form=True`. It may have that form already.

        Raises: `NotEncodable`, `Misconfigured`.
        """
        stored = arguments if is_free_form(arguments) else to_free_form(workflow, arguments)
        self.check(workflow, stored)
        return dict(stored)

    def _suggest(self, arguments: Arguments) -> str:
        """Returns sentences on how the job could take the refused arguments, or ""."""
        sentences = [
            f". To accept the argument {name!r}, write {advice}"
            for name, values, declared, written in self._refused(arguments)
            if (advice := advice_for(name, values, declared, written))
        ]
        with suppress(Exception):  # `NotEncodable`, or an error of a value's own code
            to_free_form("", arguments)
            sentences.append(_OR_FREE_FORM if sentences else _ONLY_FREE_FORM)
        return "".join(sentences)

    def _refused(self, arguments: Arguments) -> Iterator[_Refused]:
        """Yields each parameter that needs another annotation."""
        for name, value in arguments.items():
            declared = self._types[name]
            if isinstance(declared, Exception) or is_accepted(declared, value):
                continue
            parameter = self._parameters[name]
            written = parameter.annotation
            if name == _KEYWORDS:  # suggest a separate parameter for each refused keyword
                each = get_args(declared)[1] if get_origin(declared) is dict else object
                for keyword, part in cast("Arguments", value).items():
                    if not is_accepted(declared, {keyword: part}):
                        yield _Refused(keyword, [part], each, written)
            elif name == _REST:
                each = get_args(declared)[0] if ... in get_args(declared) else object
                yield _Refused(f"*{parameter.name}", cast("Sequence[object]", value), each, written)
            else:
                yield _Refused(name, [value], declared, written)

    def check_losses(self, workflow: str, given: Arguments, read: Arguments) -> None:
        """Refuses arguments that would lose a field, or a type that is not declared.

        Raises: `NotEncodable`.
        """
        moved = self._moved(workflow, given) if self._plain_names is None else given
        if moved.keys() != given.keys():
            given, read = moved, self.read(workflow, as_stored(as_declared(self.parser, moved)))
        check_whole(workflow, keys.INPUT, self.parser, given, read)
        if self.has_open_type and (loss := describe_undeclared(self.parser, given, read)):
            refuse_or_defer(NotEncodable(loss + self._suggest(given), workflow, keys.INPUT))

    def check(self, workflow: str, stored: object) -> Arguments:
        """Returns the arguments in an input that is yet to be written. Raises: `Misconfigured`."""
        try:
            arguments = self.read(workflow, stored)
            if not self.is_complete(arguments):
                self._bind_given(workflow, arguments)
        except NotParsed as refused:
            raise Misconfigured(
                f"job {self._name} cannot be enqueued with these arguments: {refused.reason}"
            ) from None
        return arguments

    def read(self, workflow: str, stored: object) -> Arguments:
        """Parses an input that is yet to be written. Raises: `NotParsed`."""
        if self.free_form and is_free_form(stored):
            return self._read_free(workflow, stored)
        return parsed(workflow, keys.INPUT, self.parser, stored)

    def _read_free(self, workflow: str, stored: Mapping[str, Sequence[object]]) -> Arguments:
        arguments = from_free_form(workflow, stored)
        if _REST in arguments:
            if not isinstance(rest := arguments[_REST], list):
                raise self._mismatch(workflow, f"needs a list under {_REST!r}")
            arguments[_REST] = tuple(cast("list[object]", rest))
        return arguments

    def bind(self, workflow: str, arguments: Arguments) -> BoundArguments:
        """Returns the call that parsed arguments stand for, with today's defaults.

        Raises: `NotParsed` if the arguments do not fit, as after a change of the signature.
        """
        bound = self._bind_given(workflow, arguments)
        bound.apply_defaults()
        return bound

    def is_complete(self, arguments: Arguments) -> bool:
        """Returns whether each parameter has its argument, so that `bind` would change nothing."""
        return arguments.keys() == self._plain_names

    def scalars_in(self, records: History) -> Arguments | None:
        """Returns the input if each argument is a scalar of its type, and needs no parser."""
        declared = self._scalar_types
        if declared is None or keys.INPUT not in records:
            return None
        stored = records[keys.INPUT]
        # A dict subclass carries metadata, which only the parser applies.
        if type(stored) is not dict:
            return None
        arguments = cast("Arguments", stored)  # JSON keys are strings
        found = {name: type(value) for name, value in arguments.items()}
        return arguments if found == declared else None

    def positional_names(self, args: Sequence[object]) -> list[str]:
        """Returns the names of the parameters that get these positional arguments."""
        return self._positional_names[: len(args)]

    def is_spelled_out(self, args: Sequence[object], kwargs: Mapping[str, object]) -> bool:
        """Returns whether a call omits no argument, and passes by position wherever possible."""
        return len(args) >= len(self._by_position) and self._keyword_only <= kwargs.keys()

    def call_for(
        self, workflow: str, arguments: Arguments, positional: list[str] | None
    ) -> JobCall:
        """Returns the call as made by the caller, as far as today's signature allows.

        Without `positional`, defaults are filled in, and arguments go by position where possible.
        Raises: `NotParsed`, as `bind` does.
        """
        if positional is None and self.is_complete(arguments):
            by_name = {name: arguments[name] for name in self._parameters}
            by_position = [by_name.pop(one.name) for one in self._by_position]
            return JobCall(by_position, by_name)
        if positional is None:
            bound = self.bind(workflow, arguments)
            return JobCall(bound.args, bound.kwargs)
        bound = self._bind_given(workflow, arguments)
        given: Arguments = {
            name: bound.arguments[one.name]
            for name, one in self._parameters.items()
            if one.name in bound.arguments
        }
        rest = cast("Sequence[object]", given.pop(_REST, ()))  # `parser` has checked these types
        keywords = cast("Arguments", given.pop(_KEYWORDS, {}))
        leading = self._by_position if rest else self._leading(given, positional)
        args = [given.pop(one.name, one.default) for one in leading]
        return JobCall([*args, *rest], given | keywords)

    def _leading(self, given: Arguments, positional: list[str]) -> list[Parameter]:
        """Returns the leading parameters to pass by position. The others are passed by keyword."""
        count = 0
        for number, one in enumerate(self._by_position, 1):
            must_be = one.kind is one.POSITIONAL_ONLY
            continues = one.name in positional and count == number - 1
            if one.name in given and (must_be or continues):
                count = number
        return self._by_position[:count]

    def read_some(self, workflow: str, stored: object, names: list[str]) -> Arguments:
        """Returns some arguments of a stored input, whether or not the others fit.

        Raises: `NotParsed`.
        """
        # The input of a scheduled job may be its due time instead of a dict.
        fields = cast("Arguments", stored) if isinstance(stored, dict) else {}
        wanted = {name: one for name, one in self._parameters.items() if one.name in names}
        if is_free := self.free_form and is_free_form(fields):
            fields = self.read(workflow, fields)
        moved = self._moved(workflow, fields)
        fields = {name: value for name, value in moved.items() if name in wanted}
        if not is_free:
            # Encode and decode the new dict, so that the parser gets the time zones of its values.
            fields = self.read(workflow, as_stored(fields))
        bound = self._signature.bind_partial()
        for name, value in fields.items():
            bound.arguments[wanted[name].name] = value
        bound.apply_defaults()
        return {name: value for name, value in bound.arguments.items() if name in names}

    def _bind_given(self, workflow: str, arguments: Arguments) -> BoundArguments:
        is_free = self.free_form and isinstance(arguments, FreeArguments)
        moved = self._moved(workflow, arguments)
        if is_free:
            arguments = moved
        elif moved.keys() != arguments.keys():
            arguments = self.read(workflow, as_stored(as_declared(self.parser, moved)))
        bound = BoundArguments(self._signature, {})
        for name, value in arguments.items():
            if name not in self._parameters:
                unknown = next(iter(cast("Arguments", value))) if name == _KEYWORDS else name
                raise self._mismatch(workflow, f"has no parameter for {unknown!r}")
            if not is_free and isinstance(problem := self._types[name], Exception):
                raise Misconfigured(self._describe_unusable(name, problem))
            bound.arguments[self._parameters[name].name] = value
        if missing := [name for name in self.required if name not in arguments]:
            raise self._mismatch(workflow, f"needs the argument {missing[0]!r}")
        return bound

    def unusable_annotations(self) -> list[str]:
        """Describes each unusable annotation, except for arguments that a decorator may supply.

        This caches nothing: a worker may start before a module has defined all its classes.
        """
        if self.free_form:
            return []
        return [
            self._describe_unusable(name, problem)
            for name, problem in self._read_types().items()
            if isinstance(problem, Exception) and (name in self.required or not self._is_wrapped)
        ]

    def _describe_unusable(self, name: str, problem: Exception) -> str:
        return (
            f"the annotation of the parameter {self._parameters[name].name!r} of job "
            f"{self._name} cannot be used: {problem}"
        )

    def _mismatch(self, workflow: str, problem: str) -> NotParsed:
        return NotParsed(workflow, keys.INPUT, "its arguments", f"the function {problem}")

    def _moved(self, workflow: str, arguments: Mapping[str, object]) -> Arguments:
        """Moves arguments into or out of `**kwargs`, after a parameter was removed or added."""
        moved = dict(arguments)
        try:
            keywords = {**cast("Arguments", moved.pop(_KEYWORDS, {}))}
        except TypeError:
            raise self._mismatch(workflow, f"needs a dict under {_KEYWORDS!r}") from None
        for name in self._by_keyword & keywords.keys():
            moved[name] = keywords.pop(name)
        if _KEYWORDS in self._parameters:
            for name in [name for name in moved if name not in (*self._parameters, _REST)]:
                keywords[name] = moved.pop(name)
        return moved | {_KEYWORDS: keywords} if keywords else moved

    def _by_name(self, args: Sequence[object], kwargs: Mapping[str, object]) -> Arguments:
        if not kwargs and not self._keyword_only and len(args) == len(self._positional_names):
            return dict(zip(self._positional_names, args, strict=True))
        # Take out the keywords for `**kwargs` first: some versions of `Signature.bind` refuse one
        # that has the name of a positional-only parameter.
        keywords: Arguments = {}
        if _KEYWORDS in self._parameters:
            keywords = {name: kwargs[name] for name in kwargs if name not in self._by_keyword}
        named = {name: value for name, value in kwargs.items() if name not in keywords}
        given = self._signature.bind_partial(*args, **named).arguments
        if missing := [name for name in self.required if name not in given]:
            raise TypeError(f"missing a required argument: {missing[0]!r}")
        arguments: Arguments = {
            name: given[one.name] for name, one in self._parameters.items() if one.name in given
        }
        if keywords:
            arguments[_KEYWORDS] = keywords
        return arguments

    @cached_property
    def parser(self) -> FieldsParser:
        """The parser of the input."""
        usable = {name: one for name, one in self._types.items() if not isinstance(one, Exception)}
        return parser_of_fields({_KEYWORDS: dict, **usable})

    @cached_property
    def has_open_type(self) -> bool:
        """Whether an argument can have a part whose type is not declared."""
        return any(
            is_open(one, []) for one in self._types.values() if not isinstance(one, Exception)
        )

    @cached_property
    def runs_own_code(self) -> bool:
        """Whether reading the arguments may call a constructor or validator of the application."""
        return runs_own_code(self.parser)

    @cached_property
    def _types(self) -> dict[str, object]:
        """Each parameter's type or error. An error matters only if an argument is given."""
        return self._read_types()

    def _read_types(self) -> dict[str, object]:
        types: dict[str, object] = {}
        for name, parameter in self._parameters.items():
            try:
                types[name] = check_parser(self._type_of(parameter))
            except (NameError, AttributeError, TypeError, Misconfigured) as refused:
                types[name] = refused
        return types

    @cached_property
    def _plain_names(self) -> set[str] | None:
        """The names of the parameters, unless one is variadic or has an unusable annotation."""
        has_variadic = _REST in self._parameters or _KEYWORDS in self._parameters
        has_problem = any(isinstance(one, Exception) for one in self._types.values())
        return None if has_variadic or has_problem else set(self._parameters)

    @cached_property
    def _scalar_types(self) -> Mapping[str, object] | None:
        """The types of the parameters, if each is that of a scalar."""
        are_scalars = all(one in _SCALAR_TYPES for one in self._types.values())
        return self._types if are_scalars else None

    def _type_of(self, parameter: Parameter) -> object:
        try:
            declared = parameter_annotation(self._annotated, parameter.name)
        except KeyError:
            declared = object
        if get_origin(declared) is Unpack:
            return get_args(declared)[0]
        if parameter.kind is Parameter.VAR_POSITIONAL:
            return GenericAlias(tuple, (declared, ...))
        if parameter.kind is Parameter.VAR_KEYWORD:
            return GenericAlias(dict, (str, declared))
        # `user: int = None` counts as `int | None`.
        if parameter.default is None and declared is not object:
            return or_none(declared)
        return declared


def _gets_session(function: object) -> bool:
    """Returns whether `@transactional` supplies the first argument."""
    # Do not import the module: the application may not have SQLAlchemy.
    module = sys.modules.get("durable_flow.sqlalchemy._transactional")
    return module is not None and isinstance(function, module.Transactional)
