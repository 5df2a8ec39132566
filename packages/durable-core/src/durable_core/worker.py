"""`Worker` and `serve`: take the workflows that are due, and run a pass of each.

The store does the hard part. `begin` takes, claims and loads in one call, and each way to end a
turn releases and acknowledges in one call.
"""

import asyncio
import os
import socket
import time
from asyncio.tasks import sleep
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from functools import partial
from typing import Any

from durable_core import keys
from durable_core._backoff import SOON, Retry, report_if_stuck, while_store_is_away
from durable_core._details import details_of
from durable_core._engine.active_pass import ActivePass
from durable_core._engine.records import ForeignHistory, Halted, Records
from durable_core._failure_report import MAX_REASON, leaves, reason_of, trace_of
from durable_core._introspection.tracebacks import innermost_file
from durable_core._log import log
from durable_core._open import Store, open
from durable_core._outcomes import Sleeping, folded
from durable_core._steps.storing import store_details
from durable_core.backend.urls import StoreUrl
from durable_core.client import refuse_counted_limits
from durable_core.contract import Durable, Failed, Finished, Turn, Wait
from durable_core.engines.claim import BUDGET, Claim
from durable_core.errors import (
    SAME_EVERY_PASS,
    Fenced,
    GiveUp,
    Misconfigured,
    NeedsFlow,
    NotParsed,
    SchemaMismatch,
    Unread,
)
from durable_core.history._details import as_field, as_noted, details_key
from durable_core.history._formats import count_numbered
from durable_core.history._retries import last_attempt
from durable_core.history.sealing import Sealer
from durable_core.run import Body, check_body, execute

__all__ = ["Worker", "serve"]

type Functions[E] = Mapping[str, Body[E, object]] | Sequence[Body[E, object]]

_MOST_LAPSES = 20
_RETRY = Retry()
_PUT_OFF = timedelta(seconds=10)  # for a workflow that another worker has to run
_GRACE = 30  # seconds for the passes that are running at the end of a block


class Worker[E]:
    """Runs the workflows of a store's queue. Any number of workers may share a store.

    Args:
        durable: The store.
        limit: How many workflows the worker runs at a time, at most.
        budget: How long a pass may keep a workflow from one step to the next.
        retry: When a workflow that raises is retried, and how often in a row.
    """

    def __init__(
        self,
        durable: Durable[E],
        *,
        limit: int = 50,
        budget: timedelta = BUDGET,
        retry: Retry = _RETRY,
    ) -> None:
        refuse_counted_limits(durable)
        self.durable = durable
        self.limit = limit
        self.budget = budget
        self.retry = retry
        self.name = f"{socket.gethostname()}:{os.getpid()} core"
        self._lease = durable.scheduler.lease
        self.sealer = Sealer.of(durable)
        self._turns: set[asyncio.Task[None]] = set()

    async def run(self, functions: Functions[E], /) -> None:
        """Runs workflows until this call is cancelled, and then requeues those that are running.

        The part of an id before the first `/` selects the function, by its name or its key.
        """
        try:
            await self._take_turns(_by_name(functions), settling=False)
        finally:
            await self._requeue()

    async def settle(self, functions: Functions[E], /) -> None:
        """For tests: runs workflows until none is ready to run."""
        try:
            await self._take_turns(_by_name(functions), settling=True)
        finally:
            await self._requeue()

    @asynccontextmanager
    async def running(self, functions: Functions[E], /) -> AsyncGenerator[None]:
        """Runs workflows while the block runs. At its end, running passes get 30 seconds."""
        named = _by_name(functions)
        try:
            async with asyncio.TaskGroup() as group:
                taking = group.create_task(self._take_turns(named, settling=False))
                yield
                taking.cancel()
            if self._turns:
                await asyncio.wait(self._turns, timeout=_GRACE)
        except BaseExceptionGroup as raised:
            raise raised.exceptions[0] from None
        finally:
            await self._requeue()

    async def _requeue(self) -> None:
        for task in self._turns:
            task.cancel()
        if self._turns:
            await asyncio.wait(self._turns)

    async def _take_turns(self, named: Mapping[str, Body[E, object]], *, settling: bool) -> None:
        wait = timedelta(0) if settling else self._lease / 3
        failures = 0
        while True:
            sent, was_idle = time.monotonic(), not self._turns
            room = self.limit - len(self._turns)
            try:
                taken = await self.durable.begin(wait, self.budget, limit=room, worker=self.name)
            except Exception as error:
                if settling or isinstance(error, (Misconfigured, SchemaMismatch)):
                    raise
                if (failures := failures + 1) == 1:
                    log.warning("the store does not answer: %s", type(error).__name__)
                await sleep(while_store_is_away(self._lease).delay(failures).total_seconds())
                continue
            failures = 0
            for turn in taken:
                body = _function_for(turn.holder.workflow, named)
                claim = Claim(
                    turn.holder, self.budget, self._lease, time.monotonic, sent, time.monotonic()
                )
                task = asyncio.create_task(_Turn(self, turn, claim).run(body))
                self._turns.add(task)
                task.add_done_callback(self._turns.discard)
            if settling and not taken and was_idle:
                return
            if len(self._turns) >= self.limit or (settling and not taken and self._turns):
                await asyncio.wait(self._turns, return_when=asyncio.FIRST_COMPLETED)


class _Turn[E]:
    """Runs a pass under heartbeats, and tells the store how the pass has ended."""

    def __init__(self, worker: Worker[E], turn: Turn, claim: Claim) -> None:
        self._store = worker.durable
        self._sealer = worker.sealer
        self._retry = worker.retry
        self._turn = turn
        self._claim = claim
        self._workflow = turn.holder.workflow
        self._active: ActivePass[E] | None = None
        self._is_lost = False

    async def run(self, body: Body[E, object] | None) -> None:
        work = asyncio.create_task(self._work(body))
        try:
            await self._send_heartbeats(work)
            self._is_lost = not work.done()
        finally:
            if work.cancel():
                await asyncio.wait([work])
        if not work.cancelled() and (error := work.exception()) is not None:
            # the lease expires, and the workflow is delivered again
            log.warning("%s: the store missed the end of a pass: %r", self._workflow, type(error))

    async def _send_heartbeats(self, work: asyncio.Task[None]) -> None:
        """Returns when the work has ended, or the claim is lost."""
        interval = self._claim.alive.total_seconds() / 3
        while not (await asyncio.wait([work], timeout=interval))[0]:
            sent = time.monotonic()
            with suppress(Exception):  # the store is away: see below for how long
                async with asyncio.timeout(interval):
                    if (renewed := await self._store.renew(self._turn)) is None:
                        return
                self._turn = renewed
                self._claim.confirm(sent)
            if self._claim.window_left <= 0:
                return

    async def _work(self, body: Body[E, object] | None) -> None:
        try:
            if body is None:
                return await self._put_off("this worker has no function for it")
            if self._turn.delivery.lapses >= _MOST_LAPSES:
                raise GiveUp(f"its worker has died {_MOST_LAPSES} times in a row")
            await self._advance(body)
        except ForeignHistory as refused:
            await self._put_off(str(refused))
        except Fenced:
            await self._store.hand_back(self._turn, SOON)
        except asyncio.CancelledError:
            if self._is_lost:  # it counts, or a step that outlasts the budget would run forever
                await self._fail(TimeoutError("the pass has lost its claim, or spent its budget"))
            else:
                await self._store.hand_back(self._turn, timedelta(0))
            raise
        except (Exception, NeedsFlow) as error:
            await self._fail(error)

    async def _advance(self, body: Body[E, object]) -> None:
        loaded = self._turn.records
        while True:
            records = Records(self._store.checkpointer, self._claim, loaded)
            self._active = ActivePass(records, lambda error: self._again_in(error) is not None)
            ended = await execute(self._active, body)
            if not isinstance(ended, Finished):
                due = outcome.due if isinstance(outcome := folded(ended), Sleeping) else None
                waiting, reason = self._sealer.seal_waits(ended), self._why_retrying(records, ended)
                pause = partial(self._store.pause, self._turn, due, waiting=waiting, reason=reason)
                return await self._claim.insist(None, pause)
            with suppress(Unread):  # a message has just come, so the function runs once more
                seen = max(records.inbox(), default="")
                finish = partial(self._store.finish, self._turn, ended.value, seen=seen)
                await self._claim.insist(None, finish)
                return None
            loaded = None

    def _why_retrying(self, records: Records[E], waits: Sequence[Wait]) -> str | None:
        for wait in waits:
            if (attempt := last_attempt(records.values, wait.key)) and attempt.due is not None:
                label = f"step {wait.key!r}: {attempt.kind}: "
                return self._sealer.seal(label + attempt.message, label)
        return None

    async def _put_off(self, reason: str) -> None:
        """Leaves the workflow to another worker. It keeps its records and its attempts."""
        log.error("%s is put off: %s", self._workflow, reason)
        await self._store.fail(self._turn, reason, _PUT_OFF, attempt=self._turn.delivery.attempt)

    def _count_failures(self) -> int:
        """Counts the failures in a row: no expired leases, none before the last progress."""
        if self._active is not None and self._active.records.has_written:
            return 1
        return max(1, self._turn.delivery.attempt - self._turn.delivery.lapses)

    def _again_in(self, error: BaseException) -> timedelta | None:
        is_final = all(map(_would_recur, leaves(error)))
        return None if is_final else self._retry.again_in(self._count_failures(), error)

    async def _fail(self, error: BaseException) -> None:
        active, failures = self._active, self._count_failures()
        reason, again_in = reason_of(error), self._again_in(error)
        if again_in is not None and active is not None and active.advice:
            reason = f"{reason[: MAX_REASON - len(active.advice) - 2]}. {active.advice}"
            again_in = None
        kind = type(error).__name__
        if again_in is not None:
            report_if_stuck(self._retry, self._workflow, "the workflow", failures, kind)
        elif active is not None:
            with suppress(Fenced, Halted):  # the store decides below whether the pass still counts
                await active.failures.prepare_revival()
                await _note_details(active.records, reason, error)
        reason = self._sealer.seal(reason, f"{kind}: ")
        log.error("%s has failed%s: %s", self._workflow, "" if again_in else " for good", reason)
        trace = self._sealer.seal(trace_of(error))
        await self._store.fail(self._turn, reason, again_in, trace=trace, attempt=failures + 1)


async def _note_details[E](records: Records[E], reason: str, error: BaseException) -> None:
    """A store keeps only the reason of a failed workflow, so its details have their own record."""
    details = store_details(records.checkpointer, records.workflow, error)
    if details != details_of(as_noted(records.values, Failed(reason))):
        key = details_key(count_numbered(records.values, keys.DETAILS) + 1)
        await records.note(key, {"reason": reason} | as_field(details))


def _would_recur(error: BaseException) -> bool:
    if isinstance(error, NotParsed):
        return error.fresh  # another version of the code may be able to read an older record
    if isinstance(error, (TypeError, ValueError)):  # as in `run.sleep("nap", 5)`
        return innermost_file(error) == keys.__file__
    return isinstance(error, (NeedsFlow, *SAME_EVERY_PASS))


def _function_for[F](workflow: str, named: Mapping[str, F]) -> F | None:
    name, slash, _ = workflow.partition("/")
    if workflow.startswith(keys.OWN_WORKFLOWS):  # the id of a schedule has no slash either
        return None
    return named.get(name) or (None if slash else named.get(""))


def _by_name[E](functions: Functions[E]) -> Mapping[str, Body[E, object]]:
    if callable(functions):
        raise Misconfigured("a worker takes a list of functions, or a dict of them by name")
    for body in functions.values() if isinstance(functions, Mapping) else functions:
        check_body(body)
    if isinstance(functions, Mapping):
        return functions
    named = {getattr(body, "__name__", ""): body for body in functions}
    if not functions or len(named) < len(functions):
        raise Misconfigured("a worker takes one function, or several with names of their own")
    return named


@asynccontextmanager
async def serve(
    url: StoreUrl, /, *functions: Body[Any, object], **options: object
) -> AsyncGenerator[Store]:
    """Opens a store, and runs a worker on it while the block runs.

    Each function runs the ids that begin with its name, such as `order/42`. A sole function also
    runs every id without a slash. The options are those of `open`.
    """
    named = dict(_by_name(functions))
    if len(functions) == 1:
        named[""] = functions[0]
    async with open(url, **options) as store, Worker(store).running(named):
        yield store
