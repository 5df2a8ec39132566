"""Evaluates type annotations one at a time, and unwraps what does not change how a value is
stored.
"""

import inspect
import sys
import typing
from annotationlib import Format, call_evaluate_function, get_annotations
from collections.abc import Callable, Mapping
from contextlib import suppress
from types import FunctionType, NoneType, SimpleNamespace, UnionType
from typing import Annotated, LiteralString, NewType, Self, TypeVar, cast, get_args, get_origin

ANY: object = typing.Any  # noqa: TID251 what a user's annotation may say
# Limits searches through a type, because a generic class may contain itself with ever longer
# arguments.
DEEPEST_TYPE = 20
_QUALIFIERS = frozenset({"Required", "NotRequired", "ReadOnly", "Final"})


def evaluate(
    annotation: object, namespace: Mapping[str, object], local: Mapping[str, object] | None = None
) -> object:
    """Returns an annotation with its strings evaluated.

    A name that is imported lazily or under `if TYPE_CHECKING` is imported now.

    Raises: `NameError`, also if that import fails, and whatever else the expression raises.
    """
    holder, names = SimpleNamespace(__annotations__={"it": annotation}), dict(local or {})
    while True:
        try:
            return typing.get_type_hints(
                holder, cast("dict[str, object]", namespace), names, include_extras=True
            )["it"]
        except NameError as unknown:
            name = str(unknown.name)
            imported: Mapping[str, object] = (
                {} if name in names else _import_for_type_checkers(name, namespace)
            )
            if name not in imported:
                raise
            names[name] = imported[name]
        except ImportError as missing:
            raise NameError(f"a lazy import has failed ({missing})") from missing


def _import_for_type_checkers(name: str, namespace: Mapping[str, object]) -> Mapping[str, object]:
    """Runs the statement under a module's `if TYPE_CHECKING` that imports a name, and returns what
    it binds.
    """
    import ast
    import linecache

    # A relative import needs these names of the module.
    scope = {key: namespace.get(key) for key in ("__name__", "__package__", "__spec__")}
    path = str(namespace.get("__file__", ""))
    with suppress(SyntaxError, ImportError):  # the caller reports the name as unknown
        for block in ast.parse("".join(linecache.getlines(path))).body:
            if not (
                isinstance(block, ast.If)
                and ast.unparse(block.test).rpartition(".")[2] == "TYPE_CHECKING"
            ):
                continue
            for statement in block.body:
                imports = (
                    statement.names if isinstance(statement, (ast.Import, ast.ImportFrom)) else []
                )
                if any((one.asname or one.name.partition(".")[0]) == name for one in imports):
                    exec(compile(ast.Module([statement], []), path, "exec"), scope)  # noqa: S102 an import of the user's module
    return scope


def written_annotations(owner: object) -> Mapping[str, object]:
    """Returns the annotations of a function or of one class as they are written, without evaluating
    any.
    """
    return get_annotations(owner, format=Format.FORWARDREF)


def signature_of(
    function: Callable[..., object], *, follow_wrapped: bool = True
) -> inspect.Signature:
    """Returns the result of `inspect.signature`, also if an annotation names something undefined.

    An annotation may name a later class, or one under `if TYPE_CHECKING`, without quotes.
    Such a name is a `ForwardRef` in the signature. `parameter_annotation` evaluates the reference.

    Raises: `TypeError` for an object that is not callable, `ValueError` without a signature.
    """
    read = inspect.signature  # noqa: TID251 this is the helper
    return read(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)


def return_annotation(function: object) -> object:
    """Returns a function's return annotation, and ignores the parameters.

    Raises: `KeyError` without an annotation, `NameError`.
    """
    return parameter_annotation(function, "return")


def parameter_annotation(function: object, parameter: str) -> object:
    """Returns the annotation of one parameter, or of "return", without evaluating the others.

    Raises: `KeyError` if there is none, `NameError`.
    """
    local = _type_parameters(function)
    # an inner function may name a class of the function around it
    if isinstance(function, FunctionType):
        for name, cell in zip(
            function.__code__.co_freevars, function.__closure__ or (), strict=True
        ):
            with suppress(ValueError):  # the closure's variable may have no value yet
                if isinstance(cell.cell_contents, type):
                    local[name] = cell.cell_contents
    return evaluate(
        written_annotations(function)[parameter], getattr(function, "__globals__", {}), local
    )


def field_annotation(kind: type[object], name: str) -> object:
    """Returns the annotation of one field of a class, or `object` if it has none.

    Raises: `NameError`.
    """
    for base in kind.__mro__:
        if name in (written := written_annotations(base)):
            namespace = _namespace_of_field(base, name)
            nested = {
                key: value
                for key, value in vars(base).items()
                if key not in namespace and key not in written
            }
            try:
                annotation = evaluate(
                    written[name],
                    namespace,
                    {base.__name__: base, **nested, **_type_parameters(base)},
                )
            except TypeError:
                # A quoted `Final[...]` can only be evaluated with the annotations of the whole
                # class.
                annotation = typing.get_type_hints(base, include_extras=True)[name]
            return substitute(annotation, _arguments_of_base(kind, base))
    return object


def _namespace_of(owner: object) -> Mapping[str, object]:
    return getattr(sys.modules.get(owner.__module__), "__dict__", {})


def _namespace_of_field(kind: type[object], name: str) -> Mapping[str, object]:
    """Returns the globals of the module in which a field was declared.

    A `TypedDict` copies the annotations of its bases, which may be in other modules.
    """
    written = written_annotations(kind)[name]
    if hasattr(kind, "__required_keys__"):
        for base in map(class_of, vars(kind).get("__orig_bases__", ())):
            if written_annotations(base).get(name) == written:
                return _namespace_of_field(base, name)
    return _namespace_of(kind)


def _value_of_alias(alias: object) -> object:
    """Returns the value of a `type` alias. A name that is undefined stays a `ForwardRef`."""
    if evaluate_value := getattr(alias, "evaluate_value", None):
        return call_evaluate_function(evaluate_value, Format.FORWARDREF, owner=alias)
    return getattr(alias, "__value__", None)


def _type_parameters(owner: object) -> dict[str, object]:
    return {parameter.__name__: parameter for parameter in getattr(owner, "__type_params__", ())}


def _arguments_of_base(kind: type[object], base: type[object]) -> Mapping[object, object]:
    """Returns what the type variables of a generic base stand for in a class, as in
    `class Prices(Box[Decimal])`.
    """
    for parent in () if kind is base else vars(kind).get("__orig_bases__", kind.__bases__):
        origin = get_origin(parent) or parent
        if isinstance(origin, type) and base in origin.__mro__:
            given = type_arguments(parent)
            return (
                given
                if origin is base
                else {v: substitute(a, given) for v, a in _arguments_of_base(origin, base).items()}
            )
    return {}


def type_arguments(annotation: object) -> Mapping[object, object]:
    """Returns what each type variable stands for in an annotation such as `Box[int]`."""
    origin = get_origin(annotation)
    variables = getattr(origin, "__type_params__", ()) or getattr(origin, "__parameters__", ())
    return dict(zip(variables, get_args(annotation), strict=False))


def substitute(annotation: object, arguments: Mapping[object, object]) -> object:
    """Returns an annotation with type variables replaced, and `Self` if that is among them."""
    if isinstance(annotation, TypeVar) or annotation is Self:
        return arguments.get(annotation, annotation)
    if Self in arguments and mentions(annotation, Self):
        parts = tuple(substitute(part, arguments) for part in get_args(annotation))
        origin = typing.Union if is_union(annotation) else get_origin(annotation)
        return cast("Mapping[object, object]", origin)[
            next(iter(parts)) if len(parts) == 1 else parts
        ]
    variables = (
        getattr(annotation, "__parameters__", ())
        if arguments and get_origin(annotation) is not None
        else ()
    )
    if not variables:
        return annotation
    # The annotation is a generic alias, such as `list[T]`, so it can be subscripted.
    return cast("Mapping[object, object]", annotation)[
        tuple(arguments.get(one, one) for one in variables)
    ]


def mentions(annotation: object, kind: object) -> bool:
    """Returns whether an annotation is a class or `Self`, or has it among its arguments."""
    parts = get_args(annotation)
    return origin_of(annotation) is kind or any(mentions(part, kind) for part in parts)


def is_alias(annotation: object) -> bool:
    """Returns whether an annotation is a `type` alias, with or without type arguments."""
    return type(get_origin(annotation) or annotation).__name__ == "TypeAliasType"


def unwrap(annotation: object, metadata: list[object] | None = None) -> object:
    """Returns the type inside aliases, `NewType`, `Annotated` and qualifiers.

    The extras of `Annotated` are added to `metadata`.
    """
    while True:
        origin = get_origin(annotation)
        if isinstance(annotation, NewType):
            annotation = annotation.__supertype__
        elif origin is Annotated or getattr(origin, "_name", None) in _QUALIFIERS:
            annotation, *extras = get_args(annotation)
            if metadata is not None:
                metadata += extras
        elif is_alias(annotation):
            alias = origin or annotation
            local = {getattr(alias, "__name__", ""): alias, **_type_parameters(alias)}
            value = evaluate(_value_of_alias(alias), _namespace_of(alias), local)
            annotation = substitute(value, type_arguments(annotation))
        elif annotation is LiteralString:
            return str
        else:
            return NoneType if annotation is None else annotation


def is_union(annotation: object) -> bool:
    """Returns whether an unwrapped annotation is a union."""
    return get_origin(annotation) in (typing.Union, UnionType)


def members_of(annotation: object) -> list[object]:
    """Returns the unwrapped members of a union, or the unwrapped annotation alone."""
    annotation = unwrap(annotation)
    return (
        [one for member in get_args(annotation) for one in members_of(member)]
        if is_union(annotation)
        else [annotation]
    )


def origin_of(annotation: object) -> object:
    """Returns an annotation without its arguments."""
    return get_origin(annotation) or annotation


def class_of(annotation: object) -> type[object]:
    """Returns the class of an unwrapped annotation, `list` for `list[int]`, or else `object`."""
    kind = origin_of(annotation)
    return kind if kind is not ANY and isinstance(kind, type) else object


def name_of(annotation: object) -> str:
    """Returns an annotation as shown in an error message."""
    return annotation.__name__ if isinstance(annotation, type) else repr(annotation)
