"""Plain decorators around an async function: those that start a loop, and those that need one."""

import asyncio
import functools
from asyncio import run as run_to_end

from asgiref.sync import async_to_sync


def _decorator(call):
    def decorate(function):
        @functools.wraps(function)
        def wrapper(*args):
            return call(function, *args)

        return wrapper

    decorate.__name__ = call.__name__
    return decorate


def directly(function):
    @functools.wraps(function)
    def wrapper(*args):
        async def main():
            return await asyncio.create_task(function(*args))

        return asyncio.run(main())

    return wrapper


@_decorator
def by_another_name(function, *args):
    return _run_later(function(*args))


def _run_later(coroutine):
    return run_to_end(coroutine)


@_decorator
def by_local_import(function, *args):
    from asyncio import run

    return run(function(*args))


@_decorator
def in_a_new_loop(function, *args):
    loop = asyncio.new_event_loop()
    try:
        return loop.run_until_complete(loop.create_task(function(*args)))
    finally:
        loop.close()


@_decorator
def with_a_runner(function, *args):
    with asyncio.Runner() as runner:
        return runner.run(function(*args))


@_decorator
def with_asgiref(function, *args):
    return async_to_sync(function)(*args)


class AsObject:
    def __init__(self, function):
        functools.update_wrapper(self, function)

    def __call__(self, *args):
        return asyncio.run(self.__wrapped__(*args))


@_decorator
def passing_on(function, *args):
    return function(*args)


def beneath_another(function):
    return passing_on(passing_on(passing_on(directly(function))))


@_decorator
def as_a_future(function, *args):
    return asyncio.ensure_future(function(*args))


@_decorator
def either_way(function, *args):
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        return asyncio.run(function(*args))
    return loop.create_task(function(*args))


@_decorator
def hidden(function, *args):
    coroutine = function(*args)
    try:
        return vars(asyncio)["run"](coroutine)
    finally:
        coroutine.close()


STARTING_A_LOOP = [
    directly,
    by_another_name,
    by_local_import,
    in_a_new_loop,
    with_a_runner,
    with_asgiref,
    AsObject,
    beneath_another,
]
IN_THE_LOOP = [passing_on, as_a_future, either_way]
