"""The assertions of cases. A failure carries what was promised and what was seen."""

import asyncio
from collections.abc import Awaitable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import timedelta
from typing import cast

from durable_conformance._support.progress import allowing, note_late, note_progress, ticking
from durable_core.errors import Fenced, shortened

_AT_A_GLANCE = 60  # in a longer text, a failure also names the first difference


good_time: ContextVar[timedelta] = ContextVar("good_time", default=timedelta(seconds=5))
"""How long a call may take that need not wait for anything, on a machine that is busy."""


class Broken(AssertionError):
    """A failed check: what the contract promises, and what was seen instead.

    `method` is the dotted name of the failed method, if the case tries many.
    """

    def __init__(self, promised: str, seen: str) -> None:
        super().__init__(promised, seen)
        self.promised, self.seen = promised, seen
        self.method = ""

    def __str__(self) -> str:
        return f"promised: {self.promised}; seen: {self.seen}"


@contextmanager
def checking(method: str) -> Generator[None]:
    """Names a store method in the report, if a check in the block fails."""
    try:
        yield
    except Broken as broken:
        broken.method = method
        raise


def leaves(raised: BaseException) -> Iterator[BaseException]:
    """Yields an exception itself or, of an exception group, all that it contains."""
    parts: Sequence[BaseException] = getattr(raised, "exceptions", ())
    if not parts:
        yield raised
    for part in parts:
        yield from leaves(part)


def told(raised: BaseException) -> str:
    """Describes an exception as text, or each distinct one of an exception group."""
    return "; ".join(dict.fromkeys(f"{type(one).__name__}: {one}" for one in leaves(raised)))


class NotShown(Exception):
    """The case could not test its clause here, so it is reported as "not covered"."""


def holds(condition: bool, promised: str, seen: object) -> None:
    """Raises `Broken` unless the condition is true."""
    note_progress()
    if not condition:
        raise Broken(promised, seen if isinstance(seen, str) else shortened(seen, 600))


def same(seen: object, promised: object, what: str) -> None:
    """Raises `Broken` unless the values and their types are equal: 1, 1.0 and True differ."""
    note_progress()
    if not alike(seen, promised):
        shown = shortened(seen, 600)
        if len(shown) > _AT_A_GLANCE and (difference := _first_difference(seen, promised, "")):
            shown += f"\n    {difference}"
        raise Broken(f"{what}: {shortened(promised, 600)}", shown)


def _first_difference(seen: object, promised: object, path: str) -> str:
    """Names the innermost part that differs. It is empty if that is the whole value."""
    if type(seen) is type(promised):
        promised_parts = _parts(promised)
        for name, part in _parts(seen).items():
            if name in promised_parts and not alike(part, promised_parts[name]):
                return _first_difference(part, promised_parts[name], path + name)
    return path and f"{path} is {shortened(seen)}, and not {shortened(promised)}"


def _parts(value: object) -> dict[str, object]:
    if issubclass(type(value), Mapping):
        return {f"[{key!r}]": part for key, part in mapping(value).items()}
    if issubclass(type(value), (list, tuple)):
        return {f"[{index}]": part for index, part in enumerate(sequence(value))}
    fields: Mapping[str, object] = getattr(value, "__dict__", {})
    return {f".{name}": part for name, part in fields.items()}


def mapping(value: object) -> Mapping[object, object]:
    """Returns a value that is known to be a mapping as one."""
    assert isinstance(value, Mapping)
    return cast("Mapping[object, object]", value)  # any key or value is an `object`


def sequence(value: object) -> Sequence[object]:
    """Returns a value that is known to be a list or a tuple as a sequence."""
    assert isinstance(value, (list, tuple))
    return cast("Sequence[object]", value)  # any item is an `object`


def alike(one: object, other: object) -> bool:
    """Returns whether two values are equal in value, type and order of keys at every level."""
    if type(one) is not type(other):
        return False
    kind = type(one)
    if issubclass(kind, dict):
        return alike(list(mapping(one).items()), list(mapping(other).items()))
    if issubclass(kind, (list, tuple)):
        firsts, seconds = sequence(one), sequence(other)
        return len(firsts) == len(seconds) and all(
            alike(a, b) for a, b in zip(firsts, seconds, strict=True)
        )
    return one == other


class NotApplicable(Exception):
    """The case does not apply to this store. `left_out` goes into the list of what was not tested.

    `is_moot` says that the case has seen that the store cannot break what it tests.
    """

    def __init__(self, why: str, *, left_out: str = "", is_moot: bool = False) -> None:
        super().__init__(why)
        self.is_moot = is_moot
        self.left_out = left_out


async def raises[X: BaseException](call: Awaitable[object], kind: type[X], what: str) -> X:
    """Awaits a call that must raise `kind`, and returns the exception."""
    try:
        answer = await call
    except kind as raised:
        return raised
    except asyncio.CancelledError:
        raise
    except BaseException as raised:
        if isinstance(raised, (KeyboardInterrupt, SystemExit, GeneratorExit)):
            raise
        raise Broken(f"{what}: raises {kind.__name__}", told(raised)) from raised
    raise Broken(f"{what}: raises {kind.__name__}", f"it returned {shortened(answer)}")


async def fenced(call: Awaitable[object], what: str) -> Fenced:
    """Awaits a call that must raise `Fenced`, and returns the exception."""
    return await raises(call, Fenced, what)


async def answers[T](call: Awaitable[T], what: str, *, times: int = 1) -> T:
    """Awaits a call, and returns its result. An exception or a timeout becomes `Broken`.

    The time limit is `good_time`, multiplied by `times`.
    """
    within = good_time.get() * times
    limit = asyncio.timeout(None)
    try:
        with allowing(within):
            async with ticking(limit, within):
                return await call
    except TimeoutError as late:
        if limit.expired():
            note_late()
            raise Broken(f"{what}: answers", f"no answer in {within.total_seconds():g} s") from late
        raise Broken(f"{what}: answers", f"{type(late).__name__}: {late}") from late
    except Broken, NotApplicable, NotShown:  # the suite's own verdicts
        raise
    except asyncio.CancelledError, KeyboardInterrupt, SystemExit, GeneratorExit:
        raise
    except BaseException as raised:
        broken = next((one for one in leaves(raised) if isinstance(one, Broken)), None)
        if broken is not None:
            raise broken from broken.__cause__
        raise Broken(f"{what}: answers", told(raised)) from raised
