"""A proxy for a fake, which lets a callback wrap each attribute or item that is read from it."""

from collections.abc import Awaitable, Callable
from functools import cache, partial
from types import FunctionType, MethodType
from typing import NamedTuple, cast

from durable_flow.testing._simulation.shapes import OF_ASYNC_MOCKS, OF_MOCKS

_ARITHMETIC = "add sub mul truediv floordiv mod and or"
_OPERATORS = (
    "exit aexit bool len iter next aiter anext await reversed contains setitem delitem "
    "eq ne lt le gt ge hash repr str format dir fspath int float index neg abs round "
    "instancecheck subclasscheck"
)


class Target(NamedTuple):
    """What a proxy stands for.

    Attributes:
        wrap: Takes a part of the fake, and the name of its attribute, if any.
        call: Stands for the fake, if that can be called.
    """

    fake: object
    wrap: Callable[[object, str], object]
    call: Callable[..., object] | None


class _Proxy:
    def __init__(self, target: Target) -> None:
        object.__setattr__(self, "target", target)

    def __getattribute__(self, name: str) -> object:
        target = _target_of(self)
        if name in ("__call__", "__enter__", "__aenter__"):
            return object.__getattribute__(self, name)
        value = getattr(target.fake, name)
        return value if name.startswith("_") else target.wrap(value, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(bare(self), name, value)

    def __delattr__(self, name: str) -> None:
        delattr(bare(self), name)


def proxy_for(target: Target) -> object:
    """Returns an object with the attributes and the operators of the fake."""
    members = _members_for(frozenset(dir(type(target.fake))))
    # Use the function itself as `__call__`, so that the engine sees whether it is async.
    if target.call is not None:
        members = members | {"__call__": staticmethod(target.call)}
    # A function from `create_autospec` has to bind like a method.
    if type(target.fake) is FunctionType:
        members = members | {"__get__": _bind}
    return type(type(target.fake).__name__, (_Proxy,), members)(target)


def bare(value: object) -> object:
    """Returns the fake behind a proxy, and any other value as it is."""
    return _target_of(value).fake if issubclass(type(value), _Proxy) else value


def _target_of(proxy: object) -> Target:
    target: Target = object.__getattribute__(proxy, "target")
    return target


@cache
def _members_for(offered: frozenset[str]) -> dict[str, object]:
    """Returns the class members of a proxy, for those that the fake's class has.

    Python looks up operators on the class, and the engine looks there to recognize a mock.
    """
    arithmetic = [side + one for one in _ARITHMETIC.split() for side in ("", "r")]
    plain = [f"__{one}__" for one in (*_OPERATORS.split(), *arithmetic)]
    members: dict[str, object] = {
        **{name: _operator(name) for name in plain},
        "__enter__": _operator("__enter__", returns_part=True),
        "__getitem__": _operator("__getitem__", returns_part=True),
        "__aenter__": _enter_async,
        OF_MOCKS: None,
        OF_ASYNC_MOCKS: None,
    }
    return {name: member for name, member in members.items() if name in offered}


def _operator(name: str, *, returns_part: bool = False) -> Callable[..., object]:
    def forward(proxy: object, /, *args: object) -> object:
        fake, wrap, _ = _target_of(proxy)
        # For a class, use the metaclass's operator: the class's own attribute is for its instances.
        is_class = issubclass(type(fake), type)
        method = partial(getattr(type(fake), name), fake) if is_class else getattr(fake, name)
        value = method(*map(bare, args))
        return wrap(value, "") if returns_part else value

    return forward


def _bind(proxy: Callable[..., object], instance: object, _owner: object = None) -> object:
    return proxy if instance is None else MethodType(proxy, instance)


async def _enter_async(proxy: object) -> object:
    # `__aenter__` must return an awaitable.
    entering = cast("Awaitable[object]", _operator("__aenter__")(proxy))
    return _target_of(proxy).wrap(await entering, "")
