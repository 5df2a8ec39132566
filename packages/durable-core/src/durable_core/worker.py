"""The worker: takes workflows that are due, runs their bodies, and tells the store how each pass
ended.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import KW_ONLY, dataclass, field
from datetime import timedelta
from signal import Signals
from typing import TYPE_CHECKING, Generic, Never

from durable_core._backoff import Retry
from durable_core._engine.passes import BUDGET
from durable_core._worker.loop import Loop, Stage
from durable_core._worker.signals import quiet_interrupt, signals_call
from durable_core._worker.startup import name_of_process
from durable_core._worker.turn import Body
from durable_core.client import Store, monotonic_of, open
from durable_core.contract import Durable, E
from durable_core.deprecation import current_store, former_argument, former_names
from durable_core.errors import Misconfigured, shortened
from durable_core.events import Observer
from durable_core.keys import check_duration, check_limit, check_wait
from durable_core.sealing import Sealer

__all__ = ["Retry", "Worker", "serve"]


_GRACE = timedelta(seconds=30)
_RETRY = Retry()


@former_argument("lapses_alone", "crashes")
@dataclass(eq=False, repr=False)
class Worker(Generic[E]):
    """Advances the workflows of one queue.

    At most `limit` passes run at once. `budget` is how long a pass may hold its workflow between
    two steps, at least a lease. `retry` says when what failed is tried again; `give_up_on` are
    exceptions that are never tried again, besides `GiveUp` and what every pass would raise. After
    `crashes` a workflow is given up, see RUN-WORK-SUSPECT. `grace` is how long a drained worker
    lets its passes go on. `observer` is called with the events of `durable_core.events`, in the
    event loop. `name` is what operators see, by default host, process and version. With
    `log_messages=False` the log names only the types of errors, because messages may hold personal
    data. It always does so with an encrypting codec.

    [RUN-WORK] The part of an id before the first `/`, or all of it, names the body. Turns are
        renewed three times per liveness window; a body whose claim is lost ends within a third of
        it. The worker survives an outage of the store. A body's `CancelledError`, or any other
        `BaseException` but `KeyboardInterrupt`, is that body's failure.
    [RUN-WORK-RETRY] A failure is tried again, with exponential backoff and jitter, up to a limit of
        failures in a row; then the workflow is given up with the reason, in at most 4 000
        characters. After a pass that recorded anything new the count begins at one. `GiveUp`,
        `give_up_on`, errors that every pass would raise and mistakes in the code are never tried
        again. Nor is an exception group that contains only such errors.
    [RUN-WORK-SUSPECT] When a workflow has lapsed twice in a row, `began:` and the token are
        recorded before its body runs. Such a pass counts as a crash if it records nothing and is
        never answered, although the store is reachable. After `crashes` in a row the workflow is
        given up; lapses alone never cause that. A worker runs only one crashed workflow at a time,
        and only after it has survived without that workflow: for a third of a lease, and four times
        as long after each further crash, up to 64 times. So an application that always crashes
        within five leases of its start gives no workflow up.
    [RUN-WORK-UNKNOWN] A workflow whose name has no body is left to other workers, and never given
        up. The catalog shows it as one that is tried again, with the reason, unless it has
        failed before: then that reason stays. It comes back after a moment, later after a minute,
        and as soon as a new worker that has the body has room. If its last worker died, it is only
        handed back, and only the log says why: so its count of crashes is kept.
    [RUN-WORK-LOG] Without any logging configured, the first failure of a kind prints the workflow,
        the attempt, the step, the error, its line and the next try, and the traceback without the
        frames of this library. A name without a body, a store that is unreachable and a worker that
        ends are logged as well. Values of steps never are.
    [RUN-WORK-UNREAD] A body whose last look at its inbox found nothing runs once more when a
        message has come since. If any other body ends with unread messages, that is logged.
    [RUN-WORK-HELD] At its start a worker logs until when workflows are still held by dead processes
        of its machine.

    Raises: `ValueError` for a budget shorter than the store's lease, a limit or crashes below 1,
    durations of zero or less; a grace time of zero is allowed.
    """

    durable: Durable[E]
    _: KW_ONLY
    limit: int = 50
    budget: timedelta = BUDGET
    retry: Retry = _RETRY
    observer: Observer | None = None
    give_up_on: Sequence[type[BaseException]] = ()
    crashes: int = 4
    grace: timedelta = _GRACE
    name: str = field(default_factory=name_of_process)
    log_messages: bool = True

    def __post_init__(self) -> None:
        self.durable = current_store(self.durable)
        self.lease: timedelta = self.durable.scheduler.lease
        self.monotonic: Callable[[], float] = monotonic_of(self.durable)
        self.sealer: Sealer = Sealer.of(self.durable)
        check_limit(self.limit)
        check_limit(self.crashes, "crashes")
        check_duration(self.budget, "budget")
        if self.budget < self.lease:
            raise ValueError(
                f"the budget of a pass is {self.budget}, and must not be shorter than the store's "
                f"lease of {self.lease}"
            )
        if check_wait(self.grace, "grace") != self.grace:
            raise ValueError(
                f"grace must be between zero and a thousand years, and is {self.grace}"
            )
        self.unknown: set[str] = set()  # names that have no body here
        # their workflows: since when, and until when
        self.put_off: dict[str, tuple[float, float]] = {}
        self._drained = False
        self._loop: Loop[E] | None = None

    def __repr__(self) -> str:
        state = "drained" if self._drained else "idle" if self._loop is None else "at work"
        return f"<Worker {self.name} {state}, limit {self.limit}, on {self.durable!r}>"

    async def run(
        self, bodies: Mapping[str, Body[E]] | Body[E], /, *, signals: Sequence[Signals] = ()
    ) -> None:
        """Works until `drain()`, or one of `signals`, and returns once everything is answered.

        `bodies` are the bodies by name, with an empty name for ids without a slash, or one function
        for all ids.

        [RUN-WORK-DRAIN] Nothing more is taken; passes go on for the grace time and are handed back
            at its end, as the same attempt. A second signal hands back at once, and so does a
            cancellation, which is raised afterwards; then only a step that is `at_most_once` is
            waited for, within the grace time: a third signal or second cancellation ends that too.
            Signal handlers are set, and put back, only for `signals`; outside the main thread there
            are none.
        [RUN-WORK-BOUNDARY] After a signal no step begins: a workflow is handed back when its
            running steps have ended. After `drain()` steps still begin in the first fifth of the
            grace time, so that short workflows finish, unless the time left is less than the step's
            `within` or, without that, than twice the slowest step of the pass.
        [RUN-WORK-THREADS] A step with `in_thread` begins when it has a thread; a function that is
            cancelled before then never runs. When a step's `timeout` cannot stop it, the log says
            so while it still runs.

        Raises: `Misconfigured` and `SchemaMismatch` when the store does, and for a worker that runs
        already.
        """
        await self._work(bodies, signals, settling=False)

    @asynccontextmanager
    async def running(self, bodies: Mapping[str, Body[E]] | Body[E], /) -> AsyncGenerator[None]:
        """Works while the block runs, and drains at its end: for an application's lifespan, and for
        scripts.

        Clauses: [RUN-WORK-DRAIN]

        If the block raises, the workflows are handed back at once.

        [RUN-WORK-BESIDE] When the worker ends because of an error, the block is cancelled, and the
            error is raised in its place.

        Raises: as `run`.
        """
        errors: Sequence[BaseException] = ()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.run(bodies))
                yield
                self.drain()
        except BaseExceptionGroup as raised:
            errors = raised.exceptions
        if errors:
            raise errors[0]  # out here, so that it does not come with the group

    async def settle(self, bodies: Mapping[str, Body[E]] | Body[E], /) -> None:
        """Works until nothing is due; what becomes due later is not waited for.

        For tests. [RUN-SETTLE]

        Raises: what the store raises, and `Misconfigured` for a worker that runs already.
        """
        await self._work(bodies, (), settling=True)

    def drain(self) -> None:
        """Makes `run` stop taking work and return.

        Safe from any thread, repeatedly, and before `run`. [RUN-WORK-DRAIN]
        """
        self._drained = True
        if (loop := self._loop) is not None:  # read once: this may be another thread
            loop.drain()

    async def _work(
        self, bodies: Mapping[str, Body[E]] | Body[E], signals: Sequence[Signals], *, settling: bool
    ) -> None:
        if self._loop is not None:
            raise Misconfigured("this worker runs already: one `run` or `settle` at a time")
        if not callable(bodies) and not hasattr(bodies, "keys"):
            raise Misconfigured(
                f"a worker takes one function, or a dict of functions such as {{'order': order}}, "
                f"and not {shortened(bodies)}"
            )
        self._loop = loop = Loop(self, bodies, settling=settling)
        try:
            if self._drained:
                loop.end(Stage.DRAINING)
            with signals_call(loop.end, signals):
                await loop.run()
        finally:
            self._loop = None


@asynccontextmanager
async def serve(url: str, /, *bodies: Body[Never], **options: object) -> AsyncGenerator[Store]:
    """Opens a store, and lets workflows run there while the block runs: a whole program in one
    `async with`.

    [RUN-SERVE] Each body serves the ids that begin with its name, as in `order/42`; a single one
        also serves every id without a slash, such as a UUID. What begins with another name is
        left alone: it may belong to another program. Ctrl+C ends the program without a traceback.
        The options are those of `open`.

    Raises: as `open` and `Worker.running`; `Misconfigured` when several bodies have one name.
    """
    names = {getattr(body, "__name__", ""): body for body in bodies}
    if len(names) < len(bodies) or not bodies or not all(map(callable, bodies)):
        raise Misconfigured(
            "serve() takes one function, or several with names of their own: write `serve(url, "
            "order, refund)`"
        )
    if len(bodies) == 1:
        names[""] = bodies[0]
    with quiet_interrupt():
        async with open(url, **options) as durable, Worker(durable).running(names):
            yield durable


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = former_names(__name__, "durable_core._compat.names")
