"""Inspects a workflow function: looks through the decorators, and checks the first parameter."""

import inspect
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache, partial
from types import NoneType, SimpleNamespace, UnionType
from typing import (
    Annotated,
    Any,  # noqa: TID251 - what a user's annotation may say
    Literal,
    NewType,
    Union,
    cast,
    get_args,
    get_origin,
    get_type_hints,
)

from durable_core.engines.values import parameter_annotation
from durable_core.errors import Misconfigured
from durable_core.parsing import signature_of
from durable_flow.runtime.events import log
from durable_flow.runtime.run import Run
from durable_flow.workflows._blocking_run import BlockingRun

_RUNS: tuple[type[object], ...] = (Run, BlockingRun)
_OF_PLAIN_VALUES = ("builtins", "datetime", "decimal", "uuid")  # the modules of simple types


class RunParameter:
    """Refuses a function that has the input where the run belongs, as a Celery task has.

    `layers` are the callable and the callables that it wraps, down to the function with the
    annotations. [RUN-TYPED]
    """

    _accepted: tuple[type[object], ...] = _RUNS

    def __init__(self, layers: Sequence[object], *, is_async: bool) -> None:
        self._function = layers[-1]
        self._is_async = is_async
        signature = signature_of(cast("Callable[..., object]", layers[0]))
        self._parameter, *self._others = signature.parameters.values()
        # A decorator may give the function something else than the run, such as a context.
        wrappers = [layer for layer in layers if hasattr(layer, "__wrapped__")]
        self._is_wrapped = bool(wrappers)
        is_replaced = not all(map(_passes_on, wrappers))
        self._is_checked = is_replaced or self._parameter.annotation is self._parameter.empty

    def check_at_definition(self) -> None:
        """Checks an annotation that can be read now, without importing anything."""
        if self._is_checked:
            return
        try:
            annotation = _evaluate(self._function, self._parameter)
        except Exception:  # the annotation may name a class that is defined further down
            return
        self._check(annotation)

    def check(self) -> None:
        """Checks an annotation that could not be read at the definition."""
        if self._is_checked:
            return
        annotation: object = object
        # Only this check reads the annotation, so one that cannot be evaluated is no error.
        with suppress(Exception):
            annotation = parameter_annotation(self._function, self._parameter.name)
        self._check(annotation)

    def _check(self, annotation: object) -> None:
        if not self._may_be_run(annotation):
            raise Misconfigured(self._explain(annotation))
        self._is_checked = True

    def _may_be_run(self, annotation: object) -> bool:
        origin = get_origin(annotation) or annotation
        if isinstance(annotation, NewType):
            return self._may_be_run(annotation.__supertype__)
        if origin is Annotated:
            return self._may_be_run(get_args(annotation)[0])
        if origin in (Union, UnionType):
            return any(map(self._may_be_run, get_args(annotation)))
        if type(origin).__name__ == "TypeAliasType":
            with suppress(NameError, ImportError, RecursionError):
                return self._may_be_run(getattr(origin, "__value__", object))
        if origin is Literal or origin is None or origin is NoneType:
            return False
        if origin is Any or not isinstance(origin, type) or getattr(origin, "_is_protocol", False):
            return True
        if self._is_wrapped and origin.__module__ not in _OF_PLAIN_VALUES:
            return True
        return any(run in origin.__mro__ or origin in run.__mro__ for run in self._accepted)

    def _explain(self, annotation: object) -> str:
        name = getattr(self._function, "__name__", "function")
        given = f"{self._parameter.name}: {_name_of(annotation)}"
        begins = f"async def {name}(run: Run" if self._is_async else f"def {name}(run: BlockingRun"
        if self._others:
            advice = f"`{begins}, input)`, with a dataclass for several values"
        elif self._parameter.name == "run":
            advice = f"`{begins})`"
        else:
            advice = f"`{begins}, {given})`"
        return f"workflow {name!r} gets the run first, and takes `{given}` there: write {advice}"


def refuse_method(
    function: Callable[..., object], first: inspect.Parameter, second: inspect.Parameter
) -> None:
    """Raises `Misconfigured` if the second parameter is annotated as a run, as in a method.

    A first parameter named `self` proves nothing: code ported from Celery's `bind=True` uses that
    name for the run.
    """
    try:
        annotation = _evaluate(layers_of(function)[-1], second)
    except Exception:  # the annotation may name a class that is defined further down
        return
    if (get_origin(annotation) or annotation) in _RUNS:
        name = getattr(function, "__name__", "function")
        raise Misconfigured(
            f"workflow {name!r} gets the run first, and takes `{first.name}` there, as a method "
            f"does: write a function `{name}(run, input)` that creates the instance, or "
            f"`workflow(instance.{name})` if all runs may share one"
        )


def _evaluate(function: object, parameter: inspect.Parameter) -> object:
    """Returns the annotation of a parameter as a type, without importing anything."""
    holder = SimpleNamespace(__annotations__={"it": parameter.annotation})
    return get_type_hints(holder, getattr(function, "__globals__", {}))["it"]


def _passes_on(wrapper: object) -> bool:
    """Returns whether a decorator's wrapper begins with `*args`, and so passes the run through."""
    try:
        own = signature_of(cast("Callable[..., object]", wrapper), follow_wrapped=False)
    except TypeError, ValueError:
        return False
    kinds = [parameter.kind for parameter in own.parameters.values()]
    return kinds[:1] == [inspect.Parameter.VAR_POSITIONAL]


def _name_of(annotation: object) -> str:
    if isinstance(annotation, (type, NewType)):
        return getattr(annotation, "__name__", "")
    return inspect.formatannotation(annotation)


def layers_of(function: Callable[..., object]) -> list[object]:
    """Returns a callable and the wrapped callables, down to the function with the annotations."""
    unwrapped = inspect.unwrap(function)
    if unwrapped is not function:
        return [function, *layers_of(unwrapped)]
    if isinstance(function, partial):
        return [function, *layers_of(function.func)]
    call = type(function).__call__
    return [function, *layers_of(call)] if inspect.isfunction(call) else [function]


def warn_if_beartype_replaces(function: Callable[..., object]) -> None:
    """Warns if beartype's import hook is going to wrap what a decorator makes of this function.

    The hook's wrapper is a plain function. beartype has no way for a class to opt out.
    """
    written = inspect.unwrap(function)
    namespace: dict[str, object] = getattr(written, "__globals__", {})
    hook = namespace.get("__claw_state_beartype__")
    if hook is None or hasattr(function, "__beartype_wrapper"):
        return
    module = str(namespace.get("__name__"))
    settings: object = getattr(hook, "module_name_to_beartype_conf", {}).get(module)
    place: object = getattr(settings, "claw_decor_place_func", None)
    signature = signature_of(function)
    annotations = [one.annotation for one in signature.parameters.values()]
    annotations.append(signature.return_annotation)
    # The hook skips a function without annotations.
    is_annotated = any(one is not signature.empty for one in annotations)
    if is_annotated and getattr(place, "name", "FIRST") != "FIRST":
        _warn_of_beartype_once(module)


@cache
def _warn_of_beartype_once(module: str) -> None:
    log.warning(
        "beartype's import hook replaces each @workflow and @job of %s with a plain function, "
        "which has no `start` or `delay`, and which a worker does not find: give the hook "
        "conf=BeartypeConf(claw_decor_place_func=BeartypeDecorPlace.FIRST)",
        module,
    )
