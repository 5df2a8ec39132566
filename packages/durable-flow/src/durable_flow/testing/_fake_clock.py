"""A fake clock and a chosen random seed, to catch a workflow that reads them directly."""

import datetime as real
import functools
import random
import time
from collections.abc import Callable, Generator
from contextvars import ContextVar
from types import FunctionType, MethodType, ModuleType
from typing import Final

from durable_core.frozen import contextmanager
from durable_flow.testing._patches import shared

# Pairs of a clock shift and a random seed. The first random numbers after one seed are small, and
# after the other large, so that a threshold decides differently.
FAKES: Final = (
    (real.timedelta(days=400, hours=8), 8916),
    (real.timedelta(days=801, hours=16), 12024),
)

# Only the resumed run sees the shift. The steps of another test may be running beside it.
_shift: ContextVar[real.timedelta] = ContextVar("durable_clock_shift", default=real.timedelta(0))
# The `id` of the globals of the one module whose clocks this context sees shifted. A concurrent
# test may fake other modules. It is not a reference, which would lead the engine's search for
# shared objects through the whole module.
_shifted_names: ContextVar[int] = ContextVar("durable_shifted_names", default=0)

type _Shift = Callable[[], real.timedelta]


@contextmanager
def fake_clock(body: Callable[..., object], number: int) -> Generator[None]:
    """Shifts `time.time`, and `datetime` in the workflow function's module, and seeds `random`.

    For a decorated function, such as a `@workflow`, that is the decorator's module. A shift in the
    function's own module can fail a correct workflow, so `Crashes.warn_of_clocks` does that in
    further runs, and only warns.

    The last of several concurrent blocks puts everything back.
    """
    shift, seed = FAKES[number]
    names = globals_of(body)
    with (
        shared("time", _faking_time()),
        shared(("globals", id(names)), _faking_globals(names)),
    ):
        random.seed(seed)
        shift_token = _shift.set(shift)
        names_token = _shifted_names.set(id(names))
        try:
            yield
        finally:
            _shifted_names.reset(names_token)
            _shift.reset(shift_token)


class _ShiftedClock:
    """Stands in for `time.time` or `time.time_ns`. `in_units` converts the shift."""

    def __init__(
        self,
        original: Callable[[], float],
        in_units: Callable[[real.timedelta], float],
        shift: _Shift = _shift.get,
    ) -> None:
        self.original = original
        self.in_units = in_units
        self._shift = shift

    def __call__(self) -> float:
        return self.original() + self.in_units(self._shift())


def _nanoseconds(shift: real.timedelta) -> int:
    return shift // real.timedelta(microseconds=1) * 1_000


@contextmanager
def _faking_time() -> Generator[None]:
    """Replaces the clocks of `time` during a block, and restores them and `random` afterwards."""
    names = time.__dict__
    seconds = _ShiftedClock(names["time"], real.timedelta.total_seconds)
    nanoseconds = _ShiftedClock(names["time_ns"], _nanoseconds)
    state = random.getstate()
    names.update(time=seconds, time_ns=nanoseconds)
    try:
        yield
    finally:
        names.update(time=seconds.original, time_ns=nanoseconds.original)
        random.setstate(state)


@contextmanager
def _faking_globals(names: dict[str, object]) -> Generator[None]:
    """Replaces the clocks that a module has imported by name."""

    def shift() -> real.timedelta:
        return _shift.get() if _shifted_names.get() == id(names) else real.timedelta(0)

    fakes: dict[object, object] = {
        clock.original: _ShiftedClock(clock.original, clock.in_units, shift)
        for clock in vars(time).values()
        if isinstance(clock, _ShiftedClock)
    }
    # A fake cannot derive from a mock, or from freezegun's classes, which have a metaclass.
    if type(real.datetime) is type and type(real.date) is type:
        fakes[real.datetime] = _datetime(shift)
        fakes[real.date] = _date(shift)
        fakes[real] = _module(fakes)
    replaced = {name: value for name, value in names.items() if any(value is one for one in fakes)}
    names.update({name: fakes[value] for name, value in replaced.items()})
    try:
        yield
    finally:
        names.update(replaced)


def globals_of(body: Callable[..., object]) -> dict[str, object]:
    """Returns the globals of the module that defines a function, method or callable object."""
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

    def __call__(cls, *args: object, **options: object) -> object:
        if cls.__module__ != __name__:  # the application's subclass of a fake
            return super().__call__(*args, **options)
        return cls.__mro__[1](*args, **options)  # a codec refuses an instance of the fake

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


def _datetime(shift: _Shift) -> type:
    def now(tz: real.tzinfo | None = None) -> real.datetime:
        return real.datetime.now(tz) + shift()  # noqa: TID251 - this is what is faked

    def utcnow() -> real.datetime:
        return now(real.UTC).replace(tzinfo=None)

    calls = {"now": staticmethod(now), "utcnow": staticmethod(utcnow), "today": staticmethod(now)}
    return _AsReal("datetime", (real.datetime,), calls)


def _date(shift: _Shift) -> type:
    def today() -> real.date:
        return real.date.today() + shift()

    return _AsReal("date", (real.date,), {"today": staticmethod(today)})
