"""The workflow behind a job."""

import asyncio
import copy
import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cached_property, partial
from typing import TYPE_CHECKING, Never, Unpack, cast

from durable_core import Retry, Store, keys
from durable_core.contract import Client, Durable, Recorded
from durable_core.engines.values import as_queue, is_plain
from durable_core.errors import Misconfigured, NotEncodable, NotParsed, shortened
from durable_core.parsing import as_declared, parsed, signature_of
from durable_flow.context._carry import steps_carry
from durable_flow.context._step_contexts import add_step_context, without_step_contexts
from durable_flow.jobs._arguments.call import JobCall, UnnotedCalls
from durable_flow.jobs._arguments.free_form import is_free_form
from durable_flow.jobs._arguments.signature import (
    Arguments,
    FieldsParser,
    Signature,
    or_none,
    parser_of_fields,
)
from durable_flow.jobs._arguments.values import as_stored, own_copy
from durable_flow.jobs._current import JobsStep, jobs_step, read_arguments
from durable_flow.jobs._eager_runs import current_runs
from durable_flow.jobs._host import JobHost
from durable_flow.jobs._records.forms import Details, Report, positional_in
from durable_flow.jobs._running.catching_up import CatchUp, current_catch_up
from durable_flow.jobs._running.on_failure import OnFailure, details_in
from durable_flow.jobs._running.policy import JobPolicy
from durable_flow.jobs._running.step import (
    STEP,
    VALUE,
    JobStep,
    Record,
    check_stored,
    is_async,
    needs_no_check,
    record_of,
    result_in,
)
from durable_flow.jobs._waiting_key import WaitingRun, resume_after_failure
from durable_flow.limit import Limit
from durable_flow.limit._declared import (
    DeclaredLimits,
    check_declared,
    limits_in,
    returned_limits,
    warn_if_store_cannot_hold,
)
from durable_flow.limit._of_job import hold_for_job
from durable_flow.runtime import Run
from durable_flow.runtime._interface.holds import is_of_closed_limit
from durable_flow.runtime._interface.later_runs import (
    WAITING_PREFIX,
    calls_in,
    last_joined,
    start_of,
)
from durable_flow.runtime._interface.passes import trusted_hooks
from durable_flow.runtime._interface.records import RESULT_NOT_STORED, is_input_to_judge
from durable_flow.runtime._interface.steps import TransactionalStep
from durable_flow.runtime._interface.values import refuse_typos
from durable_flow.runtime.events import log
from durable_flow.runtime.history import History
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.runtime.run.current import history_of
from durable_flow.workflows import Key, Workflow
from durable_flow.workflows._inspection import layers_of, warn_if_beartype_replaces
from durable_flow.workflows._other_input import accepted_among, differences_of, refuse_differences
lazy from durable_flow.runs import Call
lazy from durable_flow.runtime.execution import check_storable

if TYPE_CHECKING:  # not a `lazy import`, which a dataclass would trigger by its annotations
    from durable_flow.schedule._plan import Plan


# Finds a datetime type in the text of an annotation, but not the module name in `datetime.date`.
_DATETIME = re.compile(r"\b(datetime|AwareDatetime)\b(?!\.)")


@dataclass(frozen=True, slots=True)
class Cron:
    """The schedule that a job declares. The default zone is the application's."""

    plan: Plan
    has_zone: bool
    input: object


@dataclass(frozen=True, slots=True)
class Settings:
    """The options of `@job`, checked."""

    retry: Retry
    timeout: timedelta | None
    within: timedelta
    limit: DeclaredLimits
    cron: Cron | None
    start: StartOptions
    on_failure: Callable[..., object] | None
    keywords: bool | None
    free_form: bool = False


@dataclass(frozen=True, slots=True)
class _Input:
    """The input of a job.

    Attributes:
        build: Returns the arguments for one attempt.
        for_limit: At least the arguments that the `limit` function takes. It may modify them.
    """

    build: Callable[[], Arguments]
    for_limit: Mapping[str, object]
    is_due_time: bool = False


def _ignore(_stored: object) -> None:
    """A parser that builds nothing."""


def merged(defaults: StartOptions, given: StartOptions) -> StartOptions:
    """Returns a start's options. Tags add to the job's tags, and `None` keeps the job's queue."""
    options = defaults | given
    if given.get("queue") is None:
        options["queue"] = defaults.get("queue")
    tags, more_tags = defaults.get("tags"), given.get("tags")
    # Tags of a wrong type are left for the start to refuse.
    if tags and isinstance(cast("object", more_tags), Mapping | None):
        options["tags"] = {**tags, **(more_tags or {})}
    return options


class JobWorkflow[T](Workflow[Mapping[str, object] | None, T]):
    """Runs a function as the only step. The input has the arguments by name."""

    _has_versions = False

    def __init__(
        self, name: str, function: Callable[..., object], settings: Settings, host: JobHost
    ) -> None:
        super().__init__(self._run_job, name)
        warn_if_beartype_replaces(function)
        self.function = function
        self.job: Callable[..., object] = function  # `Job.__init__` replaces this with the job
        self.settings = settings
        self.host = host
        self.signature: Signature = Signature(name, function, free_form=settings.free_form)
        self._limit_parameters = self._parameters_of_limit()
        self.is_decorated: bool = len(layers_of(function)) > 1
        self._unnoted = UnnotedCalls(
            name, function, keywords=settings.keywords, may_omit=self.signature.has_optional
        )
        self.on_failure: OnFailure | None = None
        if settings.on_failure is not None:
            self.on_failure = OnFailure(name, settings.on_failure, self.signature)

    @property
    def queue(self) -> str:
        """Where the job's runs go, unless a call says otherwise."""
        return as_queue(self.settings.start.get("queue")) or self.host.queue

    @property
    def _declared_queue(self) -> str | None:
        """The queue for `run.child`. A job that names no queue runs in that of its parent."""
        return as_queue(self.settings.start.get("queue"))

    @property
    def ahead(self) -> timedelta:
        """The priority of the job's runs, unless a call says otherwise, and of the schedule."""
        return self.settings.start.get("ahead", timedelta(0))

    @property
    def returns(self) -> Callable[[object], T]:
        """The parser of the job's result."""
        # The overloads of `@job` tie `T` to the function's return annotation.
        return cast("Callable[[object], T]", self.signature.result_type)

    @cached_property
    def is_async_job(self) -> bool:
        """Whether the function is called in the event loop. [RUN-STEP-WRAPPED]"""
        return is_async(self.function)

    @cached_property
    def record_type(self) -> FieldsParser:
        """The parser of the step's record."""
        return parser_of_fields({VALUE: self.signature.result_type, RESULT_NOT_STORED: str})

    def _allows_head_start(self) -> bool:
        """Returns whether a worker may begin a new job without a full pass. [RUN-HEAD-START]

        A limit, a marker of `count_lost` and a transaction need a pass. And a pass that follows
        would call the constructors of an async job's arguments a second time.
        """
        if self.settings.limit is not None or self.settings.retry.count_lost:
            return False
        # The cast is for type checkers: `TransactionalStep` has no `__call__`.
        if isinstance(cast("object", self.function), TransactionalStep):
            return False
        return not (self.is_async_job and self.signature.runs_own_code)

    async def _run_job(self, run: Run[Never]) -> object:
        catch_up = CatchUp(run.workflow, counts_lost=self.settings.retry.count_lost)
        current_catch_up.set(catch_up)
        policy = JobPolicy(self.settings.retry, catch_up)
        trusted_hooks(run).attempts.set_policy(STEP, policy)
        waiting = WaitingRun.of(run)
        if waiting is not None:
            policy.joining = waiting.joining
            await waiting.prepare()
        try:
            given = await self._read_input(run)
        except NotParsed:
            self._refuse_free_form(run)
            raise
        limit = await hold_for_job(run, self.limits_for(given.for_limit))
        records = history_of(run)
        if given.is_due_time:  # a schedule without `input` calls the job without arguments
            positional: list[str] | None = []
        else:
            positional = positional_in(records) if waiting is None else waiting.positional
        step = JobStep(
            run.workflow,
            self.function,
            partial(self._call_for, run.workflow, given, positional),
            partial(self._record_of, run, catch_up),
        )
        jobs_step.set(JobsStep(run.workflow, STEP, self.settings.retry.attempts))
        self._prepare_step(partial(self._with_defaults, run.workflow, given))
        recorded = await run.step(
            STEP,
            step.step_function(is_async=self.is_async_job),
            returns=self.record_type,
            retry=self.settings.retry,
            timeout=self.settings.timeout,
            within=self.settings.within,
            limit=limit,
            cancellable=True,
        )
        return result_in(recorded)

    def _record_of(self, run: Run[Never], catch_up: CatchUp, value: object) -> Record:
        catch_up.raise_if_behind()
        return self.record_for(run.workflow, value, partial(check_storable, run, STEP))

    def record_for(self, workflow: str, value: object, check: Callable[[Record], object]) -> Record:
        """Returns the record of a return value. `check` raises if the store would refuse one."""
        if needs_no_check(value, self.signature.result_type):
            return {VALUE: value}
        is_free = self.settings.free_form
        return record_of(workflow, value, self.record_type, check, free_form=is_free)

    async def _read_input(self, run: Run[Never]) -> _Input:
        """Reads the job's input. For a `def` job, constructors run later, in the job's thread."""
        workflow, signature = run.workflow, self.signature
        records = history_of(run)
        if (scalars := signature.scalars_in(records)) is not None:
            await run.input(_ignore)
            return _Input(scalars.copy, scalars.copy())
        stored = self._input_for_attempts(records)
        if stored is None:
            try:
                given = await run.input(self._stored_input)
            except NotParsed:
                self._refuse_unnamed(run)
                raise
            arguments = given if isinstance(given, dict) else {}
            # Copy before the defaults are added, which may be sentinels or impossible to copy.
            for_limit = own_copy(arguments) if self._limit_parameters else arguments
            if not signature.is_complete(arguments):
                for_limit = signature.bind(workflow, for_limit).arguments
            return _Input(partial(own_copy, arguments), for_limit, isinstance(given, datetime))
        await run.input(_ignore)
        if signature.free_form and is_free_form(stored):
            # If the arguments do not fit, fail before the attempt, so that a worker with other code
            # may take the job.
            signature.bind(workflow, signature.read(workflow, stored))
        elif self._limit_parameters:
            # Raise now if an argument is missing that the limit function may need.
            signature.bind(workflow, stored)
        for_limit = signature.read_some(workflow, stored, self._limit_parameters)
        is_to_judge = is_input_to_judge(records)

        def build() -> Arguments:
            built = signature.read(workflow, copy.deepcopy(stored))
            if is_to_judge:
                refuse_typos(workflow, keys.INPUT, stored, built)
            return built

        return _Input(build, for_limit)

    def _refuse_free_form(self, run: Run[Never]) -> None:
        """Names the cause if the job was enqueued with an option that this worker's job lacks."""
        records = history_of(run)
        is_free = keys.INPUT in records and is_free_form(records[keys.INPUT])
        if is_free and not self.signature.free_form:
            reason = "they are in free form, so the worker's job needs free_form=True"
            raise NotParsed(run.workflow, keys.INPUT, "its arguments", reason) from None

    def _refuse_unnamed(self, run: Run[Never]) -> None:
        """Raises a clearer error than the parser's if the stored input is not a JSON object."""
        records = history_of(run)
        stored = records[keys.INPUT] if keys.INPUT in records else None
        if stored is None or isinstance(stored, dict):
            return
        names = ", ".join(f'"{name}": ...' for name in self.signature.stored_names)
        reason = f"a job takes an object with its arguments by name: write {{{names}}}"
        advice = "Delete the job, and start it again"
        raise NotParsed(
            run.workflow, keys.INPUT, shortened(stored), reason, advice=advice
        ) from None

    def _input_for_attempts(self, records: History) -> Arguments | None:
        """Returns the stored arguments if each attempt has to build them, or else `None`."""
        is_in_thread = not self.is_async_job and self.signature.runs_own_code
        if not (is_in_thread or self.signature.free_form) or keys.INPUT not in records:
            return None
        stored = records[keys.INPUT]
        is_built = (is_in_thread or is_free_form(stored)) and isinstance(stored, dict)
        return cast("Arguments", stored) if is_built else None  # JSON keys are strings

    def _with_defaults(self, workflow: str, given: _Input) -> Arguments:
        return self.signature.bind(workflow, given.build()).arguments

    def arguments_in(self, workflow: str, stored: object) -> Arguments:
        """Returns all arguments of a stored input, with the defaults. Raises: `NotParsed`."""
        return self.signature.read_some(workflow, stored, list(self.signature.parameters))

    def _parse_input(self, workflow: str, stored: object) -> object:
        return self.arguments_in(workflow, stored)

    async def _check_stored_calls(self, workflow: str, records: History) -> None:
        """For `replay`: raises `NotParsed` unless the calls that have yet to run fit the job."""
        calls = [records[keys.INPUT]] if keys.INPUT in records and STEP not in records else []
        calls += [start_of(records, entry) for entry in calls_in(records, last_joined(records))]
        for stored in calls:
            if self.signature.runs_own_code and not self.is_async_job:
                await asyncio.to_thread(self._bind_stored, workflow, stored)  # as in an attempt
            else:
                self._bind_stored(workflow, stored)

    def _bind_stored(self, workflow: str, stored: object) -> None:
        stored = copy.deepcopy(stored)
        given: dict[str, object] | datetime | None
        if self.signature.free_form and is_free_form(stored):
            given = self.signature.read(workflow, stored)
        else:
            given = parsed(workflow, keys.INPUT, self._stored_input, stored)
        self.signature.bind(workflow, given if isinstance(given, dict) else {})

    def _compared_input(self, workflow: str, stored: object) -> Mapping[str, object]:
        """Returns the arguments to compare with those of a repeated call.

        A parameter that a deploy has added gets its default on both sides.
        """
        arguments = self.arguments_in(workflow, stored)
        for name, parameter in self.signature.parameters.items():
            # Dicts are not compared, but `**kwargs` must be, so turn it into a list.
            if parameter.kind is parameter.VAR_KEYWORD:
                arguments[name] = sorted(cast("Arguments", arguments[name]).items())
        return {f"the argument {name!r}": value for name, value in arguments.items()}

    def refuse_other_calls(
        self, calls: Sequence[tuple[str, object]], recorded: Sequence[Recorded]
    ) -> None:
        """Raises `OtherInput` unless each call is new, or has the arguments stored for its key.

        Differences that do not count, such as in a dict, are only logged.
        """
        differences = differences_of(self._compared_input, calls, recorded, as_stored)
        for workflow in accepted_among(calls, recorded, differences):
            log.warning(
                "%s was started before with another input, and keeps it: if this is new work and "
                "not a repeat, take another key",
                workflow,
            )
        refuse_differences(differences)

    def _parse_result(self, workflow: str, stored: object) -> object:
        check_stored(workflow, stored)
        return super()._parse_result(workflow, stored)

    def _prepare_step(self, arguments: Callable[[], Arguments]) -> None:
        """Gives the job's step, or that of `on_failure`, the arguments and the client's hooks."""
        self.set_step_variables(arguments)
        if (factory := self.host.step_context) is not None:
            add_step_context(factory)

    def set_step_variables(self, arguments: Callable[[], Arguments]) -> None:
        """Sets the context variables from which a step reads the job's arguments and `carry`."""
        read_arguments.set(arguments)
        steps_carry.set(self.host.carry)

    def _call_for(self, workflow: str, given: _Input, positional: list[str] | None) -> JobCall:
        """Returns the call of one attempt, which may change the arguments."""
        if positional is None:
            positional = self._unnoted.positional(workflow)
        return self.signature.call_for(workflow, given.build(), positional)

    def failure_handler(
        self, store: Durable[Never], key: str, /
    ) -> Callable[[Run[Never]], Awaitable[None]] | None:
        """Returns the workflow function that a worker runs after a failure or a cancellation."""
        if self.on_failure is None and not key.startswith(WAITING_PREFIX):
            return None

        async def handle_failure(run: Run[Never]) -> None:
            # This result would lack the time zones of the job's arguments, so the record is used
            # instead.
            await run.input(object)
            report = cast("Report", history_of(run)[keys.INPUT])  # written by the worker
            if key.startswith(WAITING_PREFIX) and not report["cancelled"]:
                with without_step_contexts():
                    await resume_after_failure(run, store, report["workflow"])
            if self.on_failure is not None:
                stored = report["details"]["input"]
                self._prepare_step(partial(self.arguments_in, report["workflow"], stored))
                await self.on_failure.run(run, report, self.settings.retry.attempts)

        return handle_failure

    def failure_details(self, records: History, /) -> Details:
        """For the worker: returns the details for `failure_handler` from the job's records."""
        return details_in(records)

    @cached_property
    def _stored_input(self) -> Callable[[object], Arguments | datetime | None]:
        """The parser of the input. A schedule's input may be the due time."""
        union = or_none(self.signature.parser, datetime)
        return cast("Callable[[object], Arguments | datetime | None]", union)  # a type is a parser

    def _parameters_of_limit(self) -> list[str]:
        """Returns the names of the arguments that a `limit` function takes."""
        check_declared(f"job {self.workflow_name}", limit := self.settings.limit)
        if not callable(limit):
            return []
        owner = f"the limit function of job {self.workflow_name}"
        return self.signature.names_taken_by(signature_of(limit).parameters.values(), owner)

    def _check_at_startup(self, store: object) -> None:
        """Warns of unusable annotations, and of limits that the store cannot hold, at startup."""
        for problem in self.signature.unusable_annotations():
            log.warning("%s. A call with that argument will be refused", problem)
        # What a limit function returns is known only at a call.
        limits = limits_in(self.settings.limit) or []
        # `hold_for_job` holds the slots of all limits but the last, which not every store can do.
        if any(limit.at_once is not None for limit in limits[:-1]):
            warn_if_store_cannot_hold(store, f"job {self.workflow_name!r} has several limits")

    def limits_for(self, arguments: Mapping[str, object]) -> list[Limit]:
        """Returns the limits of a call, whose arguments include the defaults."""
        limit = self.settings.limit
        if limit is None:
            return []
        if callable(limit):
            names = [name for name in self._limit_parameters if name in arguments]
            limit = limit(**{name: arguments[name] for name in names})
        return returned_limits(f"job {self.workflow_name}", limit)

    def check_limits(self, arguments: Mapping[str, object]) -> None:
        """Calls the limit function to raise its errors. A limit of 0 is none: the job waits."""
        try:
            self.limits_for(arguments)
        except ValueError as error:
            if not is_of_closed_limit(error):
                raise

    def check_input(self, workflow: str, value: Mapping[str, object] | None, /) -> object:
        """Refuses an input that is not a dict of the arguments, and returns the stored form."""
        is_due_time = isinstance(cast("object", value), datetime)  # a schedule passes its due time
        if self.signature.free_form and value is not None and not is_due_time:
            if not isinstance(cast("object", value), Mapping):
                raise Misconfigured(
                    f"job {self.workflow_name} has free_form=True, and was given a "
                    f"{type(value).__name__}: pass a dict of its arguments by name"
                )
            return self.signature.free_input_of(workflow, value)
        to_store = as_declared(self.signature.parser, value)
        try:
            stored = as_stored({} if value is None or is_due_time else to_store)
        except NotEncodable as refused:
            raise NotEncodable(refused.reason, workflow, keys.INPUT) from None
        read = self.signature.check(workflow, stored)
        if isinstance(value, dict) and not is_plain(value):
            self.signature.check_losses(workflow, value, read)
        return to_store

    def refuse_unfilled_due(self, given: Collection[str], /) -> None:
        """Refuses a schedule if the job has a `due: datetime` parameter that `given` lacks."""
        due = self.signature.parameters.get("due")
        if due is not None and "due" not in given and _DATETIME.search(str(due.annotation)):
            raise Misconfigured(
                f"job {self.workflow_name} has a parameter `due`, which its schedule does not "
                "fill: read the due time from current_job().due, and remove or rename the parameter"
            )

    def _refuse_unlisted_start(self) -> None:
        """Refuses a start inside `eager(run=...)`, whose list of calls would silently miss it."""
        runs = current_runs() and self.host.eager_runs()
        if runs is not None and runs.selected is not None:
            raise Misconfigured(
                f"job {self.workflow_name} is started on a store or a joined client, which "
                "eager(run=...) cannot record: enqueue it with delay(), adelay() or "
                "client.start_many(job, ...), or test this call outside the block"
            )

    async def start(
        self, store: Client, key: Key, value: object = None, /, **options: Unpack[StartOptions]
    ) -> Recorded:
        """As `Workflow.start`, with the job's options as the defaults."""
        arguments = cast("Arguments", value)  # `check_input` checks the type
        return await super().start(store, key, arguments, **self.start_options(options))

    async def start_many[K: Key](
        self,
        store: Client,
        inputs: Mapping[K, Mapping[str, object] | None]
        | Iterable[tuple[K, Mapping[str, object] | None]],
        /,
        **options: Unpack[StartOptions],
    ) -> list[Recorded]:
        """As `Workflow.start_many`, with the job's options as the defaults."""
        self._refuse_unlisted_start()
        return await super().start_many(store, inputs, **self.start_options(options))

    def _check_store(self, store: object, call: str) -> None:
        """Checks a `start` or a `start_next` early, before `start_next` may cancel a run."""
        super()._check_store(store, call)
        self._refuse_unlisted_start()

    async def calls(self, store: Store, key: Key, /) -> list[Call]:
        """As `Workflow.calls`, with the function's return value as the result of the step."""
        return [
            replace(call, result=cast("Mapping[str, object]", call.result).get(VALUE))
            if call.name == STEP and call.status == "succeeded"
            else call
            for call in await super().calls(store, key)
        ]

    def start_options(self, given: StartOptions, /) -> StartOptions:
        """Returns the options of a start, with the job's as the defaults."""
        return merged(self.settings.start, given)
