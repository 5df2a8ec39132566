"""Finds the cleanups in which a suspended task stands, or which it would run at its disposal."""

import asyncio
from collections.abc import Iterable, Iterator
from types import AsyncGeneratorType, CoroutineType, FrameType

from durable_core._kernel.loop.bytecode import Block, blocks_of
from durable_core._kernel.loop.sites import Site, line_of

_PASSING_ON = ("asyncio.", "durable_core.")  # the handlers of these modules release nothing


def frames_of(waiting: object) -> Iterator[FrameType]:
    """Yields the frames of a suspended coroutine or async generator, outermost first."""
    while isinstance(waiting, CoroutineType | AsyncGeneratorType):
        if isinstance(waiting, CoroutineType):
            frame, waiting = waiting.cr_frame, waiting.cr_await
        else:
            frame, waiting = waiting.ag_frame, waiting.ag_await
        if frame is not None:
            yield frame


def guarded_line(frames: Iterable[FrameType], passed_on_by: str = "") -> str | None:
    """Returns the first line around which a cleanup stands, outside the module `passed_on_by`.

    async with lock:  # the end of the pass releases it, and the cache would not
        await run.awaiting("approved", bool)
    """
    for frame in frames:
        module = str(frame.f_globals.get("__name__"))
        if module != passed_on_by and not module.startswith(_PASSING_ON) and _is_guarded(frame):
            return line_of(frame)
    return None


def _is_guarded(frame: FrameType) -> bool:
    """The `with` of a `TaskGroup` only cancels its tasks."""
    guards = list(blocks_of(frame.f_code).guards_at(frame.f_lasti))
    if not guards or any(guard is not Block.WITH for guard in guards):
        return bool(guards)
    return len(guards) > sum(map(_is_open_group, frame.f_locals.values()))


def _is_open_group(value: object) -> bool:
    if type(value) is not asyncio.TaskGroup:
        return False
    state = vars(value)
    return state.get("_entered") is True and state.get("_exiting") is False


def waits_in_cleanup(coroutine: object, around: Site) -> bool:
    """Returns whether an exception is on its way through a suspended coroutine, or its thread."""
    for frame in reversed(list(frames_of(coroutine))):
        if handlers := blocks_of(frame.f_code).running_at(frame.f_lasti):
            return handlers[0].block is not Block.EXCEPT
    return around.cleanup is not None


def is_caught_at_yield(error: BaseException | None) -> bool:
    """Returns whether an exception has got no further than the generator of a context manager."""
    last = None if error is None else error.__traceback__
    return last is not None and blocks_of(last.tb_frame.f_code).is_at_yield(last.tb_lasti)
