"""One pass of a workflow function, and the rules that keep a replay on the recorded path.

The engine records no order. So it allows only programs in which the order cannot matter:

1. The function makes its calls one after the other, or in `asyncio.gather` over bare calls. A
   gather goes on once all have ended, and raises the first failure by position.
2. If the function goes on after a step has raised, the failure is recorded first: see `_failures`.
3. No step begins, and the function does not return, while a result lies ahead: see `_ahead`.

A refusal stays in force for the rest of the pass, whatever the function catches.
"""

import asyncio
import math
import sys
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Coroutine, Generator, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from types import coroutine
from typing import Any, NoReturn, override

from durable_core._engine.ahead import Ahead
from durable_core._engine.failures import Failures
from durable_core._engine.records import Halted, Records
from durable_core._log import log
from durable_core._steps.unawaited import NotAwaited, Unawaited, check_all_awaited
from durable_core.contract import Finished, Wait
from durable_core.errors import (
    DurableError,
    Fenced,
    NeedsFlow,
    Swallowed,
    Unreached,
    suspension,
)
from durable_core.history._retries import next_attempt_due

type Call[T] = Coroutine[Any, Any, T]

running: ContextVar[ActivePass[Any] | None] = ContextVar("durable_small_pass", default=None)
"""The pass whose function or step is running."""
_in_call: ContextVar[bool] = ContextVar("durable_in_call", default=False)


@dataclass(frozen=True, slots=True)
class Request:
    """A call of the run.

    Attributes:
        method: The method of `Run`.
        key: Its name.
        what: Tells whether a later call with this name repeats it.
    """

    method: str
    key: str
    what: object = None

    @property
    def is_step(self) -> bool:
        """Whether it has an effect."""
        return self.method in ("step", "transact")


class ActivePass[E]:
    """Calls a workflow function once.

    Args:
        will_retry: Whether the workflow is retried if the pass ends with an exception.

    Attributes:
        empty_reads: The keys of the reads of the inbox that found nothing, and have no record yet.
        not_awaited: The calls that the function has made, and that have not begun.
        advice: Why the function's exception must not be retried, if a call has followed it.
    """

    def __init__(self, records: Records[E], will_retry: Callable[[Exception], bool]) -> None:
        self.records = records
        self._will_retry = will_retry
        self.workflow = records.workflow
        self.failures = Failures(records)
        self.ahead = Ahead(records)
        self.empty_reads: list[str] = []
        self.not_awaited: NotAwaited = {}
        self.advice = ""
        self._waits: dict[str, Wait] = {}
        self._stop: NeedsFlow | Fenced | Halted | None = None
        self._unbegun: dict[object, Request] = {}  # the calls that were made, and not yet awaited
        self._gathered: set[object] = set()  # the tasks that may each begin one call
        self._task: asyncio.Task[Any] | None = None
        self._timeouts: list[asyncio.Timeout] = []
        self._writing = asyncio.Lock()
        self._around_loop = sys.exception()  # as in `except ImportError: asyncio.run(main())`

    async def execute[T](self, start: Callable[[], Awaitable[T]]) -> Finished[T] | list[Wait]:
        """Returns the function's result, or what it waits for.

        Raises: `NeedsFlow`, `Fenced`, `Swallowed`, `Unreached`, and whatever the function raises.
        """
        try:
            await self.records.refresh_if_old()
            self.ahead.note_history()
            return await self._end(await self._run_function(start))
        except Halted as halted:
            error = halted.error
        raise error

    async def _run_function[T](self, start: Callable[[], Awaitable[T]]) -> asyncio.Task[T]:
        task = self._task = _FunctionTask(self._call_function(start))
        try:
            await asyncio.wait([task])
            self._refuse_own_tasks()
            stop = self._stop
        finally:  # from now on no call begins, not even in the function's `finally`
            self._stop = self._stop or Fenced(self.workflow, self.records.claim.holder.token)
            if task.cancel():
                await asyncio.wait([task])
            if not task.cancelled():
                task.exception()  # or asyncio would log it
        if stop is not None:
            raise stop
        return task

    async def _end[T](self, task: asyncio.Task[T]) -> Finished[T] | list[Wait]:
        if task.cancelled():
            raise DurableError(f"the function of workflow {self.workflow!r} raised CancelledError")
        error = task.exception()
        if self._waits:
            if error is None:
                raise Swallowed(self.workflow, tuple(sorted(self._waits)))
            # A gather that collects exceptions still waits, perhaps for the effect of such a step.
            for unread in filter(self._will_retry, self.failures.errors.values()):
                raise unread
            self.failures.note_return()
            await self.record_what_is_due()
            return list(self._waits.values())
        self.ahead.reach([])
        if error is not None:
            self.advice = self.failures.why_final(error)
            if self.advice and await self.ahead.first() is not None:
                self.advice = ""  # other code got further, so a rollback may mend the workflow
            raise error
        check_all_awaited(self.not_awaited, self.workflow)
        await self.ahead.check("its return")
        self.failures.note_return()
        await self.failures.record_due()
        return Finished(task.result())

    # What `Run` uses

    def call[T](self, request: Request, work: Callable[[], Awaitable[T]]) -> Call[T]:
        """Returns the coroutine of a call, which does `work` if the rules allow it."""
        handled, key = sys.exception(), request.key  # `Unawaited` reads `key`

        async def checked() -> T:
            if is_in_task := asyncio.current_task() is not self._task:
                await sleep(0)  # an eager task starts before the function awaits its gather
            del self._unbegun[made]
            self.not_awaited.pop(key, None)
            self._admit(request)
            if request.is_step and handled not in (None, self._around_loop):
                self.failures.note_handled(handled, key)
            outside = _in_call.set(True)
            try:
                await self.record_what_is_due()
                return await self._perform(request, work)
            except (NeedsFlow, Fenced, Halted) as stop:
                is_left_to_gather = is_in_task and _is_unreached(stop)
                self._stop = self._stop or (None if is_left_to_gather else stop)
                raise
            except asyncio.CancelledError:
                self._note_refusal(f"has cancelled its call {request.key!r}")
                raise
            finally:
                _in_call.reset(outside)

        self._unbegun[made := checked()] = request
        made.__name__ = request.method
        return made

    async def _perform[T](self, request: Request, work: Callable[[], Awaitable[T]]) -> T:
        if request.method != "input":
            self.failures.take_name(request.key, request.what)
        if not (request.is_step or request.method == "awaiting"):  # or it may succeed next time
            return await work()
        self.failures.raise_recorded(request.key)
        try:
            return await work()
        except Exception as error:
            self.failures.note_raised(request.key, error)
            raise

    def suspend(self, wait: Wait) -> NoReturn:
        """Ends the pass at a wait. It is noted here, because `gather` can hide the exception."""
        self._waits[wait.key] = wait
        raise suspension(self.workflow, wait)

    def note_timeout(self, timeout: asyncio.Timeout) -> None:
        """Notes a timeout that the function has begun, which must be over by its next call."""
        self._timeouts.append(timeout)

    def refuse(self, what: str) -> NoReturn:
        """Ends the pass at something that only flow gets right."""
        raise self._note_refusal(what)

    async def record_what_is_due(self) -> None:
        """Fixes what the function has seen without a record, before anything follows from that."""
        async with self._writing:  # the calls of a gather all wait for it
            await self.failures.record_due()
            while self.empty_reads:
                await self.records.note(self.empty_reads[0], None)
                del self.empty_reads[0]

    # The rules

    def _note_refusal(self, what: str) -> BaseException:
        self._stop = self._stop or NeedsFlow(self.workflow, what)
        return self._stop

    def _admit(self, request: Request) -> None:
        if _in_call.get():
            self.refuse(f"calls {request.key!r} inside a step")
        if (task := asyncio.current_task()) in self._gathered:
            return self._gathered.remove(task)
        if task is not self._task:
            self.refuse(f"calls {request.key!r} in a task or a branch of its own")
        self._check_may_go_on()
        return self._note_calls([request])

    def _note_calls(self, requests: Sequence[Request]) -> None:
        while self._timeouts:
            if _is_running(self._timeouts.pop()):  # its timer would not outlive the pass
                self.refuse("makes a call inside a timeout of asyncio")
        self.failures.note_calls([one.key for one in requests if one.method != "input"])
        steps = (one.key for one in requests if one.is_step)
        self.ahead.reach([step for step in steps if not self.failures.is_to_replay(step)])

    def _check_may_go_on(self) -> None:
        if self._stop is not None:
            raise self._stop
        for wait in self._waits.values():  # as in a `finally` that a suspension passes through
            raise suspension(self.workflow, wait)

    def _refuse_own_tasks(self) -> None:
        """Finds the tasks that the function has left behind, whose later calls would be lost."""
        for task in asyncio.all_tasks():
            context = task.get_context()
            if context.get(running) is self and not context.get(_in_call):
                self._note_refusal("has started a task of its own")
                task.cancel()

    async def _call_function[T](self, start: Callable[[], Awaitable[T]]) -> T:
        running.set(self)
        _in_call.set(False)
        try:
            return await self._watch(start().__await__())
        except SystemExit as left:  # asyncio would end the worker
            raise DurableError(f"workflow {self.workflow!r} raised SystemExit({left})") from left

    @coroutine
    def _watch[T](self, function: Generator[Any, Any, T]) -> Generator[Any, Any, T]:
        """Awaits the function, and sees each future that the function awaits."""
        go_on = partial(function.send, None)
        while True:
            try:
                awaited = go_on()
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            try:
                # If asyncio renames this, every gather is refused, and none goes wrong.
                tasks = () if _in_call.get() else getattr(awaited, "_children", ())
                if tasks and all(map(self._request_of, tasks)):
                    yield from self._gather(awaited, tasks).__await__()
                else:
                    yield awaited
            except BaseException as error:
                go_on = partial(function.throw, error)
            else:
                go_on = partial(function.send, None)

    def _request_of(self, task: object) -> Request | None:
        """Returns the call that a task is about to begin, if it runs nothing else."""
        call: object = task.get_coro() if isinstance(task, asyncio.Task) else None
        return self._unbegun.get(call.coroutine) if isinstance(call, Unawaited) else None

    async def _gather(
        self, all_of: asyncio.Future[Any], tasks: Sequence[asyncio.Task[Any]]
    ) -> None:
        """Lets the calls of a `gather` run, and waits for all of them, even if one raises."""
        try:
            self._check_may_go_on()
            self._note_calls(list(filter(None, map(self._request_of, tasks))))
            self._gathered = set(tasks)
            await asyncio.wait([all_of, *tasks])
        except BaseException:
            for task in tasks:
                task.cancel()
            await asyncio.wait([all_of, *tasks])
            all_of.exception()  # or asyncio would log it
            raise
        raised = [task.exception() for task in tasks if not task.cancelled()]
        failure = next((one for one in raised if isinstance(one, Exception)), None)
        is_collecting = all_of.exception() is None
        if failure is not None and not is_collecting and self._stop is None:
            for key in self._waits:  # the function goes on without the calls that have not ended
                if next_attempt_due(self.records.values, key) is not None:
                    log.warning("%s: a failure beside step %r ends its retries", self.workflow, key)
            self._waits.clear()
            raise failure
        self._stop = self._stop or next((one for one in raised if isinstance(one, Halted)), None)
        self._check_may_go_on()


def _is_unreached(stop: BaseException) -> bool:
    return isinstance(stop, Halted) and isinstance(stop.error, Unreached)


def _is_running(timeout: asyncio.Timeout) -> bool:
    with suppress(RuntimeError):  # its block has ended
        timeout.reschedule(timeout.when())
        return True
    return False


class _FunctionTask[T](asyncio.Task[T]):
    """The task of a workflow function, which notices `asyncio.timeout` and `wait_for`."""

    @override
    def cancelling(self) -> int:
        """A timeout asks this as it begins. So do libraries such as httpx, as they close."""
        asking = sys._getframe(1).f_locals.get("self")
        active = None if _in_call.get() else running.get()
        if active is not None and isinstance(asking, asyncio.Timeout):
            active.note_timeout(asking)
        elif active is not None and getattr(asking, "deadline", math.inf) != math.inf:
            active.refuse("uses a timeout of anyio")
        return super().cancelling()


def refuse_in_small_engine(function: str) -> None:
    """For the functions of flow that would quietly do nothing in a step of this engine."""
    if (active := running.get()) is not None:
        active.refuse(f"calls `{function}`")
