"""Which code counts as a cleanup. The bytecode differs with each version of Python."""

import asyncio
import inspect
from contextlib import (
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    contextmanager,
    nullcontext,
    suppress,
)

import pytest

from durable_flow.runtime._introspection.cleanup_blocks import (
    cleanup_in,
    has_left_cleanup,
    running_frames,
    waiting_frames,
)

seen = []


def note(is_cleanup, *_):
    seen.append((is_cleanup, cleanup_in(running_frames(asyncio.current_task())) is not None))
    return nullcontext()


async def wait(is_cleanup):
    note(is_cleanup)
    await asyncio.sleep(0)
    note(is_cleanup)
    task = asyncio.current_task()
    loop = asyncio.get_running_loop()
    loop.call_soon(lambda: seen.append((is_cleanup, bool(cleanup_in(waiting_frames(task))))))
    await asyncio.sleep(0)
    return nullcontext()


def fail_if(fails):
    if fails:
        raise KeyError


@contextmanager
def held():
    note(False)
    try:
        yield
    finally:
        note(True)


@asynccontextmanager
async def held_async():
    await wait(False)
    try:
        yield
    finally:
        await wait(True)


class Lease:
    """Its methods have other names, so only the caller's instruction shows which one runs."""

    def take(self):
        note(False)

    def leave(self, *_):
        note(True)

    async def take_async(self):
        await wait(False)

    async def leave_async(self, *_):
        await wait(True)

    __enter__, __exit__, __aenter__, __aexit__ = take, leave, take_async, leave_async


async def try_statement(fails):
    await wait(False)
    try:
        await wait(False)
        fail_if(fails)
    except KeyError:
        await wait(True)
        note(True)
    else:
        await wait(False)
    finally:
        await wait(True)
        note(True)
    await wait(False)
    note(False)


async def leaving_early(fails):
    for number in range(3):
        try:
            if number == 0:
                continue
            fail_if(fails)
            return await wait(False)
        finally:
            await wait(True)
    return None


async def nested_in_finally(fails):
    async def items():
        yield await wait(True)

    try:
        fail_if(fails)
    finally:
        try:
            [await wait(True) for _ in range(2)]
            list(map(note, [True]))
        finally:
            async for _ in items():
                with note(True):
                    await wait(True)


async def empty_try(fails):
    try:
        pass
    finally:
        await wait(True)
        note(True)
    note(False)


async def group(fails):
    try:
        fail_if(fails)
    except* KeyError:
        await wait(True)
    await wait(False)


async def with_statements(fails):
    with Lease(), note(False, None, None, None), held():
        async with Lease(), await wait(False), held_async():
            await wait(False)
            note(False, None, None)
            fail_if(fails)
        note(False)
    note(False)


async def return_in_with(fails):
    async with Lease():
        with Lease():
            fail_if(fails)
            return note(False)


async def nothing_but_none(fails):
    def enter(*_):
        return note(False)

    with enter(None, None, None), enter(None, None):
        fail_if(fails)


async def after_a_throw(fails):
    @asynccontextmanager
    async def renewed():
        renewing = asyncio.create_task(asyncio.Event().wait())
        with suppress(KeyError):
            yield
        renewing.cancel()
        with suppress(asyncio.CancelledError):
            await renewing
        note(fails)

    async def helper():
        async with renewed():
            fail_if(fails)

    await helper()


async def commits(fails):
    @contextmanager
    def commit(is_cleanup):
        yield
        note(is_cleanup)

    @asynccontextmanager
    async def commit_async(is_cleanup):
        yield
        await wait(is_cleanup)

    try:
        with Lease(), commit(False):
            async with Lease(), commit_async(False):
                pass
        fail_if(fails)
    finally:
        with commit(True):
            async with commit_async(True):
                pass


async def exit_stacks(fails):
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(held_async())
        stack.push_async_callback(wait, True)
        stack.enter_context(ExitStack()).callback(note, True)
        fail_if(fails)
    stack.push_async_callback(wait, True)
    await stack.aclose()


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize(
    "function",
    [
        try_statement,
        leaving_early,
        nested_in_finally,
        empty_try,
        group,
        with_statements,
        return_in_with,
        nothing_but_none,
        after_a_throw,
        commits,
        exit_stacks,
    ],
)
async def test_only_except_finally_and_exit_are_cleanups(function, fails):
    for _ in range(40):  # the interpreter specializes instructions that it runs often
        seen.clear()
        with suppress(KeyError):
            await function(fails)
        assert seen
        assert [found for _, found in seen] == [expected for expected, _ in seen]


@pytest.mark.slow
async def test_a_long_function_is_no_different():
    padding = "".join(f"        number = {number}.5\n" for number in range(300))
    source = (
        f"async def long():\n    try:\n{padding}        with Lease():\n"
        f"            await wait(False)\n    finally:\n{padding}        await wait(True)\n"
    )
    namespace = dict(globals())
    exec(source, namespace)
    seen.clear()
    await namespace["long"]()
    assert [found for _, found in seen] == [False] * 4 + [True] * 4


def test_the_block_in_which_the_event_loop_runs_does_not_count():
    seen.clear()
    try:
        fail_if(False)
    finally:
        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            runner.run(wait(False))
    assert seen == [(False, False)] * 3


def test_the_lines_lead_from_the_block_to_the_call():
    def helper():
        return cleanup_in(running_frames(None)).lines

    try:
        fail_if(False)
    finally:
        lines, number = helper(), inspect.currentframe().f_lineno
    block, call = lines.split(" > ")
    assert block.endswith(f"({__file__}:{number})")
    assert ".helper (" in call


@pytest.mark.parametrize("in_cleanup", [False, True])
def test_a_traceback_shows_whether_an_error_comes_from_a_cleanup(in_cleanup):
    def function():
        try:
            fail_if(not in_cleanup)
        finally:
            fail_if(in_cleanup)

    with pytest.raises(KeyError) as raised:
        function()
    assert has_left_cleanup(raised.value) == in_cleanup
