"""`Cancellation`: detects that the workflow is cancelled, and builds the objects that react."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextvars import copy_context
from functools import cached_property, partial

from durable_core import keys
from durable_core.contract import Durable, Wait
from durable_flow.runtime._engine.cancellation.choosing import Chooser
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.delivery import Delivery
from durable_flow.runtime._engine.cancellation.gate import Gate
from durable_flow.runtime._engine.cancellation.landings import Landings
from durable_flow.runtime._engine.cancellation.reaction import Reaction
from durable_flow.runtime._engine.cancellation.readers import Readers
from durable_flow.runtime._engine.cancellation.relay import Relay, Stoppable
from durable_flow.runtime._engine.cancellation.reports import Reports
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.stage import Stage
from durable_flow.runtime._engine.cancellation.strays import Strays
from durable_flow.runtime._engine.cancellation.targets import Targets
from durable_flow.runtime._engine.cancellation.unfinished import Unfinished
from durable_flow.runtime._engine.cancellation.unreached import UnreachedHandlers
from durable_flow.runtime._engine.cancellation.waking import Waker
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._introspection.tasks import Task


class Cancellation:
    """Looks for the request to cancel, in the records of a pass and in the store.

    The objects that act on the request, such as `gate` and `chooser`, are built on first use,
    because few workflows are cancelled. Code that runs for every call should test `is_noticed`
    before it uses them.

    Attributes:
        is_noticed: Whether the pass knows that the workflow is cancelled.
        is_known_from_start: Whether the request was already in the records when the pass began.
        cleanups: Knows which calls are in a cleanup.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        durable: Durable | None,
        cleanups: Cleanups,
        before_cleanup: Callable[[], Awaitable[None]],
    ) -> None:
        self._calls = calls
        self._records = records
        self._durable = durable
        self.cleanups = cleanups
        # Awaited before a cleanup step runs, to record the exceptions that the workflow has caught.
        # `close` sets it to `None`.
        self._before_cleanup: Callable[[], Awaitable[None]] | None = before_cleanup
        # `Relay` runs its task in this context, so that the task does not count as a branch of the
        # workflow.
        self._context = copy_context()
        self._attempts: Mapping[str, Stoppable] = {}
        self._cancellable: set[str] = set()
        self._has_deciding_wait = False
        # While this is true, each call polls the store for a cancellation, or waits for the poll in
        # flight.
        self._is_poll_due = False
        self._polling: asyncio.Lock | None = None
        self.is_noticed: bool = False
        self.is_known_from_start: bool = keys.CANCEL in records
        if self.is_known_from_start:
            self.notice()

    @property
    def is_delivered(self) -> bool:
        """Whether this pass has raised `Cancelled` in the workflow."""
        return self.is_noticed and self.stage.is_delivered

    # The objects that act on a cancellation

    @cached_property
    def stage(self) -> Stage:
        """Knows which call is chosen to raise `Cancelled` first, and whether it has done so."""
        return Stage(self._records, is_known_from_start=self.is_known_from_start)

    @cached_property
    def gate(self) -> Gate:
        """Keeps new calls waiting until one call has raised `Cancelled`."""
        return Gate(
            self._calls,
            self._records,
            self.stage,
            self.targets,
            self.cleanups,
            self.shields,
            self._strays,
            self.unreached,
            self.landings,
        )

    @cached_property
    def targets(self) -> Targets:
        """Decides which calls raise `Cancelled`."""
        return Targets(
            self._calls, self._records, self.stage, self.cleanups, self.shields, self._strays
        )

    @cached_property
    def chooser(self) -> Chooser:
        """Chooses the call that raises `Cancelled` first."""
        return Chooser(
            self._calls,
            self._records,
            self._durable,
            self.stage,
            self.cleanups,
            self.shields,
            self.relay,
        )

    @cached_property
    def delivery(self) -> Delivery:
        """Raises `Cancelled` in the chosen call, and then releases the others that `gate` holds."""
        return Delivery(
            self._calls,
            self._records,
            self.stage,
            self.chooser,
            self.cleanups,
            self.shields,
            self._strays,
            self.reaction,
            self.waker,
        )

    @cached_property
    def waker(self) -> Waker:
        """Raises `Cancelled` in branches that wait outside a `run` call, such as on a queue."""
        return Waker(
            self._calls,
            self._records.workflow,
            self.stage,
            self.targets,
            self.cleanups,
            self._strays,
            self.landings,
        )

    @cached_property
    def reaction(self) -> Reaction:
        """Finds out whether the workflow ignores `Cancelled`."""
        return Reaction(
            self._calls,
            self._records,
            self.stage,
            self.cleanups,
            self.shields,
            self._strays,
            self._readers,
            self.reports,
            self.landings,
        )

    @cached_property
    def landings(self) -> Landings:
        """Warns of a `Cancelled` that cuts a cleanup short."""
        return Landings(self._calls, self._records, self.cleanups, self.reports)

    @cached_property
    def shields(self) -> Shields:
        """Decides when the calls inside `asyncio.shield` may run despite the cancellation."""
        return Shields(self._calls, self._records, self._strays, self.cleanups, self._cancellable)

    @cached_property
    def relay(self) -> Relay:
        """Cancels the child workflows while a running step keeps the pass from suspending."""
        return Relay(self._calls, self._records, self.cleanups, self.shields, self._context)

    @cached_property
    def reports(self) -> Reports:
        """Warns of a cancellation that the workflow may handle wrongly."""
        return Reports(self._records)

    @cached_property
    def unreached(self) -> UnreachedHandlers:
        """Finds an `except Cancelled` that a failure keeps from running."""
        return UnreachedHandlers()

    @cached_property
    def _unfinished(self) -> Unfinished:
        return Unfinished(self._calls, self._records, self.stage, self.cleanups, self.shields)

    @cached_property
    def _strays(self) -> Strays:
        return Strays(self._readers)

    @cached_property
    def _readers(self) -> Readers:
        return Readers()

    # What the calls declare, in case a cancellation comes

    def allow_interruption(self, key: str) -> None:
        """Keeps a shield from protecting a step that has `cancellable=True`."""
        self._cancellable.add(key)

    def watch_attempts(self, attempts: Mapping[str, Stoppable]) -> None:
        """Keeps the running attempts of `Steps`, so that `cancel(give_up=)` can stop one."""
        self._attempts = attempts

    def expect_deciding_wait(self) -> None:
        """Declares that the pass has a wait which returns if its signal preceded the cancellation.

        Such a wait is made in `waits/deciding.py`. A pass that notices the cancellation after its
        start then leaves it to the next pass to choose the call that raises `Cancelled`.
        """
        self._has_deciding_wait = True

    # Noticing the cancellation

    def notice(self) -> None:
        """Starts to handle a cancellation, if one is among the records that the pass has loaded."""
        if self.is_noticed:
            self.gate.end_reprieve()
            return
        if keys.CANCEL not in self._records:
            return
        self.is_noticed = True
        self._calls.connect_cancellation(self.delivery)
        stage = self.stage
        stage.read_choice()
        if stage.has_former_rules:
            self._readers.trust_asyncio()
        self.cleanups.begin(protects=not stage.has_former_rules)
        self._calls.lane.create_tasks_through(self._create_task)
        self.shields.adopt(self._calls.all_tasks())
        if stage.chosen_call is None and self._calls.executing_keys:
            self.relay.begin(self._durable, self._attempts)

    def _notice_between_polls(self) -> None:
        """Starts to handle a cancellation that a call has loaded along with other records.

        Until the next poll, all calls inside a cleanup may still run. [RUN-CANCEL-LOADED]
        """
        self.notice()
        self.cleanups.adopt(self._calls.all_tasks())
        self.gate.begin_reprieve()

    def _create_task(self, create: Callable[[], Task]) -> Task:
        return self.cleanups.create_task(partial(self._strays.create_task, create))

    def request_poll(self) -> None:
        """Makes the next `check` poll the store for a cancellation.

        Reloading the records is not enough: a cancellation that is found that way does not stop a
        call in an `except` block.
        """
        self._is_poll_due = True

    async def poll_once(self) -> None:
        """Polls the store for a cancellation. Concurrent callers wait for the same poll.

            await asyncio.gather(run.step("a", a), run.step("b", b))  # "b" must not begin either

        Test: `test_no_step_of_a_gather_begins_while_the_first_looks_for_a_cancellation`.
        """
        self._is_poll_due = True
        self._polling = self._polling or asyncio.Lock()
        async with self._polling:
            if self._is_poll_due:
                await self.poll()
                self._is_poll_due = False

    async def poll(self) -> None:
        """Looks for a cancellation in the store, and records one if the deadline has passed."""
        await self._records.refresh()
        if self._records.is_overdue and keys.CANCEL not in self._records:
            await self._records.cancel_for_deadline()
        if self.is_noticed:
            self.cleanups.read_given_up()
        self.notice()

    # Before a call

    def decide_protection(self, key: str, *, is_protectable: bool) -> None:
        """Decides whether a cleanup or a shield protects a call that the running task makes."""
        self.cleanups.protect_if_in_cleanup(key, is_protectable=is_protectable)
        # This comes second, because it reads what the call to `cleanups` has just decided.
        self.shields.protect_if_shielded(key)
        if self.is_delivered:
            self.reaction.check_handlers()

    async def check(self, call: Call, *, is_protectable: bool = False) -> Wait | None:
        """Returns a wait that holds the call back if the workflow is cancelled, or else `None`.

        A long pass also polls the store for a cancellation here. `is_protectable` says that the
        call, like a step, runs despite a cancellation if it is inside a cleanup.
        """
        if not self.is_noticed or self.gate.has_reprieve:
            records = self._records
            is_overdue = records.deadline is not None and records.is_overdue
            has_to_poll = self._is_poll_due or records.is_stale or is_overdue
            if has_to_poll:
                self._calls.state.raise_if_over()
                await self.poll_once()
            elif keys.CANCEL in records.since and not self.is_noticed:
                self._calls.state.raise_if_over()
                self._notice_between_polls()
        if not self.is_noticed or self.gate.is_in_step_function(call):
            return None
        self.reaction.refuse_if_swallowed(call)
        if self.stage.has_former_rules:
            await self.reports.record()
        if is_protectable:
            await self._before_step(call)
        if (wait := self.gate.admit(call)) is not None:
            return wait
        if keys.CANCELLED not in self._records:
            self.relay.begin(self._durable, self._attempts)
        return None

    async def _before_step(self, call: Call) -> None:
        """Prepares an attempt of a step in a cancelled workflow, and checks for `cancel(give_up=)`.

            except StepFailed:
                await run.each("mail", send, addresses)  # is given up while it runs

        Test: `test_a_running_pass_learns_that_a_step_is_given_up`.
        """
        # The step may have begun before the pass noticed the cancellation, and so not be judged
        # yet.
        self.cleanups.judge(call.key)
        before_cleanup = self._before_cleanup
        if before_cleanup is None:
            return
        if self._is_poll_due or self._records.is_stale:
            self._calls.state.raise_if_over()
            await self.poll_once()
        self.cleanups.read_newly_given_up()
        if self.is_delivered and self.targets.is_abandoned(call.key):
            await self.targets.raise_in(call)
        if (cleanup := self.cleanups.protected.get(call.key)) is not None:
            self._calls.state.raise_if_over()
            await before_cleanup()
            if not self.is_delivered:
                self.reports.report_handler(self.cleanups.name_of(call.key), cleanup)
                await self.reports.record()

    def gate_for(self, call: Call) -> Wait | None:
        """Returns a wait that holds the call back while no call is chosen to raise `Cancelled`.

        Returns `None` if the call may begin. Unlike `check`, this does not poll the store.
        """
        return self.gate.wait_before_choice(call) if self.is_noticed else None

    # At the end of the pass

    def close(self) -> None:
        """Drops the references to tasks and frames when the pass is over."""
        self._before_cleanup = None
        self.cleanups.forget()
        if not self.is_noticed:
            return
        if self._calls.state.has_returned:
            self._unfinished.collect()
        elif not self._calls.state.is_over:  # the workflow function has failed
            self.shields.take_survey(self.stage.error_at(keys.CANCEL))
        self.reaction.close()
        self.shields.forget()
        self._strays.forget()
        self._readers.forget()

    def calls_left_behind(self) -> tuple[Wait, ...]:
        """Returns the cleanup steps for which an ended workflow function still waits.

            await asyncio.gather(book(run, "a"), book(run, "b"))  # raises while "b" cleans up

        Test: `test_a_workflow_that_raises_cancelled_waits_for_the_retry_of_another_branch`.
        """
        if not self.is_noticed:
            return ()
        if self.is_delivered:
            return self._unfinished.of_cleanups
        return self._unfinished.at_gate if self.chooser.may_have_missed_cleanup() else ()

    async def choose_call(self) -> None:
        """Records which call raises `Cancelled`, once the pass has suspended.

        It retries while the store is unavailable.
        """
        if self.is_noticed:
            record = partial(self.chooser.record_choice, has_deciding_wait=self._has_deciding_wait)
            await self._records.claim.insist(keys.CANCELLED, record)

    def stop_relay(self) -> list[asyncio.Task[None]]:
        """Stops the background task that cancels the children, and returns it in a list."""
        return self.relay.stop() if self.is_noticed else []
