"""`Site`: where a call or a task is made, as far as cleanups are concerned."""

import contextlib
import sys
from collections.abc import Callable, Iterator
from enum import IntEnum
from inspect import CO_ASYNC_GENERATOR, CO_GENERATOR
from types import CodeType, FrameType
from typing import NamedTuple

from durable_core._frameworks import is_of_framework
from durable_core._kernel.loop.bytecode import Block, blocks_of

_EXITS = ("__aexit__", "__exit__")
_CONTEXTLIB: object = contextlib.__dict__
_GENERATORS = CO_GENERATOR | CO_ASYNC_GENERATOR

caller_at: Callable[[int], FrameType] = sys._getframe  # pyright: ignore[reportPrivateUsage]


class Protection(IntEnum):
    """How well a place keeps a cancellation from its calls. Each kind of call needs a level."""

    NONE = 0
    EXCEPT = 1
    SHIELD = 2
    FINALLY = 3
    UNREACHABLE = 4  # no place has it


_PROTECTIONS = {Block.EXCEPT: Protection.EXCEPT, Block.FINALLY: Protection.FINALLY}


class Cleanup(NamedTuple):
    """One run of a `finally`, or of the exit of a `with`, through which an exception is passing."""

    frame: FrameType
    offset: int


class Site(NamedTuple):
    """A place in running code.

    Attributes:
        protection: The best protection among the blocks around it.
        handling: The exception that is being handled there.
        handlers: What exceptions have entered, innermost first. `None` stands for an `except`.
        line: That of the block which protects it, for operators. Without protection, that of a
            context manager's generator after its `yield`, if any.
    """

    protection: Protection = Protection.NONE
    handling: BaseException | None = None
    handlers: tuple[Cleanup | None, ...] = ()
    line: str = ""

    @property
    def cleanup(self) -> Cleanup | None:
        """The innermost handler, unless that is an `except`."""
        return self.handlers[0] if self.handlers else None

    def within(self, outer: "Site") -> "Site":
        """Returns this site as a part of a task that was created at another."""
        if outer is PLAIN:
            return self
        handling = outer.handling if self.handling is None else self.handling
        best = self if (self.protection, self.line) >= (outer.protection, outer.line) else outer
        return Site(best.protection, handling, self.handlers + outer.handlers, best.line)


PLAIN = Site()


def site_of(frame: FrameType | None, outermost: CodeType, handling: BaseException | None) -> Site:
    """Returns the site of a frame, from its callers below `outermost`."""
    protection, decisive = _protection_of(frame, outermost)
    if handling is None and decisive is None:
        return PLAIN
    handlers = () if handling is None else tuple(_handlers_of(frame, outermost))
    return Site(protection, handling, handlers, "" if decisive is None else line_of(decisive))


def line_of(frame: FrameType) -> str:
    """Returns how messages name the place of a frame."""
    return f"{frame.f_code.co_name} ({frame.f_code.co_filename}:{frame.f_lineno})"


def _protection_of(
    frame: FrameType | None, outermost: CodeType
) -> tuple[Protection, FrameType | None]:
    """The blocks of a registered framework do not count. Those of `contextlib` are its caller's.

        @asynccontextmanager
        async def payment(run):
            yield
            await run.step("capture", capture)  # runs in an `__aexit__`, but is no cleanup

    So only its own blocks protect a generator. Also returns the frame for `Site.line`.
    """
    protection = found = Protection.NONE
    decisive = generator = None
    while frame is not None and (code := frame.f_code) is not outermost:
        is_of_contextlib = frame.f_globals is _CONTEXTLIB
        if is_of_contextlib and generator is not None:
            if decisive is None and code.co_name in _EXITS and not is_of_framework(generator):
                decisive = generator
        elif code.co_name in _EXITS:
            found = Protection.FINALLY
        elif code.co_exceptiontable and (block := blocks_of(code).written_in(frame.f_lasti)):
            found = max(found, _PROTECTIONS[block])
        if not is_of_contextlib:
            if found > protection and not is_of_framework(frame):
                protection = found
                decisive = frame
            found = Protection.NONE
            generator = frame if code.co_flags & _GENERATORS else None
        frame = frame.f_back
    return protection, decisive


def _handlers_of(frame: FrameType | None, outermost: CodeType) -> Iterator[Cleanup | None]:
    while frame is not None and frame.f_code is not outermost:
        for offset, block in blocks_of(frame.f_code).running_at(frame.f_lasti):
            yield None if block is Block.EXCEPT else Cleanup(frame, offset)
        frame = frame.f_back
