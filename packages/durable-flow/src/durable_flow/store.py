"""`current_store`: the store of the worker that runs a step."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from concurrent.futures import CancelledError
from typing import TYPE_CHECKING, cast

from durable_core import Store
from durable_core.errors import DurableError, Misconfigured
from durable_flow._bridge.other_loop import InOtherLoop
from durable_flow._bridge.store_thread import StoreThread, is_in_event_loop, refuse_event_loop
from durable_flow.blocking import BlockingClient
from durable_flow.context._carry import carry_in_attempt, steps_carry
from durable_flow.jobs._current import eager_client
from durable_flow.joining._joiner import Joiner
from durable_flow.runtime._interface.steps import calling_step

__all__ = ["current_store"]


if TYPE_CHECKING:

    class _StoreOrClient(BlockingClient, Store):  # type: ignore[misc] # pyright: ignore[reportIncompatibleMethodOverride]
        """Both a store and a client, since no type can say whether the caller is async."""


def current_store() -> "_StoreOrClient":  # noqa: UP037 - or `inspect.signature` would raise
    """Returns the worker's store in a step or a job, to signal, send to or start other workflows.

    Every call is a separate commit, even in a transactional step, so a failover can lose the call
    while the step stays recorded. To commit both together, join the step's transaction, as below.
    Without that, a step that runs again repeats its calls, so give each signal and message `once=`,
    and each start a fixed key.

    A start goes to the worker's queue unless the start has `queue=`, and inherits
    `current_step().context`. If that dict is empty, the start gets one from the `carry=` of the
    job's client, or from Django's setting `CARRY`.

    In a test with `eager` there is no worker, and the result is the store of the job's client.

    Returns:
        A `Store` in async code, and a `BlockingClient` on that store in a plain function. Do not
        close the store, or keep the store beyond the step.

    Raises:
        Misconfigured: The caller is not a step or a job, or you run the workflow with `resume`,
            without `durable=store`.

    Example:
        ```python
        @transactional(async_sessions)
        async def confirm(session: AsyncSession, key: int) -> None:
            await order.signal(joined(current_store(), session), key, "paid", True)


        @transactional(sessions)
        def confirm_blocking(session: Session, key: int) -> None:
            current_store().joined(session).signal(order, key, "paid", True)
        ```
    """
    return cast("_StoreOrClient", _store_for_caller())


def _store_for_caller() -> object:
    # The cast holds because the client of every job is a `BlockingClient`.
    client = cast("BlockingClient | None", eager_client())
    if is_in_event_loop():
        carry_in_attempt(steps_carry.get())
    if client is None:
        store, loop = _of_worker()
        if is_in_event_loop() and asyncio.get_running_loop() is loop:
            return store
        client = _WorkersClient(_WorkersLoop(store, loop))
    if not is_in_event_loop():
        return client
    thread = client._thread  # pyright: ignore[reportPrivateUsage]
    return InOtherLoop(thread.store, thread)


def _of_worker() -> tuple[Store, asyncio.AbstractEventLoop]:
    if (step := calling_step("current_store")) is None:
        raise Misconfigured(
            "current_store() was called outside a step or a job: use your own store or client. To "
            "test a step function, run its workflow under a worker"
        )
    if (store := step.notes.claim.store) is None:
        raise Misconfigured(
            "current_store() needs the whole store, and this pass has only a checkpointer: run the "
            "workflow under a worker, or call resume(..., durable=store)"
        )
    return cast("Store", store), step.loop  # the store that the worker was given


class _WorkersLoop(StoreThread):
    """Makes the calls of a blocking client in the worker's event loop, and opens nothing."""

    def __init__(self, store: Store, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__("", {})
        self._store = store
        self._loop = loop
        self._process = os.getpid()

    @property
    def store(self) -> Store:
        return self._store

    def call[T](
        self,
        function: Callable[[Store], Awaitable[T]],
        *,
        only_reads: bool = False,
        waits: bool = False,
    ) -> T:
        async def call() -> T:
            return await function(self._store)

        refuse_event_loop(always=True)
        if os.getpid() != self._process or not self._loop.is_running():
            raise Misconfigured(
                "the client from current_store() is used where its worker does not run: make a "
                "BlockingClient of your own"
            )
        try:
            return asyncio.run_coroutine_threadsafe(call(), self._loop).result()
        except CancelledError:
            raise DurableError("the worker has stopped during this call") from None


class _WorkersClient(BlockingClient):
    def __init__(self, thread: _WorkersLoop) -> None:
        super().__init__("", carry=steps_carry.get())
        self._thread = thread
        self._joiner = Joiner(thread)
