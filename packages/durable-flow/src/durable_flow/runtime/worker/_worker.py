"""`Worker` and `serve`: the settings of a worker, and the ways to start a worker."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import KW_ONLY, dataclass, field
from datetime import timedelta
from signal import Signals
from typing import Never, cast

from durable_core import Retry
from durable_core.backend.settings import check_expanded, check_switch, whole_number
from durable_core.backend.urls import StoreUrl
from durable_core.contract import Durable
from durable_core.engines.postponing import Postponement
from durable_core.engines.steps import as_policy, refuse_time_limit
from durable_core.errors import Misconfigured
from durable_core.history.sealing import Sealer
from durable_core.keys import check_duration, check_wait
from durable_core.parsing import signature_of
from durable_flow.runtime._functions.versions import group_by_name
from durable_flow.runtime._introspection.lazy_imports import finish_own_imports
from durable_flow.runtime.client import Store, monotonic_of, open
from durable_flow.runtime.events import Observer, Serving, notify
from durable_flow.runtime.execution import BUDGET
from durable_flow.runtime.run.caching import WorkflowCache
from durable_flow.runtime.worker._features import load_registrations
from durable_flow.runtime.worker._loop.loop import Loop, Stage, TakesTurns
from durable_flow.runtime.worker._loop.queues import ServedQueue, on_view, queue_names, views_of
from durable_flow.runtime.worker._loop.routing import Router, Unrouted, by_name
from durable_flow.runtime.worker._loop.startup import default_worker_name
from durable_flow.runtime.worker._settings import FunctionsOrJobs, WorkflowFunctions
from durable_flow.runtime.worker._shutdown.drain import Grace
from durable_flow.runtime.worker._shutdown.left_threads import LeftThreads
from durable_flow.runtime.worker._shutdown.os_signals import call_on_signals, quiet_interrupt

_RETRY = Retry()
_CACHE = WorkflowCache()


@dataclass(eq=False, repr=False)
class Worker[E]:
    """Runs the workflows of one queue, or of several.

    A worker has a lease on each workflow that it executes, which keeps other workers away until it
    expires. The worker renews its leases, retries failing workflows, and survives an outage of the
    store. Any number of workers may share a store.

    Args:
        durable: The store.
        limit: The maximum number of workflows that the worker executes at the same time.
        budget: How long the worker may keep a workflow from one step to the next, before it counts
            as stuck and another worker can take over. It is 15 minutes by default, and must be at
            least the store's lease. A step gets more time if it has a longer `within=`, or a longer
            `timeout=` and no `within=`.
        retry: The backoff and the number of attempts for a workflow that raises. By default
            `Retry()`, which makes 20 attempts.
        observer: A function that is called in the event loop with the events of
            `durable_flow.runtime.events`.
        give_up_on: Exceptions that fail a workflow permanently. `GiveUp` always does, and so do the
            errors that every replay would raise.
        crashes: How many consecutive times a workflow may crash the process before failing
            permanently.
        grace: How long the workflows that are executing may continue once a shutdown has begun.
            Zero is allowed.
        name: The name that operators see. By default the host, the process id and the version.
        log_messages: With `False`, the log names only the types of errors, because messages may
            hold personal data. With an encrypting codec the log always names only the types.
        cache: Which waiting workflows stay in memory, by default as in `WorkflowCache()`. With
            `None`, every wakeup is a replay.
        queues: The names of the queues to serve, in place of the store's own. They share `limit`,
            `cache` and the store's connections, but each has its own pauses and schedules. When the
            worker has room for another workflow, it prefers the queue of which it is executing the
            fewest workflows.

    Raises:
        ValueError: The budget is shorter than the store's lease, `limit` or `crashes` is below 1,
            or `grace` is negative.
        Misconfigured: The store cannot serve `queues`.

    Example:
        ```python
        worker = Worker(store, limit=10)
        await worker.run({"order": order}, signals=[signal.SIGTERM])
        ```
    """

    durable: Durable[E]
    _: KW_ONLY
    limit: int = 50
    budget: timedelta = BUDGET
    retry: Retry = _RETRY
    observer: Observer | None = None
    give_up_on: Sequence[type[BaseException]] = ()
    crashes: int = 4
    grace: timedelta = timedelta(seconds=30)
    name: str = field(default_factory=default_worker_name)
    log_messages: bool = True
    cache: WorkflowCache | None = _CACHE
    queues: Sequence[str] | None = None

    def __post_init__(self) -> None:
        self.lease: timedelta = self.durable.scheduler.lease
        self.monotonic: Callable[[], float] = monotonic_of(self.durable)
        self.sealer: Sealer = Sealer.of(self.durable)
        self.retry = as_policy(self.retry)
        _check_types(self.cache, self.retry, self.observer, self.name)
        refuse_time_limit(self.retry)
        if getattr(self.retry, "count_lost", False):
            raise ValueError(
                "count_lost is for the retry= of a step or a job: a worker has crashes="
            )
        self.limit = whole_number("limit", self.limit, least=1)
        self.crashes = whole_number("crashes", self.crashes, least=1)
        self.give_up_on = _exception_classes(self.give_up_on)
        check_switch("log_messages", self.log_messages)
        check_duration(self.budget, "budget")
        if self.budget < self.lease:
            raise ValueError(
                f"the budget of a pass is {self.budget}, and must not be shorter than the store's "
                f"lease of {self.lease}"
            )
        if check_wait(self.grace, "grace") != self.grace:
            raise ValueError(f"grace must be between zero and a thousand years, got {self.grace}")
        if self.queues is not None:
            self.queues = queue_names(self.queues)
            for queue in self.queues:
                check_expanded("a name in queues", queue)
            views_of(self.durable, self.queues)  # refuses the store now, and not in `run`
        self._unrouted = Unrouted()
        self.unknown: set[str] = self._unrouted.names
        self.put_off: dict[str, Postponement] = self._unrouted.workflows
        self._drained = False
        self._before_restart: Callable[[], None] | None = None
        self._shares_name = False
        self._burst: TakesTurns | None = None
        self._loop: Loop[E] | None = None
        self._left_threads = LeftThreads(Grace(self.grace))  # replaced at each run

    def __repr__(self) -> str:
        if self._drained:
            state = "drained"
        elif self._loop is None:
            state = "idle"
        else:
            state = "at work"
        return f"<Worker {self.name} {state}, limit {self.limit}, on {self.durable!r}>"

    async def run(
        self, functions: FunctionsOrJobs[E], /, *, signals: Sequence[Signals] = ()
    ) -> None:
        """Runs workflows until `drain()` is called or one of `signals` arrives.

        The worker then takes no more work. The workflows that it is executing get the time of
        `grace`, and one that is still executing after that is requeued without using up an attempt.
        After a signal no further step begins. A second signal, or cancelling this call, requeues
        immediately, and only waits for `at_most_once` steps. A signal that is repeated within a
        second counts once.

        Args:
            functions: The workflow functions, in a list or by name. The name is the part of an id
                before the first `/`. An empty name serves ids without a slash. A `@workflow` may
                also be passed alone.
            signals: The signals that begin a graceful shutdown. Signals work in the main thread
                only.

        Raises:
            Misconfigured: The store raised this error, this worker is already running, or
                `functions` is one function without `@workflow`.
            SchemaMismatch: The store's schema does not fit this code.

        Example:
            ```python
            await Worker(store).run({"order": order}, signals=[signal.SIGTERM, signal.SIGINT])
            ```
        """
        await self._work(functions, signals, settling=False)

    @asynccontextmanager
    async def running(self, functions: FunctionsOrJobs[E], /) -> AsyncGenerator[None]:
        """Runs workflows while the block runs: for an application's lifespan, and for scripts.

        At the end of the block the worker shuts down gracefully, as after `drain`. If the block
        raises, the workflows are requeued immediately. If the worker fails, the block is cancelled
        and the worker's error is raised.

        Args:
            functions: The workflow functions, in a list or in a dict by name, as for `run`.

        Raises:
            Misconfigured: The store raised this error, this worker is already running, or
                `functions` is one function without `@workflow`.
            SchemaMismatch: The store's schema does not fit this code.

        Example:
            ```python
            async with Worker(store).running({"order": order}):
                await start(store, "order/42", 100)
                print(await result(store, "order/42", wait=timedelta(seconds=10)))
            ```
        """
        errors: Sequence[BaseException] = ()  # [RUN-WORK-BESIDE]
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.run(functions))
                yield
                self.drain()
        except BaseExceptionGroup as raised:
            errors = raised.exceptions
        if errors:
            raise errors[0]  # raised outside the handler, so the group is not its context

    async def settle(self, functions: FunctionsOrJobs[E], /) -> None:
        """For tests: runs workflows until none is ready to run, and then returns.

        It does not wait for a workflow that sleeps, waits for a signal, or will be retried later.

        Args:
            functions: The workflow functions, in a list or in a dict by name, as for `run`.

        Raises:
            Misconfigured: This worker is already running, or `functions` is one function without
                `@workflow`. In a memory store, such a function runs every id instead.
            Exception: Whatever the store raises when asked for work.

        Example:
            ```python
            await start(store, "order/42", 100)
            await Worker(store).settle({"order": order})
            ```
        """
        await self._work(functions, (), settling=True)

    def drain(self) -> None:
        """Begins a graceful shutdown.

        `run` takes no more work, and returns once the workflows that it is executing have stopped.

        New steps may still begin in the first fifth of the worker's `grace`, so that short
        workflows finish. The same holds at the end of a `serve` or `Worker.running` block.

        Safe to call from any thread, repeatedly, and before `run`.
        """
        self._drained = True
        if (loop := self._loop) is not None:  # read once, since the caller may be another thread
            loop.drain()

    async def _work(
        self, functions: FunctionsOrJobs[E], signals: Sequence[Signals], *, settling: bool
    ) -> None:
        if self._loop is not None:
            raise Misconfigured(
                "this worker is already running: use one `run` or `settle` at a time"
            )
        load_registrations()
        finish_own_imports()
        each = [on_view(self, view) for view in views_of(self.durable, self.queues)]
        # A job can be called with a `Run`, like a workflow function.
        served = cast("WorkflowFunctions[E]", functions)
        queues = [ServedQueue(one, Router(one, served, self._unrouted)) for one in each]
        queues[0].router.check_functions()
        queues[0].router.let_functions_check()
        loop = self._loop = Loop(
            queues,
            settling=settling,
            has_signals=bool(signals),
            before_restart=self._before_restart,
            burst=self._burst,
            shares_name=self._shares_name,
        )
        self._left_threads = loop.left_threads
        try:
            if self._drained:
                loop.shut_down(Stage.DRAINING)
            with call_on_signals(loop.handle_signal, signals):
                if self.queues is not None:
                    notify(self.observer, Serving(tuple(self.queues)))
                await loop.run()
        finally:
            self._loop = None


@asynccontextmanager
async def serve(
    url: StoreUrl,
    /,
    *functions: FunctionsOrJobs[Never],
    queues: Sequence[str] | None = None,
    **options: object,
) -> AsyncGenerator[Store]:
    """Opens a store and runs a worker on the store while the block runs.

    Ctrl+C ends the program without a traceback.

    Args:
        url: The store's URL, as for `open`.
        *functions: The workflow functions and jobs. Each runs the ids that begin with its name,
            such as `order/42`. A sole function also runs every id without a slash, such as a UUID.
            One list or dict of functions works too, as for `Worker.run`.
        queues: The names of the queues that the worker serves. If you also give the store's option
            `queue`, that queue is served too.
        **options: The store's options, as for `open`. For the worker's options, use
            `Worker.running`.

    Yields:
        The store. With `queues`, what you start on it goes to the queue of the option `queue`, or
        else to the first of `queues`.

    Raises:
        Misconfigured: There is no function, two have the same name, or no store is installed for
            the URL.
        SchemaMismatch: The store's schema does not fit this code.

    Example:
        ```python
        async with serve("sqlite:///shop.db", order) as store:
            await start(store, "order/42", 100)
            print(await result(store, "order/42", wait=timedelta(seconds=10)))
        ```
    """
    # A job can be called with a `Run`, like a workflow function.
    given = cast("Sequence[WorkflowFunctions[Never]]", functions)
    if len(given) == 1 and not callable(given[0]):
        names = by_name(given[0])
    else:
        callables = [one for one in given if callable(one)]
        if len(callables) < len(functions) or not group_by_name(callables):
            raise Misconfigured(
                "serve() takes one function, or several with names of their own: write `serve(url, "
                "order, refund)`"
            )
        names = by_name(callables)
        if len(names) == 1:  # [RUN-SERVE]
            names = {**names, "": next(iter(names.values()))}
    if queues is not None:
        queues = queue_names(queues)
        queues = queue_names([options.setdefault("queue", queues[0]), *queues])
    try:
        opening = open(url, **options)
    except TypeError as error:
        for name in sorted(options.keys() & signature_of(Worker).parameters.keys()):
            error.add_note(
                f"{name}= is an option of Worker, and serve() takes only those of the store: write "
                f"`async with open(url) as store, Worker(store, {name}=...).running(functions):`"
            )
        raise
    with quiet_interrupt():
        async with opening as durable, Worker(durable, queues=queues).running(names):
            yield durable


def _check_types(cache: object, retry: object, observer: object, name: object) -> None:
    if not isinstance(cache, WorkflowCache | None):
        raise TypeError(f"cache must be a WorkflowCache or None, not {cache!r}")
    if not hasattr(retry, "again_in"):
        raise TypeError(f"retry must be a policy such as Retry(attempts=3), not {retry!r}")
    if observer is not None and not callable(observer):
        raise TypeError(f"observer must be a function or None, not {observer!r}")
    if not isinstance(name, str):
        raise TypeError(f"name must be a str, not {name!r}: omit it for the default")


def _exception_classes(given: object) -> tuple[type[BaseException], ...]:
    """Validates `give_up_on` early. A bad value would otherwise raise only at a failure."""
    candidates: Iterable[object] = (given,)
    if isinstance(given, Iterable) and not isinstance(given, str | type):
        candidates = cast("Iterable[object]", given)  # the loop below checks each item
    classes: list[type[BaseException]] = []
    for one in candidates:
        if not (isinstance(one, type) and issubclass(one, BaseException)):
            raise TypeError(
                f"give_up_on has {one!r}, which is not an exception class: write "
                "give_up_on=[ValueError]"
            )
        classes.append(one)
    return tuple(classes)
