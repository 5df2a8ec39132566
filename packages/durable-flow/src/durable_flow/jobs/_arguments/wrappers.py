"""Finds the arguments that the decorators below `@job` supply, or take for themselves.

    def wrapper(*args, **kwargs):
        tenant = kwargs.pop("tenant", None)          # takes a keyword that the function lacks
        kwargs.setdefault("mailer", smtp)            # supplies one
        return function(connect(tenant), *args, **kwargs)  # supplies the first argument

`functools.wraps` gives such a wrapper the signature of the function, which refuses calls that work.
To accept every call would move the error of a wrong call from `delay` to the worker. So this module
reads the wrapper's source, and counts only arguments written out there.
"""

import ast
import inspect
import linecache
import tokenize
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from inspect import Parameter
from types import CodeType, FunctionType, MethodType
from typing import cast

_Definition = ast.FunctionDef | ast.AsyncFunctionDef

_BY_POSITION = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)


@dataclass(slots=True)
class Outside:
    """The parameters of a decorated function, as seen by callers.

    Attributes:
        optional: The names of the parameters that a decorator supplies or takes, which a call may
            omit.
        passes_positional: Whether no decorator may keep a positional argument for itself.
    """

    parameters: list[Parameter]
    optional: set[str] = field(default_factory=set[str])
    passes_positional: bool = True

    def add(self, wrapper: _Wrapper) -> None:
        """Applies the next decorator, from the inside out."""
        kinds = [one.kind for one in self.parameters]
        leading = wrapper.count_leading() if self.passes_positional else 0
        if wrapper.may_take_positional():
            self.passes_positional = False
        # Drop the parameters that the wrapper fills by position. With `*args` none is dropped: the
        # caller's arguments only shift, and are stored as the caller has passed them.
        positional = sum(kind in _BY_POSITION for kind in kinds)
        if Parameter.VAR_POSITIONAL not in kinds and leading <= positional:
            del self.parameters[:leading]
        self.optional.update(wrapper.supplied())
        if Parameter.VAR_KEYWORD not in kinds:
            for name in sorted(set(wrapper.taken()) - {one.name for one in self.parameters}):
                with suppress(ValueError):  # the keyword is not a valid parameter name
                    self.parameters.append(Parameter(name, Parameter.KEYWORD_ONLY))
                    self.optional.add(name)


def seen_from_outside(function: Callable[..., object], parameters: list[Parameter]) -> Outside:
    """Returns the `parameters` of a function's signature, changed by the decorators."""
    outside = Outside(list(parameters))
    for wrapper in reversed(list(_wrappers_of(function))):
        outside.add(wrapper)
    return outside


def _wrappers_of(layer: object) -> Iterator[_Wrapper]:
    """Yields the wrappers from the outside in, down to the first that declares a signature."""
    while hasattr(layer, "__wrapped__") and not isinstance(layer, MethodType):
        if hasattr(layer, "__signature__"):
            return
        # Not `isinstance`: a proxy, such as `wrapt` makes, claims to be a function, and shows the
        # code of the function that it wraps.
        if type(layer) is FunctionType and (definition := _definition_of(layer.__code__)):
            yield _Wrapper(layer, definition)
        layer = getattr(layer, "__wrapped__", None)


@lru_cache(maxsize=256)
def _definition_of(code: CodeType) -> _Definition | None:
    """Parses the `def` of a function. Returns `None` for a lambda, or if it has no source."""
    lines = linecache.getlines(code.co_filename)[code.co_firstlineno - 1 :]
    with suppress(SyntaxError, tokenize.TokenError):
        source = "".join(inspect.getblock(lines))
        is_indented = source[:1].isspace()
        for node in ast.walk(ast.parse(f"if True:\n{source}" if is_indented else source)):
            if isinstance(node, _Definition):
                return node if node.name == code.co_name else None
    return None


class _Wrapper:
    """The function that a decorator returns."""

    def __init__(self, function: FunctionType, definition: _Definition) -> None:
        self._own = definition.args
        self._nodes = [node for statement in definition.body for node in ast.walk(statement)]
        self._closure: dict[str, object] = {}
        for name, cell in zip(
            function.__code__.co_freevars, function.__closure__ or (), strict=True
        ):
            with suppress(ValueError):  # a variable of the closure has no value yet
                self._closure[name] = cell.cell_contents
        wrapped = vars(function)["__wrapped__"]
        self._calls = [
            node
            for node in self._nodes
            if isinstance(node, ast.Call) and self._value_of(node.func) is wrapped
        ]
        self._is_handed_on = any(
            self._value_of(argument) is wrapped
            for node in self._nodes
            if isinstance(node, ast.Call)
            for argument in node.args
        )

    def count_leading(self) -> int:
        """Returns how many positional arguments the wrapper always puts before the caller's."""
        if self._is_handed_on:  # other code gets the function, and may call it differently
            return 0
        return min((self._count_before_own(call) or 0 for call in self._calls), default=0)

    def may_take_positional(self) -> bool:
        """Returns whether the wrapper may keep a positional argument, and not pass it on."""
        if not self._calls:
            return bool(self._own.posonlyargs or self._own.args)
        return any(self._count_before_own(call) is None for call in self._calls)

    def _count_before_own(self, call: ast.Call) -> int | None:
        """Counts the arguments of a call that precede the wrapper's own positional ones.

        Returns `None` unless the call ends with those.
        """
        own = [one.arg for one in (*self._own.posonlyargs, *self._own.args)]
        if (rest := self._own.vararg) is not None:
            if self._assigns(rest.arg):
                return None
            own.append(f"*{rest.arg}")
        count = max(len(call.args) - len(own), 0)
        passes_own = [ast.unparse(one) for one in call.args[count:]] == own
        is_countable = not any(isinstance(one, ast.Starred) for one in call.args[:count])
        return count if passes_own and is_countable else None

    def supplied(self) -> Iterator[str]:
        """Yields the keywords that the wrapper adds to a call."""
        for call in [*self._calls, *self._calls_on_kwargs("update")]:
            for keyword in call.keywords:
                if keyword.arg is None:
                    yield from self._names_in(keyword.value)
                elif not self._is_required(keyword.arg):
                    yield keyword.arg
        for call in self._calls_on_kwargs("setdefault", "update"):
            for first in call.args[:1]:
                yield from self._names_in(first)
        for node in self._nodes:
            if not isinstance(node, ast.Subscript) or not isinstance(node.ctx, ast.Store):
                continue
            if self._is_kwargs(node.value):
                yield from self._names_in(node.slice)

    def taken(self) -> Iterator[str]:
        """Yields the keywords that the wrapper accepts for itself."""
        own = self._own
        with_default = own.args[max(len(own.args) - len(own.defaults), 0) :]
        yield from (one.arg for one in (*with_default, *own.kwonlyargs))
        for call in self._calls_on_kwargs("pop"):
            for first in call.args[:1]:
                yield from self._names_in(first)

    def _is_required(self, name: str) -> bool:
        """Returns whether the wrapper itself has such a parameter without a default."""
        own = self._own
        positional = own.args[: max(len(own.args) - len(own.defaults), 0)]
        keywords = zip(own.kwonlyargs, own.kw_defaults, strict=True)
        required = [*positional, *(one for one, default in keywords if default is None)]
        return any(one.arg == name for one in required)

    def _assigns(self, name: str) -> bool:
        variables = (node for node in self._nodes if isinstance(node, ast.Name))
        return any(one.id == name and isinstance(one.ctx, ast.Store) for one in variables)

    def _is_kwargs(self, node: ast.expr) -> bool:
        kwargs = self._own.kwarg
        return kwargs is not None and isinstance(node, ast.Name) and node.id == kwargs.arg

    def _calls_on_kwargs(self, *methods: str) -> Iterator[ast.Call]:
        for node in self._nodes:
            if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
                continue
            if node.func.attr in methods and self._is_kwargs(node.func.value):
                yield node

    def _value_of(self, node: ast.expr) -> object:
        """Returns a constant, or a variable of the decorator, such as its argument."""
        if isinstance(node, ast.Constant):
            return node.value
        return self._closure.get(node.id) if isinstance(node, ast.Name) else None

    def _names_in(self, node: ast.expr) -> Iterator[str]:
        """Yields the keywords in an expression: a string, a dict's keys, or a loop's values."""
        value = self._value_of(node)
        if type(value) is str:
            yield value
        elif type(value) in (dict, list, tuple):
            names = cast("Mapping[object, object]", value)  # only iterated, so a list will do
            yield from (name for name in names if type(name) is str)
        elif isinstance(node, ast.Dict):
            for key, part in zip(node.keys, node.values, strict=True):
                yield from self._names_in(part if key is None else key)
        elif isinstance(node, ast.BinOp):  # as in `defaults | kwargs`
            yield from self._names_in(node.left)
            yield from self._names_in(node.right)
        elif isinstance(node, ast.Name):
            for collection in self._collections_of(node.id):
                yield from self._names_in(collection)

    def _collections_of(self, variable: str) -> Iterator[ast.Name]:
        """Yields `x` of each `for variable in x` and `for variable, value in x.items()`."""
        for node in self._nodes:
            match node:
                case (
                    ast.For(target=ast.Name(id=name), iter=ast.Name() as collection)
                    | ast.For(
                        target=ast.Tuple(elts=[ast.Name(id=name), _]),
                        iter=ast.Call(
                            func=ast.Attribute(value=ast.Name() as collection, attr="items")
                        ),
                    )
                ) if name == variable and collection.id in self._closure:
                    yield collection
                case _:
                    pass
