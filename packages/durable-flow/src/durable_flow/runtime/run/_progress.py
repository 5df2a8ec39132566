"""Checkpoints and cooperative cancellation for long-running steps.

Outside a workflow these do nothing, so that a step function can be called by itself.
"""

import asyncio
import threading
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from typing import Never, overload

from durable_core.backend.drivers import sqlite_connections
from durable_core.codec import as_sent
from durable_core.contract import SingleWriter, offers
from durable_core.engines.stores import django_transaction
from durable_core.engines.values import copy_of
from durable_core.errors import Misconfigured, NotParsed
from durable_core.parsing import Parser, check_parser, parsed
from durable_flow.runtime import history
from durable_flow.runtime._functions.step_transaction import transaction_of
from durable_flow.runtime._steps.calling import CallingStep, calling_step
from durable_flow.runtime.run._uncommitted import warn_of_uncommitted_writes, watch_writes

__all__ = ["checkpoint", "last_checkpoint", "raise_if_cancelled"]


class _ThisThread(threading.local):
    """Lets a thread of `asyncio.to_thread` find out that its step's attempt has abandoned it."""

    is_abandoned: Callable[[], bool] | None = None

    def raise_if_abandoned(self) -> None:
        if self.is_abandoned is not None and self.is_abandoned():
            raise asyncio.CancelledError


this_thread = _ThisThread()


class _Done:
    """An awaitable with nothing left to wait for."""

    def __await__(self) -> Generator[Never]:
        yield from ()


def checkpoint(value: object, /) -> Awaitable[None]:
    """Saves the progress of the running step, for `last_checkpoint` in the next attempt.

    In an async step, await the call. In a plain `def` step, just call it: it blocks during the
    write, and then raises `asyncio.CancelledError` if the step has to stop, as after its `timeout`.
    Outside a workflow it does nothing.

    After a hundred checkpoints of one step, checkpoints in quick succession share a write, so the
    next attempt may get an earlier checkpoint after a crash. In a transactional step a checkpoint
    lasts only for the attempt, because a rollback undoes the step's work. In an atomic block of
    Django a checkpoint is saved when the block commits.

    Args:
        value: The state that the next attempt needs to continue, such as an offset. Keep the value
            small.

    Raises:
        NotEncodable: The store cannot hold the value.
        Misconfigured: The workflow function calls it outside a step, or a session of SQLAlchemy in
            this step holds the write lock of an SQLite store.
        asyncio.CancelledError: A step in a thread has to stop, as with `raise_if_cancelled`. Let
            the exception propagate.

    Example:
        ```python
        async def copy_rows(count: int) -> None:
            for row in range(last_checkpoint(int, 0), count):
                await copy(row)
                await checkpoint(row + 1)
        ```
    """
    # Check this first, or a thread that has outlived its attempt would overwrite the retry's
    # checkpoint.
    this_thread.raise_if_abandoned()
    if (step := calling_step("checkpoint")) is None:
        return _Done()
    value = as_sent(step.notes.checkpointer, value)
    stored = step.notes.as_stored(step.key, value)  # a copy, which the step cannot change
    saved: Awaitable[None]
    is_async = _runs_in(step.loop)
    workflow = step.notes.workflow
    transaction = transaction_of(workflow)
    if transaction is None:
        warn_of_uncommitted_writes(workflow, step.key)
    if transaction is not None:
        transaction.checkpoints = [stored]
        saved = step.loop.create_task(sleep(0)) if is_async else _Done()
    elif not is_async:
        _save_from_thread(step, stored)
        saved = _Done()
    elif sqlite_connections:
        saved = step.loop.create_task(_save_unless_locked(step, stored))
    else:
        saved = _add(step, stored)
    if not is_async:
        raise_if_cancelled()
    return saved


def _save_from_thread(step: CallingStep, stored: object) -> None:
    """Saves a checkpoint, or in an atomic block of Django leaves that to the block's commit."""
    if (connection := django_transaction()) is not None:
        connection.on_commit(partial(_save_from_thread, step, stored))
        return
    saving = _save_unless_locked(step, stored)
    asyncio.run_coroutine_threadsafe(saving, step.loop).result()


async def _save_unless_locked(step: CallingStep, stored: object) -> None:
    claim = step.notes.claim
    store = claim.store
    if sqlite_connections and offers(store, SingleWriter) and await store.is_locked_by_caller():
        raise Misconfigured(
            f"step {step.key!r} of workflow {claim.holder.workflow!r} calls checkpoint() while its "
            "own transaction holds the store's write lock: call it after the commit"
        )
    await _add(step, stored)


def _add(step: CallingStep, stored: object) -> Awaitable[None]:
    writer = step.open_checkpoints()  # `None` in a task that has outlived its attempt
    return _Done() if writer is None else writer.add(stored)


@overload
def last_checkpoint[T](returns: Parser[T], /) -> T | None: ...


@overload
def last_checkpoint[T, D](returns: Parser[T], /, default: D) -> T | D: ...


def last_checkpoint(returns: Parser[object], /, default: object = None) -> object:
    """Returns the last checkpoint of the running step, from this attempt or an earlier one.

    Use it to continue where an earlier attempt left off, with the value that the step last gave to
    `checkpoint`. Outside a workflow you get `default`.

    Args:
        returns: The type or parser of the checkpoint.
        default: The value to return if there is no checkpoint.

    Raises:
        NotParsed: The checkpoint does not fit `returns`. That counts as a failed attempt. If you
            change the type, accept the old one too, as in `Progress | int`.
        Misconfigured: The workflow function calls it, outside a step.

    Example:
        ```python
        offset = last_checkpoint(int, 0)
        ```
    """
    check_parser(returns)
    if (step := calling_step("last_checkpoint")) is None:
        return default
    notes = step.notes
    count = history.checkpoint_count(notes, step.key)
    key = history.checkpoint_key(step.key, count)
    workflow = notes.workflow
    if (transaction := transaction_of(workflow)) is not None:
        taken = transaction.checkpoints
        return parsed(workflow, key, returns, copy_of(taken[0])) if taken else default
    watch_writes()
    if (writer := step.checkpoints) is not None:
        return parsed(workflow, key, returns, copy_of(writer.latest))
    try:
        return parsed(workflow, key, returns, notes[key]) if count else default
    except NotParsed as error:
        error.advice = "If you have changed its type, let `last_checkpoint` accept the old one too"
        raise


def raise_if_cancelled() -> None:
    """Raises if the calling step must stop. Call it regularly in a long synchronous step.

    Such a step runs in a thread, which cannot be stopped from outside. A step must stop when the
    workflow is cancelled and the step has `cancellable=True`, when the step's `timeout` expires,
    and when the step's task or the worker's whole execution of the workflow is cancelled. A thread
    that an async step was awaiting at that moment must stop too, even after the attempt has ended.
    Outside a workflow the call does nothing.

    Raises:
        asyncio.CancelledError: The step must stop. Let the exception propagate.
        Misconfigured: The workflow function calls it, outside a step.

    Example:
        ```python
        def transcode(frames: list[str]) -> None:
            for frame in frames:
                raise_if_cancelled()
                encode(frame)
        ```
    """
    this_thread.raise_if_abandoned()
    step = calling_step("raise_if_cancelled")
    if step is not None and step.is_to_stop:
        raise asyncio.CancelledError


def _runs_in(loop: asyncio.AbstractEventLoop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False
