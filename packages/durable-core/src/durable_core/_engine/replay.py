"""The half of a `Run` that runs steps; `run` has the other half, the waits.

Both take their names and records from here.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import (
    Awaitable,
    Callable,
    Collection,
    Coroutine,
    Generator,
    Iterable,
    Sequence,
)
from datetime import timedelta
from functools import partial, wraps
from inspect import CORO_CREATED, getcoroutinelocals, getcoroutinestate
from operator import attrgetter
from typing import Generic, Literal, TypeAlias, TypeVar, TypeVarTuple, Unpack, cast, overload

from durable_core import keys
from durable_core._engine.cancellation import Cancellation
from durable_core._engine.early_answers import EarlyAnswers
from durable_core._engine.interception import StepInterceptor, intercept_effect
from durable_core._engine.introspection import is_called_by_asyncio
from durable_core._engine.order import Order, Ticket
from durable_core._engine.records import Records, given_up, next_attempt, next_record
from durable_core._engine.rejections import Rejections
from durable_core._engine.steps import (
    EachOptions,
    Options,
    Returns,
    Step,
    check_options,
    failed,
    parser_of,
)
from durable_core._engine.streams import tell
from durable_core._engine.suspension import Call, Calls, gate
from durable_core.contract import Durable, E_contra, Recorded, T, Torn, Wait
from durable_core.deprecation import rename_argument
from durable_core.errors import (
    Cancelled,
    DuplicateStep,
    EffectTorn,
    Misconfigured,
    NotParsed,
    ReservedKey,
    StepFailed,
    Suspended,
)
from durable_core.limiting import Entrance, Limiting
from durable_core.parsing import Parser, check_parser, parsed

A = TypeVar("A")
Ts = TypeVarTuple("Ts")

Effect: TypeAlias = Callable[[*Ts], Awaitable[T]]
Work: TypeAlias = Callable[[Call, *Ts], Awaitable[T]]
Method = TypeVar("Method", bound=Callable[..., Coroutine[object, object, object]])

NOTHING = object()  # `None` is a value like any other
_SAVED = (
    "The function has run, and what it gave stays saved when you correct it. So let the body read "
    "that too, with returns=, for instance returns=optional(str) for None, and revive the "
    "workflow; or fork it before this step, which runs the function again"
)


class Unawaited(Coroutine[object, object, object]):
    """A call of the run that is to be awaited.

    It is a coroutine that raises when it is used as a bool or a str. [RUN-AWAIT]

    Why: `if run.awaiting("approved", bool):` without an `await` would always be true, and the body
    would go on to the payment.
    """

    __slots__ = ("coroutine",)

    def __init__(
        self,
        not_begun: dict[str, Unawaited],
        key: object,
        coroutine: Coroutine[object, object, object],
    ) -> None:
        self.coroutine = coroutine
        not_begun[key if type(key) is str else keys.INPUT] = self

    # The coroutine's own method, without a call of Python's in between.
    __await__ = cast(
        "Callable[..., Generator[object, None, object]]",
        property(attrgetter("coroutine.__await__")),
    )

    def send(self, value: object) -> object:
        """As a coroutine; a task of its own calls this."""
        return self.coroutine.send(value)

    # The old form, `throw(type, value, traceback)`, is not supported.
    def throw(self, error: BaseException, /) -> object:  # type: ignore[override] # pyright: ignore[reportIncompatibleMethodOverride]
        """As a coroutine."""
        return self.coroutine.throw(error)

    def close(self) -> None:
        """As a coroutine."""
        self.coroutine.close()

    def __getattr__(self, name: str) -> object:
        """Forwards to the coroutine, for tools that show what a task runs."""
        return getattr(self.coroutine, name)

    def __bool__(self) -> bool:
        # Since Python 3.12 asyncio asks this before it shows a task.
        if is_called_by_asyncio():
            return True
        raise self.forgotten("used the result of")

    def __str__(self) -> str:
        return str(bool(self))

    def forgotten(self, did: str) -> Misconfigured:
        """Closes the call, and returns what is wrong: the body forgot to await it."""
        key = getcoroutinelocals(self.coroutine).get("key")
        said = f"run.{str(self.__name__).lstrip('_')}({'' if key is None else f'{key!r}, '}...)"
        self.close()
        return Misconfigured(f"the body {did} {said}, and never awaited it: write `await {said}`")


def noted(method: Method) -> Method:
    """Makes the pass fail when its body calls this method and forgets to await it: nothing would
    happen.

    Clauses: [RUN-AWAIT]
    """

    @wraps(method)
    def called(run: RunSteps[E_contra], *args: object, **options: object) -> object:
        if "parse" in options:
            rename_argument(options, "parse", "returns")
        return Unawaited(
            run.not_begun, args[0] if args else options.get("key"), method(run, *args, **options)
        )

    return cast("Method", called)  # it has the same signature


class RunSteps(Generic[E_contra]):
    """Runs the steps of one pass."""

    def __init__(
        self, calls: Calls, records: Records[E_contra], durable: Durable[E_contra] | None = None
    ) -> None:
        self._calls, self._records, self._durable = calls, records, durable
        self._workflow = records.claim.holder.workflow
        keys.check_workflow(self._workflow)
        self.order: Order[E_contra] = Order(calls, records)
        calls.order = self.order
        self.interceptor: StepInterceptor[E_contra] | None = None
        self._patch_calls = Counter[str]()
        # what was called, and how many had failed; `None` if it is free
        self._names: dict[str, tuple[object, ...] | None] = {}
        self._failures = 0  # calls that recorded nothing, after which a body may repeat what it did
        self.not_begun: dict[str, Unawaited] = {}  # calls that were made, and not awaited yet
        # effect and parsers of the last step
        self._checked: tuple[object, Returns, Parser[object]] = NOTHING, None, object
        self.early: EarlyAnswers[E_contra] = EarlyAnswers(records)
        self._entrances: dict[Limiting, Entrance] = {}
        self._cancellation = Cancellation(calls, records) if keys.CANCEL in records else None
        self._given_up: set[str] = set()  # steps that failed for good since the body's last call
        self.rejections: Rejections[E_contra] = Rejections(records)
        # keys of inbox reads that found nothing, and are not recorded yet
        self.empty_looks: dict[str, None] = {}
        # the last message that was read, or empty; `None` when the body does not read its inbox
        self.seen: str | None = None

    def __repr__(self) -> str:
        return (
            f"<Run of {self._workflow!r}, token {self._records.claim.holder.token}, "
            f"{len(self._names)} names used>"
        )

    @property
    def workflow(self) -> str:
        """The id of the workflow."""
        return self._workflow

    def idempotency_key(self, key: str) -> str:
        """Returns 64 characters that are the same on every pass, token and worker: for effects that
        leave the store.

        They depend on the workflow's id and the key, and they change each time the body returns
        `Again`. An id that was deleted and is started again has the same ones as before.
        """
        import hashlib  # costs more than the rest of this module, and few bodies need it

        try:
            keys.check_open_key(self._workflow, key)
        except ReservedKey:
            if not self._records.allows_reserved(key):
                raise
        life = "" if self._records.life is None else f"{self._records.life}/"
        return hashlib.sha256(
            f"{life}{len(self._workflow)}:{self._workflow}{key}".encode()
        ).hexdigest()

    @overload
    async def step(
        self, key: str, effect: Effect[*Ts, T], /, *args: *Ts, **options: Unpack[Options]
    ) -> T: ...

    @overload
    async def step(
        self,
        key: str,
        effect: Effect[*Ts, object],
        /,
        *args: *Ts,
        returns: Parser[T],
        **options: Unpack[Options],
    ) -> T: ...

    def step(
        self,
        key: str,
        effect: Effect[*Ts, object],
        /,
        *args: *Ts,
        returns: Returns = None,
        **options: Unpack[Options],
    ) -> Awaitable[object]:
        """Calls `effect(*args)` unless its result is recorded, and returns what the store holds.

        What the effect returns is read from its annotation, or from `returns`. `within` is how long
        the effect may take: the claim covers it before the effect runs. `timeout` ends the effect.
        `retry` says how often to try it, and when. `limit` bounds how many effects run at once, or
        begin in a minute, over all processes: see `durable_flow.limit.Limit`.

        [RUN-STEP] The effect runs until a result is recorded, never after it.
        [RUN-STEP-NAME] A name stands for one call in a pass: another one is `DuplicateStep`, and
            runs nothing. The name is free again when the call was cancelled, as by a timeout of the
            body, or raised and recorded nothing. After that the body may also repeat the calls that
            it made before, as a loop around a `TaskGroup` does: the same function with equal
            arguments gives what is recorded.
        [RUN-STEP-KEPT] Once the effect has returned, its record is written, even if the step is
            cancelled meanwhile, any number of times. If the store refuses the write, it is repeated
            for a whole liveness window. An error of this library is the exception: it would only
            come again.
        [RUN-STEP-FAILURES] An exception of the types in `failures` is recorded, its type name and
            message, and `StepFailed` is raised on this pass and on every later one. Any other
            records nothing and propagates as it is.
        [RUN-STEP-RETRY] With `retry`, an exception that is neither in `failures` nor a
            `DurableError` is recorded as a failed attempt, and the effect runs again when the next
            one is due. The pass sleeps meanwhile, unless another branch is at work. A crash inside
            the effect does not count. After the last attempt `StepFailed` is raised on this pass
            and on every later one. If that makes the workflow fail, and the body did nothing else
            in between, reviving the workflow gives the step all its attempts again.
        [RUN-STEP-MAYBE] `at_most_once` records that the effect is about to run. A pass that finds
            this without value or failure raises `OutcomeUnknown`; so does an exception outside
            `failures`, on the same pass. From that record on a failing sibling does not cancel the
            step, which goes on to its end; only the end of the pass does, and `timeout`.
        [RUN-STEP-TIMEOUT] `timeout` ends the effect, not its record, and counts as `TimeoutError`
            for `failures`. If it fires after the effect returned, the step returns the value; a
            cancellation from outside is raised once the record has landed.
        [RUN-STEP-BUDGET] Before the effect runs the claim covers all of `within`, or at least half
            of the budget where none is given; a worker then extends it while the effect runs, to
            the whole budget.
        [RUN-STEP-FRESH] A pass whose last confirmed sign of life is older than its window renews
            before it starts an effect.
        [RUN-STEP-EXIT] `SystemExit` and `GeneratorExit` out of the effect are a failure of the
            step; `KeyboardInterrupt` passes. In a task that the effect made, asyncio lets
            `SystemExit` end the process. The workflow then counts as one that kills its process,
            see RUN-WORK-SUSPECT.
        [RUN-PARSE] The record is written before the parser is asked; its refusal names workflow,
            key and what was stored.

        Raises: `StepFailed`, `OutcomeUnknown`, `EffectTorn`, `NotEncodable`, `Misconfigured` for an
        effect that is not an async function.
        """
        # it may be a parser, where the first release took one
        if returns is None and args and callable(args[0]):
            from durable_core._compat.steps import take_parser

            returns, args = take_parser(effect, args)
        # A pass may replay many thousands of steps. So this does without `noted` and `_recorded`,
        # which pass arguments on.
        return Unawaited(self.not_begun, key, self._step(key, effect, args, returns, options))

    async def _step(
        self, key: str, effect: Effect[*Ts, T], args: tuple[*Ts], returns: Returns, options: Options
    ) -> object:
        # in a loop they stay the same
        if (checked := self._checked)[0] is not effect or checked[1] is not returns:
            checked = self._checked = (
                effect,
                returns,
                parser_of(self._workflow, key, effect, returns),
            )
        is_gated = self._take(key, effect, args)
        try:
            if is_gated or not self.order.is_alone(key):
                work = self._result(
                    key, key, is_gated, checked[2], self._stepped, effect, args, options, checked[2]
                )
                return await self._in_order(key, work)
            if (stored := self._stored(key, key)) is not NOTHING:
                return parsed(self._workflow, key, checked[2], stored)
            running = self._do(key, key, self._stepped, effect, args, options, checked[2])
            recorded = await self._with_ticket(self.order.open_alone(key), key, running)
            return parsed(self._workflow, key, checked[2], recorded.value, fresh=recorded.first)
        except NotParsed as refused:
            # parsing comes after recording: without a record the effect would run again
            if (refused.workflow, refused.key) == (self._workflow, key):
                refused.advice = _SAVED
            raise

    @overload
    async def each(
        self, key: str, effect: Effect[A, T], items: Iterable[A], /, **options: Unpack[EachOptions]
    ) -> list[T]: ...

    @overload
    async def each(
        self,
        key: str,
        effect: Effect[A, T],
        items: Iterable[A],
        /,
        *,
        return_failures: Literal[True],
        **options: Unpack[EachOptions],
    ) -> list[T | StepFailed]: ...

    @noted
    async def each(
        self,
        key: str,
        effect: Effect[A, T],
        items: Iterable[A],
        /,
        return_failures: bool = False,
        **options: Unpack[EachOptions],
    ) -> Sequence[T | StepFailed]:
        """Runs `effect` for each item as a step, and returns the results in the order of the items.

        At most `at_once` effects run at the same time. The other options are those of `step`, and
        hold for each of them.

        [RUN-EACH] The steps are called `page 0`, `page 1` and so on, after the key `page`: so the
            items have to be the same on every pass, and a set is refused. A step that fails does
            not stop the others: its failure is raised when all have ended. If several fail, that of
            the first item is raised. A step that waits for its next attempt does not count towards
            `at_once`.
        [RUN-EACH-FAILURES] With `return_failures` a `StepFailed` is not raised: it is returned in
            the list.

        Raises: as `step`.
        """
        keys.check_limit(at_once := options.pop("at_once", 10), "at_once")
        if isinstance(items, (set, frozenset)):
            raise Misconfigured(
                f"run.each({key!r}, ...) was given a set, which has another order in each "
                "process: after a restart results would belong to other items. Write "
                "sorted(items)"
            )
        items, places = list(items), asyncio.Semaphore(at_once)
        names = [f"{key} {number}" for number in range(len(items))]
        self._calls.together.update(dict.fromkeys(names, places))
        work = self._each(names, effect, items, return_failures, options)
        return await (self._in_order(keys.EACH + key, work, names) if names else work)

    async def _each(
        self,
        names: list[str],
        effect: Effect[A, T],
        items: list[A],
        return_failures: bool,
        options: EachOptions,
    ) -> Sequence[T | StepFailed]:
        steps = [
            self.step(name, effect, item, **cast("Options", options))
            for name, item in zip(names, items, strict=True)
        ]
        ended = await asyncio.gather(*steps, return_exceptions=True)  # noqa: TID251 - one that fails ends no other
        errors = [one for one in ended if isinstance(one, BaseException)]
        error = min(errors, key=_place_in_line, default=None)
        try:
            if error is None or (return_failures and isinstance(error, StepFailed)):
                return cast("list[T | StepFailed]", ended)
            self._given_up.update(one.key for one in errors if isinstance(one, StepFailed))
            raise error
        finally:
            del ended, errors, error  # avoids a reference cycle through their tracebacks

    @noted
    async def tell(self, key: str, value: object) -> None:
        """Publishes a value, once, to whoever watches the workflow.

        In an effect use `durable_core.tell`. [RUN-TELL]
        """
        await self.step(key, _tell, value)

    @noted
    async def transact(
        self, key: str, effect: E_contra, returns: Parser[T], *, within: timedelta | None = None
    ) -> T:
        """Lets the store apply an effect and record its result in one commit, and returns what the
        store holds, parsed.

        As `step` otherwise; see CKP-TRANSACT-ONCE.

        Raises: `EffectTorn`, `NotEncodable`, `Misconfigured`, and whatever the effect raises.
        """
        if within is not None:
            keys.check_duration(within, "within")
        if self.interceptor is not None:
            effect = self.interceptor.wrap_transaction(key, effect)
        return await self._recorded(
            key, key, check_parser(returns), self._transacted, effect, within
        )

    # Names and records

    async def _recorded(
        self,
        key: str,
        record: str,
        parse: Parser[T],
        work: Work[*Ts, Recorded],
        *args: *Ts,
        is_wait: bool = False,
    ) -> T:
        """Returns what is recorded for a call, parsed.

        Where nothing is, it does the work of the call, which records it.
        """
        is_gated = self._take(key, cast("tuple[object, ...]", args)[:2])
        return await self._in_order(
            key, self._result(key, record, is_gated, parse, work, *args), is_wait=is_wait
        )

    def _in_order(
        self,
        key: str,
        work: Coroutine[object, object, T],
        parts: Sequence[str] = (),
        *,
        is_wait: bool = False,
    ) -> Awaitable[T]:
        """Does the work of a call, and returns to the body at the same point on every pass.

        Clauses: [RUN-ORDER]
        """
        return self._with_ticket(self.order.open(key, parts, is_wait=is_wait), key, work)

    async def _with_ticket(
        self, ticket: Ticket | None, key: str, work: Coroutine[object, object, T]
    ) -> T:
        order = self.order
        if ticket is None:
            return await work
        try:
            if not order.may_begin(ticket):
                await order.hold(ticket)
            try:
                value = await work
            except (Exception, Cancelled) as error:
                if not order.may_return(ticket):
                    # which the calls of other branches clear meanwhile
                    given_up = set(self._given_up)
                    await order.finish(ticket, error)
                    self._given_up |= given_up
                raise
            if not order.may_return(ticket):
                await order.finish(ticket)
            return value
        except asyncio.CancelledError:
            work.close()  # in case it has not begun
            self._free(key)
            if self.interceptor is not None:
                parts = [part for part in self._calls.together if self._calls.whole_of(part) == key]
                self.interceptor.on_cancelled([key, *parts])
            await order.finish_cancelled(ticket)
            raise
        finally:
            order.close(ticket)

    async def _result(
        self,
        key: str,
        record: str,
        is_gated: bool,
        parse: Parser[T],
        work: Work[*Ts, Recorded],
        *args: *Ts,
    ) -> T:
        if is_gated:
            await self._do(key, key, self._told)
        if (stored := self._stored(key, record)) is not NOTHING:
            return parsed(self._workflow, record, parse, stored)
        recorded = await self._do(key, record, work, *args)
        return parsed(self._workflow, record, parse, recorded.value, fresh=recorded.first)

    def _stored(self, key: str, record: str) -> object:
        """Returns what an earlier pass recorded for a call, or `NOTHING`.

        Raises the failure that it recorded.
        """
        # it outranks a value
        if self._records.has_failures and (failure := self._records.failure_of(key)) is not None:
            self._given_up.add(key)
            raise failed(self._workflow, key, self._records[failure])
        if type(stored := self._records.get(record, NOTHING)) is Torn:
            raise EffectTorn(self._workflow, key, stored.reason)
        if self._records.observer is not None and stored is not NOTHING:
            self._records.tell("StepReplayed", record)
        return stored

    def _take(
        self, key: str, what: object = None, given: object = None, allow_input: bool = False
    ) -> bool:
        """Takes a name.

        Returns whether the workflow was cancelled and the call has to wait in `_told`
        first. [RUN-CANCEL]

        `what` and `given` show whether a call repeats an earlier one. For a step they are its
        effect and its arguments.
        """
        if self.interceptor is not None:
            self.interceptor.on_call(key)
        self._calls.reached()
        self._given_up.clear()
        self.rejections.pending.clear()
        try:
            keys.check_own_key(self._workflow, key, allow_input)
        except ReservedKey:
            if not self._records.allows_reserved(key):
                raise
        if (before := self._names.get(key)) is not None and (
            before[0] == self._failures
            or not _is_same(before[1:], (what, given))
            or self._calls.is_under_way(key)
        ):
            raise DuplicateStep(self._workflow, key)
        self._names[key] = self._failures, what, given
        self.not_begun.pop(key, None)
        if self._cancellation is None:
            return False
        if (
            self._records.result_of(key) is None
            and (overlooked := self._calls.overlooked.take()) is not None
        ):
            self._free(key)
            raise overlooked
        return self._cancellation.holds(key)

    async def _told(self, call: Call) -> None:
        """Returns when the body knows that its workflow was cancelled; raises `Cancelled` in the
        call that tells it.
        """
        if call.made_in is self._calls.mark:  # others belong to an effect, which goes on to its end
            await self._calls.hold(call, gate(call))

    async def _do(self, key: str, record: str, work: Work[*Ts, T], *args: *Ts) -> T:
        """Does the work of a call, which records its result under `record`.

        If it records nothing, its name is free again.
        """
        call = self._calls.begin(key)
        try:
            if self.empty_looks:
                self._calls.refuse()
                await self.record_looks()
            value = await work(call, *args)
        except BaseException as error:
            error.__dict__.setdefault("durable_step", key)  # for the log
            has_failed = self._records.failure_of(key) is not None
            if isinstance(error, (Cancelled, asyncio.CancelledError)) or not (
                has_failed or record in self._records
            ):
                self._free(key)
            elif has_failed:
                self._given_up.add(key)
            self._calls.end(call, error)
            raise
        self._calls.end(call)
        return value

    def _free(self, key: str) -> None:
        """Lets the body use a name again, after a call that was cancelled or recorded nothing.

        Clauses: [RUN-STEP-NAME]
        """
        self._names[key] = None
        self._failures += 1

    async def _begin(self, call: Call) -> None:
        """Waits until the call may write, or make any other lasting change.

        Raises if the pass is about to end.
        """
        if self.interceptor is not None and not self.interceptor.may_record(call.key):
            await self._stop(call)
        self._calls.refuse()
        if (wait := await self._cancelled(call)) is not None:
            await self._calls.hold(call, wait)
        if self.order.is_unsaved:
            await self.order.save()
            self._calls.refuse()

    async def _stop(self, call: Call) -> None:
        """Holds a call that the interceptor has refused until the pass suspends."""
        if self._cancellation is not None and self._cancellation.stops(call):
            await self._calls.hold(call, gate(call))
        while True:
            await self._calls.hold(call, Wait("value", call.key, None))

    def _notice(self) -> Cancellation[E_contra]:
        """Takes note that the workflow was cancelled."""
        if self._cancellation is None:
            self._cancellation = Cancellation(self._calls, self._records)
        return self._cancellation

    async def _cancelled(self, call: Call) -> Wait | None:
        """Returns what the call waits for when the workflow is cancelled.

        A long pass looks at the store from time to time.
        """
        if self._cancellation is None and self._records.is_old:
            self._calls.refuse()
            await self._records.refresh()
            if keys.CANCEL in self._records:
                self._notice()
        return (
            gate(call)
            if self._cancellation is not None and self._cancellation.stops(call)
            else None
        )

    @property
    def reached(self) -> Collection[str]:
        """The names of the calls that the body has made, with the steps of an `each` that was
        cancelled before it made them.
        """
        return self._names.keys() | self._calls.together.keys()

    @property
    def unasked(self) -> tuple[str, ...]:
        """The names of saved results that the body did not ask for: of steps that were renamed or
        removed.
        """
        return tuple(
            key
            for key in self._records.loaded
            if not (
                key in self._names
                or key in self._calls.together
                or key == keys.INPUT
                or keys.is_reserved(key)
            )
        )

    @property
    def called(self) -> Collection[str]:
        """The names of the calls that the body has made, in that order."""
        return self._names.keys()

    def has_just_failed(self, key: str) -> bool:
        """Says whether a step or a child has failed permanently, and the body has made no call
        since.
        """
        return key in self._given_up

    def refuse_forgotten(self) -> None:
        """Refuses the end of a body that forgot to await a call. [RUN-AWAIT]"""
        for call in self.not_begun.values():
            # One whose task was cancelled before it began is closed, and nobody forgot it.
            if getcoroutinestate(call.coroutine) == CORO_CREATED:
                raise call.forgotten(f"of workflow {self._workflow!r} called")

    # Effects

    def _doing(
        self, key: str, effect: Callable[[], Awaitable[object]]
    ) -> Callable[[], Awaitable[object]]:
        """Returns what the step does: its effect.

        `crash_everywhere` puts something else in its place.
        """
        if self.interceptor is None:
            return effect
        return intercept_effect(self.interceptor, key, effect)

    async def _stepped(
        self,
        call: Call,
        function: Effect[*Ts, object],
        args: tuple[*Ts],
        options: Options,
        parse: Parser[object],
    ) -> Recorded:
        """Runs an effect until it has a result.

        While the call waits it has no place, neither under a limit nor in `each`.
        """
        key, records = call.key, self._records
        if self.interceptor is not None and not self.interceptor.may_run(key):
            await self._stop(call)
        if options:
            check_options(key, options)
        effect, limit = self._doing(key, partial(function, *args)), options.get("limit")
        if limit is not None:
            call.interrupted = partial(self.order.interrupt, key)
            if limit not in self._entrances:
                self._entrances[limit] = limit.entrance(records.claim, records.checkpointer)
        places, wait = (
            self._calls.together.get(key),
            next_attempt(records, key) if records.has_failures else None,
        )
        while True:
            if wait is not None:
                call.effect = False
                try:
                    await self._calls.hold(call, wait)
                except BaseException:
                    if limit is not None:
                        self._entrances[limit].stop_waiting(call)
                    raise
            if places is not None:
                await places.acquire()
            try:
                if (wait := await self._cancelled(call)) is None:
                    attempt = Step(self._calls, call, records, effect, options, parse).done
                    ended = await (
                        attempt() if limit is None else self._entrances[limit].run(call, attempt)
                    )
                    if isinstance(ended, Recorded) and key in records:
                        return ended
                    wait = ended if isinstance(ended, Wait) else next_attempt(records, key)
            finally:
                if places is not None:
                    places.release()

    async def _transacted(self, call: Call, effect: E_contra, within: timedelta | None) -> Recorded:
        records, claim = self._records, self._records.claim
        if self.interceptor is not None and not self.interceptor.may_run(call.key):
            await self._stop(call)
        await self._begin(call)
        await claim.ready(records.checkpointer, call.key, within)
        self._calls.refuse()
        sent = claim.monotonic()
        call.effect = True
        try:
            recorded = Recorded(
                await records.checkpointer.transact(claim.holder, call.key, effect), True
            )
        except Exception:  # perhaps only the reply to the commit was lost
            await records.refresh()
            if call.key not in records or isinstance(records[call.key], Torn):
                raise
            return Recorded(records[call.key], False)
        records.wrote(sent, call.key, recorded)
        return recorded

    # What a pass records at its end

    async def allow_attempts(self) -> None:
        """Resets the attempts of the steps and children that made the workflow fail, in case it is
        revived.

        [RUN-STEP-RETRY] [RUN-CHILD]

        They are not reset if the body has done something since: it may have undone what the step
        relies on.
        """
        for key in sorted(self._given_up):
            if given_up(self._records, key) or keys.CHILD + key in self._records:
                await self._records.record(next_record(self._records, key), None)

    async def end_suspended(self) -> None:
        """Records what has to be recorded before the pass ends, as it is suspended.

        Clauses: [RUN-RECEIVE-NONE] [RUN-CANCEL]
        """
        await self.record_looks()
        if self._cancellation is not None:
            await self._records.claim.insist(
                keys.CANCELLED, partial(self._cancellation.choose, self._durable)
            )

    async def record_looks(self) -> None:
        """Records the inbox reads that found nothing, before the body acts on that result.

        Clauses: [RUN-RECEIVE-NONE]
        """
        for record in list(self.empty_looks):
            await self._records.record(record, None)
            self.empty_looks.pop(record, None)


def _is_same(before: object, asked: object) -> bool:
    try:
        return before == asked
    except Exception:  # an array of numpy compares each of its elements
        return False


async def _tell(value: object) -> None:
    tell(value)


def _place_in_line(error: BaseException) -> int:
    """Ranks the errors in `each`, which raises the lowest: a lost claim, an ordinary error, a
    suspension, `StepFailed`.

    Why not the first: a body may go on after a `StepFailed`, and must not while a sibling has yet
    to be tried again.
    """
    return (
        3
        if isinstance(error, StepFailed)
        else 2
        if isinstance(error, Suspended)
        else int(isinstance(error, Exception))
    )
