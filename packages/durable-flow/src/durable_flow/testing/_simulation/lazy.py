"""Delays a fault for a result that makes its request only when it is entered or iterated.

A fake of aiohttp's `async with session.post(...)` has had no effect when `post` returns.
"""

import inspect
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    aclosing,
    asynccontextmanager,
    closing,
    contextmanager,
)
from typing import Never, cast

from durable_core.frozen import AsyncTransparent, Transparent

type _Failing = Callable[[], AbstractContextManager[None]]


def failing_after_start(result: object, failing: _Failing) -> object | None:
    """Returns a stand-in that starts a lazy result inside `failing`, and `None` for any other."""
    if inspect.isgenerator(result):
        return _iterate(result, failing)
    if inspect.isasyncgen(result):
        return _iterate_async(result, failing)
    # Replace only the managers of `contextlib`: any other kind may also be used without `with`.
    if type(result).__module__ != "contextlib":
        return None
    if not hasattr(result, "__aenter__"):
        # An object of `contextlib` without `__aenter__` is a synchronous manager.
        return _enter(cast("AbstractContextManager[object]", result), failing)
    if not hasattr(result, "__enter__"):
        # An object of `contextlib` without `__enter__` is an asynchronous manager.
        manager = cast("AbstractAsyncContextManager[object]", result)
        return _enter_async(manager, failing)
    return None  # a manager with both protocols is a `nullcontext`


def _iterate(items: Generator[object, Never, object], failing: _Failing) -> Generator[object]:
    with closing(items), failing():
        first = next(items, None)
    yield first


async def _iterate_async(
    items: AsyncGenerator[object, Never], failing: _Failing
) -> AsyncGenerator[object]:
    async with aclosing(items):
        with failing():
            first = await anext(items, None)
    yield first


@contextmanager
def _enter(manager: AbstractContextManager[object], failing: _Failing) -> Generator[object]:
    with Transparent(ExitStack()) as stack, failing():
        entered = stack.enter_context(manager)
    yield entered


@asynccontextmanager
async def _enter_async(
    manager: AbstractAsyncContextManager[object], failing: _Failing
) -> AsyncGenerator[object]:
    async with AsyncTransparent(AsyncExitStack()) as stack:
        with failing():
            entered = await stack.enter_async_context(manager)
    yield entered
