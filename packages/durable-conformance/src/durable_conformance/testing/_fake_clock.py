"""A fake clock and a chosen random seed, to catch a workflow that reads them directly."""

from __future__ import annotations

import datetime as real
import functools
import random
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager
from types import FunctionType, MethodType, ModuleType
from typing import Final

# How far the clock is off, and a seed: the first random numbers after one are small, and after the
# other large.
FAKES: Final = (
    (real.timedelta(days=400, hours=8), 8916),
    (real.timedelta(days=801, hours=16), 12024),
)


@contextmanager
def fake_clock(body: Callable[..., object], number: int) -> Generator[None]:
    """Shifts `time.time` and the datetime of the body's module, and seeds `random`.

    It puts everything back afterwards.
    """
    shift, seed = FAKES[number]
    state, clocks = random.getstate(), (time.time, time.time_ns)  # noqa: TID251 - what is faked
    fakes: dict[object, object] = {
        clocks[0]: lambda: clocks[0]() + shift.total_seconds(),
        clocks[1]: lambda: clocks[1]() + shift // real.timedelta(microseconds=1) * 1_000,
        real.datetime: _datetime(shift),
        real.date: _date(shift),
    }
    fakes[real] = _module(fakes)
    names = _globals_of(body)
    replaced = {name: value for name, value in names.items() if any(value is one for one in fakes)}
    try:
        random.seed(seed)
        _set_time(fakes[clocks[0]], fakes[clocks[1]])
        names.update({name: fakes[value] for name, value in replaced.items()})
        yield
    finally:
        _set_time(*clocks)
        names.update(replaced)
        random.setstate(state)


def _set_time(seconds: object, nanoseconds: object) -> None:
    setattr(time, "time", seconds)  # noqa: B010 - a module is not typed to be changed
    setattr(time, "time_ns", nanoseconds)  # noqa: B010


def _globals_of(body: Callable[..., object]) -> dict[str, object]:
    """Returns the variables of the module that the body is from."""
    function: object = body
    while not isinstance(function, FunctionType):
        if isinstance(function, functools.partial):
            function = function.func
        elif isinstance(function, MethodType):
            function = function.__func__
        elif isinstance(called := getattr(type(function), "__call__", None), FunctionType):  # noqa: B004
            function = called
        else:
            return {}
    return function.__globals__


def _module(fakes: dict[object, object]) -> ModuleType:
    module = ModuleType("datetime")
    vars(module).update(vars(real), datetime=fakes[real.datetime], date=fakes[real.date])
    return module


class _AsReal(type):
    """Makes a fake class pass for its real base: in `isinstance`, annotations and pydantic."""

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, cls.__mro__[1])

    def __eq__(cls, other: object) -> bool:
        return other is cls or other is cls.__mro__[1]

    def __hash__(cls) -> int:
        return hash(cls.__mro__[1])

    def __get_pydantic_core_schema__(
        cls, _source: object, handler: Callable[[object], object]
    ) -> object:
        return handler(cls.__mro__[1])


def _datetime(shift: real.timedelta) -> type:
    def now(tz: real.tzinfo | None = None) -> real.datetime:
        return real.datetime.now(tz) + shift  # noqa: TID251 - this is what is faked

    def utcnow() -> real.datetime:
        return now(real.UTC).replace(tzinfo=None)

    calls = {"now": staticmethod(now), "utcnow": staticmethod(utcnow), "today": staticmethod(now)}
    return _AsReal("datetime", (real.datetime,), calls)


def _date(shift: real.timedelta) -> type:
    def today() -> real.date:
        return real.date.today() + shift

    return _AsReal("date", (real.date,), {"today": staticmethod(today)})
