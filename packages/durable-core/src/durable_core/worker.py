"""`Worker` and `serve`: take the workflows that are due, and run a pass of each."""

import asyncio
import os
import socket
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from functools import partial
from typing import Never, cast

from durable_core import keys
from durable_core._backoff import Retry, as_policy, refuse_time_limit, while_store_is_away
from durable_core._engine.foreign import refuse_counted_limits
from durable_core._engine.turn import ActiveTurn, WorkerState
from durable_core._log import enable_loggers, log
from durable_core._marks import needs_restart
from durable_core._open import Store, open
from durable_core._resume import WorkflowFunction, check_function, execute_pass
from durable_core.backend._lookups import monotonic_of
from durable_core.backend.urls import StoreUrl
from durable_core.contract import Durable, Turn
from durable_core.engines.claim import BUDGET, Claim
from durable_core.engines.postponing import Postponements, wake_postponed
from durable_core.errors import Misconfigured, SchemaMismatch

__all__ = ["Worker", "serve"]

type _Named[E] = Mapping[str, WorkflowFunction[E, object]]
type _Functions[E] = _Named[E] | Sequence[WorkflowFunction[E, object]]

_RETRY = Retry()
_GRACE = timedelta(seconds=30)
_STARTUP_SECONDS = 1.0


class Worker[E]:
    """Runs the workflows of a store's queue. Any number of workers may share a store.

    The part of an id before the first `/` selects the function: by its name in a list, or by its
    key in a dict. The key `""` takes the ids without a slash.

    Args:
        store: The store.
        limit: How many workflows the worker runs at a time, at most.
        budget: How long a step may take. One that takes longer is cancelled, at the latest after
            twice the budget and two leases, and counts as a failed attempt of its workflow. A
            thread cannot be cancelled, so its workflow fails permanently, and the process can end
            without it. But Python waits at its exit for `asyncio.to_thread`, so write blocking code
            as a plain `def` step.
        retry: The backoff and the number of attempts for a workflow that raises.
        grace: How long the running workflows may continue at the end of `running`.

    Example:
        ```python
        async with open("sqlite:///shop.db") as store:
            await Worker(store, limit=10).run([order, refund])
        ```
    """

    def __init__(
        self,
        store: Durable[E],
        *,
        limit: int = 50,
        budget: timedelta = BUDGET,
        retry: Retry = _RETRY,
        grace: timedelta = _GRACE,
    ) -> None:
        self._store = store
        self._lease = store.scheduler.lease
        self._limit = limit
        self._budget = budget
        self._retry = as_policy(retry)
        self._grace = keys.check_wait(grace, "grace")
        self._check_options()
        self._name = f"{socket.gethostname()}:{os.getpid()} core"
        self._monotonic = monotonic_of(store)
        self._postponements = Postponements()
        self._turns: dict[asyncio.Task[None], ActiveTurn[E]] = {}

    def _check_options(self) -> None:
        refuse_counted_limits(self._store)
        keys.check_limit(self._limit)
        keys.check_duration(self._budget, "budget")
        if not hasattr(self._retry, "again_in") or getattr(self._retry, "count_lost", False):
            raise TypeError(f"retry must be a Retry without count_lost, not {self._retry!r}")
        refuse_time_limit(self._retry)

    async def run(self, functions: _Functions[E], /) -> None:
        """Runs workflows until this call is cancelled, and then requeues those that are running.

        An async step is cancelled. The call waits for a synchronous one, within its `budget`.

        Raises:
            Misconfigured: One of `functions` is no plain `async def`, or the store is closed.
            SchemaMismatch: The store's schema does not fit this code.
        """
        named = _by_name(functions)
        async with self._requeuing():
            await self._take_turns(named)

    @asynccontextmanager
    async def running(self, functions: _Functions[E], /) -> AsyncGenerator[None]:
        """Runs workflows while the block runs: for an application's lifespan, and for scripts.

        At the end of the block, the running workflows get the time of `grace`. If the block raises,
        they are requeued immediately. If the worker fails, the block is cancelled.
        """
        named = _by_name(functions)
        errors: Sequence[BaseException] = ()
        async with self._requeuing():
            try:
                async with asyncio.TaskGroup() as group:
                    taking = group.create_task(self._take_turns(named))
                    yield
                    taking.cancel()
            except BaseExceptionGroup as raised:
                errors = raised.exceptions
            if errors:
                # Raised outside the `except` block, so that the group does not become its context.
                raise errors[0]
            await self._wait_at_shutdown(self._grace)

    async def settle(self, functions: _Functions[E], /) -> None:
        """For tests: runs workflows until none is ready to run.

        It does not wait for a workflow that sleeps, waits for a signal, or is retried later.
        """
        named = _by_name(functions)
        async with self._requeuing():
            state = self._new_state(named, settling=True)
            while await self._begin_turns(state, named, wait=timedelta(0)):
                await self._wait_for_turns()

    def _new_state(self, named: _Named[E], *, settling: bool = False) -> WorkerState[E]:
        return WorkerState(
            self._store, self._name, named, self._retry, self._postponements, settling=settling
        )

    async def _take_turns(self, named: _Named[E]) -> None:
        state = self._new_state(named)
        with suppress(Exception):  # a postponed workflow becomes due by itself too
            async with asyncio.timeout(_STARTUP_SECONDS):
                await wake_postponed(self._store, partial(_find_function, named=named))
        failures = 0
        while True:
            if len(self._turns) >= self._limit:
                await asyncio.wait(self._turns, return_when=asyncio.FIRST_COMPLETED)
                continue
            try:
                await self._begin_turns(state, named, wait=self._lease / 3)
                failures = 0
            except Exception as error:
                if isinstance(error, (Misconfigured, SchemaMismatch)) or needs_restart(error):
                    raise
                state.note_outage()
                failures += 1
                if failures == 1:
                    log.warning("the store is unavailable (%s): retrying", type(error).__name__)
                await sleep(while_store_is_away(self._lease).delay(failures).total_seconds())

    async def _begin_turns(
        self, state: WorkerState[E], named: _Named[E], wait: timedelta
    ) -> Sequence[Turn]:
        """Takes as many due workflows as there is room for, and begins a task for each."""
        enable_loggers()
        room = self._limit - len(self._turns)
        # Claim twice what a step may take: a step can begin with only half of the claim's budget
        # left, and is stopped up to one lease before that ends.
        budget = 2 * (self._budget + self._lease)
        sent = self._monotonic()
        turns = await self._store.begin(wait, budget, limit=room, worker=self._name)
        arrived = self._monotonic()
        for turn in turns:
            claim = Claim(turn.holder, budget, self._lease, self._monotonic, sent, arrived)
            function = _find_function(turn.holder.workflow, named)
            execute = None if function is None else partial(execute_pass, function=function)
            active = ActiveTurn(state, turn, claim, execute)
            task = asyncio.create_task(active.see_through())
            self._turns[task] = active
            task.add_done_callback(self._turns.pop)
        return turns

    async def _wait_for_turns(self, most: timedelta | None = None) -> None:
        if self._turns:
            await asyncio.wait(self._turns, timeout=None if most is None else most.total_seconds())

    async def _wait_at_shutdown(self, most: timedelta | None = None) -> None:
        async with asyncio.TaskGroup() as group:
            for active in list(self._turns.values()):
                group.create_task(active.excuse())
            await self._wait_for_turns(most)

    @asynccontextmanager
    async def _requeuing(self) -> AsyncGenerator[None]:
        """At the end of the block, stops the running passes, and requeues their workflows."""
        try:
            yield
        finally:
            for active in self._turns.values():
                active.stop()
            # No timeout is needed: the budget and the store's own timeouts bound each turn.
            await self._wait_at_shutdown()


@asynccontextmanager
async def serve(
    url: StoreUrl,
    /,
    *functions: WorkflowFunction[Never, object] | _Functions[Never],
    **options: object,
) -> AsyncGenerator[Store]:
    """Opens a store, and runs a worker on it while the block runs.

    Args:
        url: The store's URL, as for `open`.
        *functions: The workflow functions, or one list or dict of them as for a `Worker`. A sole
            function also runs every id without a slash.
        **options: The store's options, as for `open`. For the worker's, use `Worker.running`.

    Example:
        ```python
        async with serve("sqlite:///shop.db", order) as store:
            await start(store, "order/42", 100)
            print(await result(store, "order/42", wait=timedelta(seconds=10)))
        ```
    """
    is_collection = len(functions) == 1 and not callable(functions[0])
    # `_by_name` checks the types.
    given = cast("_Functions[Never]", functions[0] if is_collection else functions)
    named = dict(_by_name(given))
    if len(functions) == 1 and not is_collection:
        (named[""],) = named.values()
    async with open(url, **options) as store, Worker(store).running(named):
        yield store


def _by_name[F](functions: Mapping[str, F] | Sequence[F]) -> Mapping[str, F]:
    given: object = functions
    if callable(given):
        check_function(given)
        raise Misconfigured("a worker takes a list of functions, even of one, or a dict by name")
    if isinstance(functions, Mapping):
        named = dict(functions)
    else:
        named = {getattr(function, "__name__", ""): function for function in functions}
    for function in named.values():
        check_function(function)
    is_unnamed = "" in named and not isinstance(functions, Mapping)
    if not named or is_unnamed or len(named) < len(functions):
        raise Misconfigured("a worker needs functions with names of their own, or a dict by name")
    return named


def _find_function[F](workflow: str, named: Mapping[str, F]) -> F | None:
    # A schedule's id has no slash, but must not go to the function for ids without one.
    if workflow.startswith(keys.OWN_WORKFLOWS):
        return None
    name, slash, _ = workflow.partition("/")
    return named.get(name) or (None if slash else named.get(""))
