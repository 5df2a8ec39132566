"""`Run`, whose methods hand each call to the engine."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import datetime, timedelta
from typing import (
    Concatenate,
    Literal,
    Never,
    Protocol,
    TypeForm,
    Unpack,
    cast,
    overload,
)
lazy from uuid import UUID

from durable_core.codec import as_name
from durable_core.contract import E_contra, Entry
from durable_core.engines.steps import Unawaited
from durable_core.engines.values import as_queue
from durable_core.errors import Misconfigured, StepFailed, shortened
from durable_core.keys import check_name
from durable_core.parsing import Parser
from durable_core.run import Run as SmallRun
from durable_flow.runtime._functions.arguments import NOTHING, AsyncStepFunction, StepFunction
from durable_flow.runtime._functions.workflow_functions import (
    NOT_GIVEN,
    TakesInput,
    TypedWorkflow,
    queue_of_child,
    resolve_child,
)
from durable_flow.runtime._step_options import EachOptions, Options, Returns
from durable_flow.runtime._steps.awaited import must_be_awaited
from durable_flow.runtime._steps.calling import CallingStep
from durable_flow.runtime._values.given import Given
from durable_flow.runtime._values.narrowing import deferring_refusals
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.runtime.history.tags import TagValue
from durable_flow.runtime.hooks.gate import Limiting
lazy from durable_flow.runtime._engine.children.dropped import check_cancellable
lazy from durable_flow.runtime._engine.children.options import checked_options
lazy from durable_flow.runtime._engine.hooks import HooksOfPass
lazy from durable_flow.runtime._engine.passes import ActivePass
lazy from durable_flow.runtime._engine.records.rejections import Rejections

# At run time each `TypeForm` is a `Parser`. `TypeForm` gets overloads of its own below, because
# mypy does not recognize it in a union. Type checkers then find the implementations too narrow, so
# those have `ignore` comments.


class Askable[**Arguments, T](Protocol):
    """The part of an `@entity` that `Run` uses.

    It has a `ParamSpec`, because a type variable would widen a `Literal` message.
    """

    def _asked_by(
        self, run: Run[Never], name: str, /, *args: Arguments.args, **kwargs: Arguments.kwargs
    ) -> Awaitable[T]: ...

    def _sent_by(
        self, run: Run[Never], name: str, /, *args: Arguments.args, **kwargs: Arguments.kwargs
    ) -> Awaitable[None]: ...


def _check_entity(method: str, key: str, entity: object) -> None:
    if not hasattr(entity, "_asked_by"):
        raise Misconfigured(
            f"run.{method}({key!r}, ...) takes an @entity, not {shortened(entity)}: write "
            f"run.{method}(name, entity, key, message), or run.child for a workflow"
        )


class Run(SmallRun[E_contra]):
    """The first argument of a workflow function, with which you run steps, sleep and wait.

    Your function is replayed: it runs again from the top, with a new `Run`, after a crash or a
    deploy, and after each wait unless the worker has cached the workflow. A call that already has a
    recorded result returns it immediately. The result is found by the call's `key`, so each call
    needs a key that is unique within the workflow and the same on every replay. Calls may run in
    parallel, with `asyncio.gather` or a `TaskGroup`.

    Every call may raise:

    - `Cancelled`: the workflow was cancelled. Catch the exception to clean up, then re-raise.
    - `Suspended` and `Fenced`: the function has to stop here, because the workflow waits or because
      this worker no longer owns it. Let these `BaseException`s propagate.
    - `DuplicateStep`: the function has already used this key for another call.
    - `ReservedKey` and `ValueError`: the key cannot be used.
    - `NotParsed`: the recorded value does not have the expected type.

    Example:
        ```python
        @workflow(retry=Retry())  # of durable_flow; with core alone, call `run.input`
        async def order(run: Run, amount: int) -> str:
            receipt = await run.step("charge", charge, amount)
            await run.sleep("cooling off", timedelta(days=14))
            return receipt
        ```
    """

    def __init__(self, active: ActivePass[E_contra]) -> None:
        self._pass = active
        self._steps = active.steps
        self._records = active.records
        self._not_awaited = active.replay.names.not_awaited
        self.rejections: Rejections = active.rejections
        """For libraries that make steps. `add(key, attempt)` rejects a step's recorded result, if
        the workflow then fails before its next call. After that, `key in run.rejections` is true.
        """

    def __repr__(self) -> str:
        token = self._records.claim.holder.token
        return f"<Run of {self.workflow!r}, token {token}, {len(self._pass.called)} names used>"

    @property
    def _hooks(self) -> HooksOfPass:
        return HooksOfPass(self._pass)

    def _step_named(self, key: str) -> CallingStep:
        return self._pass.steps.named(key)

    @property
    def workflow(self) -> str:
        """The id of the running workflow, such as "order/42"."""
        return self._records.workflow

    @property
    def unasked(self) -> tuple[str, ...]:
        """The keys of recorded results that the function has not asked for so far in this replay.

        For example, these are the keys of steps that you have removed from the code.
        """
        return self._pass.replay.names.unasked

    def idempotency_key(self, key: str) -> str:
        """Returns an idempotency key for a request to another service.

        Send it with the request, so that the service can recognize a step that runs twice.

        Do not use this in a workflow that returns `Again`, for work that you do for each message,
        or in a run of `start_next`. Make the key from your own data there, as in
        `f"charge {contract.id} {month}"`. The reason is that a store can lose writes, as in a
        restore. An iteration that is then repeated would get a new key, and a new message or run
        would get the key of a lost one.

        Args:
            key: A name, usually that of the step.

        Returns:
            64 hexadecimal digits that are the same on every replay and on every worker. The digits
            depend on the workflow's id and on `key`, and change each time the workflow returns
            `Again`, and with each run that a message starts. If you delete a workflow and `start`
            its id again, it gets the same digits as after the first `start`.

        Example:
            ```python
            await run.step("charge", charge, amount, run.idempotency_key("charge"))
            ```
        """
        return self._steps.idempotency_key(as_name(key))

    @overload
    async def step[*Ts, T](
        self,
        key: str,
        function: AsyncStepFunction[*Ts, T],
        /,
        *args: *Ts,
        **options: Unpack[Options],
    ) -> T: ...

    @overload
    async def step[*Ts, T](
        self, key: str, function: Callable[[*Ts], T], /, *args: *Ts, **options: Unpack[Options]
    ) -> T: ...

    @overload
    async def step[*Ts, T](
        self,
        key: str,
        function: StepFunction[*Ts],
        /,
        *args: *Ts,
        returns: Parser[T],
        **options: Unpack[Options],
    ) -> T: ...

    def step[*Ts](
        self,
        key: str,
        function: StepFunction[*Ts],
        /,
        *args: *Ts,
        returns: Returns = None,
        **options: Unpack[Options],
    ) -> Awaitable[object]:
        """Calls `function(*args)` and records the result, unless a result is recorded already.

        If the worker crashes before the result is recorded, the function runs again: make the
        function idempotent, or use `at_most_once`. If the function raises an exception to which
        neither `failures` nor `retry` applies, the step raises that same exception. It is recorded
        only if the workflow catches it and makes another call.

        Args:
            key: A name that is unique within the workflow.
            function: The step function. A synchronous one runs in a thread.
            *args: The arguments of the function, which are not recorded.
            returns: The type or parser of the result. By default, the function's return annotation.
            **options: See below.

        Keyword Args:
            retry (Retry): The maximum number of attempts, and the backoff between them. By default
                that of `@workflow(retry=)`, which `None` turns off.
            failures (tuple): Exception types that are recorded as the result and never retried.
                With `retry`, an exception group that contains only these types counts as its first
                member.
            timeout (timedelta): When to cancel an attempt, which then raises `TimeoutError`.
            within (timedelta): The step gets at least this long before it counts as stuck, and
                another worker may repeat it.
            at_most_once (bool): Never run the function again, even if its outcome is unknown.
            cancellable (bool): Stop the step when the workflow is cancelled. In a thread, it
                stops at its next `raise_if_cancelled` or `checkpoint`.
            limit (Limit): A concurrency or rate limit across all processes, from `durable_flow`.

        Returns:
            The result as read back from the store, so you get the same value the first time and on
            every replay.

        Raises:
            StepFailed: The function raised one of `failures`, the last attempt failed, or the
                result exceeds the size limit.
            OutcomeUnknown: An `at_most_once` step started, and the outcome is unknown.
            NotEncodable: The store cannot hold the result.
            EffectTorn: The key belongs to a transaction that the store applied only in part.
            Misconfigured: `function` is a lambda or is not callable, or an option is invalid.

        Example:
            ```python
            receipt = await run.step("charge", charge, amount, retry=Retry())
            ```
        """
        if type(key) is not str:
            key = as_name(key)
        # `must_be_awaited` is inlined here for speed, since a pass may replay many thousands of
        # steps.
        return Unawaited(
            self._not_awaited, key, self._steps.step(key, function, args, returns, options)
        )

    @overload
    async def each[A, T](
        self,
        key: str,
        function: AsyncStepFunction[A, T],
        items: Iterable[A],
        /,
        **options: Unpack[EachOptions],
    ) -> list[T]: ...

    @overload
    async def each[A, T](
        self,
        key: str,
        function: AsyncStepFunction[A, T],
        items: Iterable[A],
        /,
        *,
        return_failures: Literal[True],
        **options: Unpack[EachOptions],
    ) -> list[T | StepFailed]: ...

    @overload
    async def each[A, T](
        self,
        key: str,
        function: Callable[[A], T],
        items: Iterable[A],
        /,
        **options: Unpack[EachOptions],
    ) -> list[T]: ...

    @overload
    async def each[A, T](
        self,
        key: str,
        function: Callable[[A], T],
        items: Iterable[A],
        /,
        *,
        return_failures: Literal[True],
        **options: Unpack[EachOptions],
    ) -> list[T | StepFailed]: ...

    @must_be_awaited
    async def each[A](
        self,
        key: str,
        function: StepFunction[A],
        items: Iterable[A],
        /,
        return_failures: bool = False,
        **options: Unpack[EachOptions],
    ) -> Sequence[object]:
        """Runs `function(item)` as a step for each item, in parallel.

        A failing step does not stop the other steps. The error is raised when all steps have ended.

        Args:
            key: The prefix of the steps' names: `page 0`, `page 1` and so on for `page`.
            function: The step function, async or synchronous, with one parameter.
            items: The items, which must be the same and in the same order on every replay.
            return_failures: Put a `StepFailed` into the list instead of raising it.
            **options: The options of `step`, which apply to each step, and `at_once`: the maximum
                number of concurrent steps, 10 by default.

        Returns:
            The results, in the order of the items.

        Raises:
            StepFailed: A step raised one of its `failures`, its last attempt failed, or its result
                exceeds the size limit. If several steps fail so, you get the error of the earliest
                item. Any other exception comes first.
            TooLarge: There are more items than `SizeLimits` allows, by default a million.
            Misconfigured: `items` is a set, whose order differs between processes.

        Example:
            ```python
            pages = await run.each("page", fetch, urls, at_once=5)
            ```
        """
        return await self._steps.each(self.step, key, function, items, return_failures, options)

    @must_be_awaited
    async def transact[T](
        self, key: str, effect: E_contra, returns: Parser[T], *, within: timedelta | None = None
    ) -> T:
        """Runs a step whose database writes commit together with its result, exactly once.

        The writes must go to the store's own database.

        Args:
            key: A name that is unique within the workflow.
            effect: A store-specific operation, such as a function that takes the transaction.
            returns: The type or parser of the result.
            within: The step gets at least this long before it counts as stuck, and another worker
                may take the workflow over.

        Returns:
            The result as read back from the store.

        Raises:
            EffectTorn: The operation failed, and the store could not roll back.
            NotEncodable: The store cannot hold the result.
            Misconfigured: The store cannot apply this operation.
            Exception: Whatever the operation raises, or the database driver's error during an
                outage of the store. By then its writes are rolled back for good.

        Example:
            ```python
            invoice = await run.transact("invoice", insert_invoice, int)
            ```
        """
        return await self._steps.transact(key, effect, returns, within)

    def hold(self, key: str, limit: Limiting) -> AbstractAsyncContextManager[None]:
        """Holds one slot of a limit for an `async with` block, even during sleeps and crashes.

        Use it as a lock or a semaphore across workflows. The workflow waits for the slot in FIFO
        order, without holding a worker. The slot is freed when the block or the workflow ends,
        which includes a permanent failure. So if a workflow fails inside the block and you retry it
        with `revive`, it waits for a slot again, and others may have had the slot meanwhile.

        Args:
            key: A name that is unique within the workflow.
            limit: A `durable_flow.limit.Limit`. The limit's rates count how often a block begins.

        Raises:
            Misconfigured: A block around this one holds the same limit, or the store does not
                support holds.

        Example:
            ```python
            async with run.hold("account", Limit(f"account {number}", at_once=1)):
                balance = await run.step("read", read_balance, number)
                await run.step("write", write_balance, number, balance + amount)
            ```
        """
        if (block := getattr(limit, "_block", None)) is None:
            raise Misconfigured(
                f"workflow {self.workflow!r} calls run.hold({key!r}, {shortened(limit)}): write "
                f'run.hold({key!r}, Limit("name", at_once=1)), and nest blocks for several limits'
            )
        # The cast holds because only a `Limit` has `_block`.
        return cast("AbstractAsyncContextManager[None]", block(self, as_name(key)))

    @must_be_awaited
    async def tell(self, key: str, value: object) -> None:
        """Publishes a value, such as progress, to the workflow's stream. The call is a step.

        Clients read the stream with `told`. Inside a step function, use
        `durable_flow.runtime.tell`. If a deploy adds this call, a workflow in flight publishes the
        value only if no later call has published a value.

        Args:
            key: A name that is unique within the workflow.
            value: The value to publish.

        Raises:
            NotEncodable: The store cannot hold the value.
            Misconfigured: The store does not support streams.

        Example:
            ```python
            await run.tell("progress", "payment received")
            ```
        """
        await self.step(key, self._pass.replay.telling.publish, value, retry=None)

    @overload
    async def child[T](
        self,
        key: str,
        workflow: TypedWorkflow[None, T],
        child_key: int | str | UUID,
        /,
        *,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> T: ...

    @overload
    async def child[A, T](
        self,
        key: str,
        workflow: TypedWorkflow[A, T],
        child_key: int | str | UUID,
        value: A,
        /,
        *,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> T: ...

    @overload
    async def child[A, T](
        self,
        key: str,
        workflow: TakesInput[Concatenate[A, ...], T],
        child_key: int | str | UUID,
        value: Given[A],
        /,
        *,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> T: ...

    @overload
    async def child[T](
        self,
        key: str,
        workflow: str,
        value: object = None,
        /,
        *,
        returns: Parser[T],
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> T: ...

    @must_be_awaited
    async def child(
        self,
        key: str,
        workflow: object,
        /,
        *args: object,
        returns: Parser[object] = NOT_GIVEN,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> object:
        """Starts a child workflow, once, and waits for its result without holding a worker.

        A child that is still running is cancelled when this workflow is cancelled, is deleted or
        returns, also if this workflow returns `Again`.

        Args:
            key: A name that is unique within this workflow.
            workflow: A `@workflow`, or the id of the child.
            *args: The child's key (not after an id), and then its input, if it has one.
            returns: The type or parser of the child's result. A `@workflow` needs none.
            queue: The queue whose workers run the child. By default, that of this workflow,
                unless the child is a job that declares `queue=`.
            cancellable: Cancel the child if the task of this call is cancelled, as by a timeout or
                a failing `TaskGroup`. With `False` it goes on. Without either, it goes on too,
                and this workflow is held at its next step, with `ChildAbandoned`. To wait for the
                child's cleanup, make the call again. If that timeout or error fails this workflow,
                a later `cancel` does not run its `except Cancelled` block, so compensate with a
                `Saga`.
            deadline: When the child is cancelled: a time, or how long after its start. The call
                waits until a worker of the child's queue has run the cleanup.
            tags: The tags of the child.

        Returns:
            The result of the child.

        Raises:
            StepFailed: The child did not finish. `kind` is "Failed", "Cancelled" or "Deleted".
            Misconfigured: The id was started by another call, or with another input.

        Example:
            ```python
            label = await run.child("ship", f"shipment/{order_id}", address, returns=str)
            label = await run.child("ship", shipment, order_id, address)  # a `@workflow`
            ```
        """
        if (queue := as_queue(queue_of_child(workflow, queue))) is not None:
            check_name(queue, f"the queue of {key!r}", workflow=self.workflow)
        check_cancellable(key, cancellable)
        with deferring_refusals() as refusals:
            child, value, parse = resolve_child(key, workflow, args, returns)
        options = None
        if deadline is not None or tags is not None:
            given = StartOptions(deadline=deadline, tags=tags)
            options = checked_options(self.workflow, key, child, given)
        return await self._pass.children.call(
            key,
            as_name(child),
            value,
            parse,
            queue or "",
            options,
            cancellable=cancellable,
            refusals=refusals,
        )

    def child_id(self, name: str, key: str) -> str:
        """Makes an id for a child workflow, for when your data has no unique key for it.

        The call starts nothing: give the id to `child`. It is the same on every replay, differs
        from the ids that other workflows get, and changes after `Again` and in each new run that a
        message with `start=` begins.

        The child's idempotency keys are derived from its id. So in the cases where
        `idempotency_key` tells you to make a key from your own data, such as a loop with `Again`,
        make the child's id from that data too.

        Args:
            name: The name of the child's workflow function.
            key: A name that you choose, usually that of the `child` call. Different names give
                different ids.

        Returns:
            `name`, a slash, and the first 32 of the hexadecimal digits of `idempotency_key(key)`.

        Example:
            ```python
            label = await run.child("ship", run.child_id("shipment", "ship"), address, returns=str)
            ```
        """
        return self._pass.patterns.child_id(as_name(name), as_name(key))

    @overload
    async def children[A, T](
        self,
        key: str,
        workflow: TypedWorkflow[A, T],
        items: Iterable[A],
        /,
        *,
        at_once: int = 10,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> list[T]: ...

    @overload
    async def children[A, T](
        self,
        key: str,
        workflow: TakesInput[Concatenate[A, ...], T],
        items: Iterable[Given[A]],
        /,
        *,
        at_once: int = 10,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> list[T]: ...

    @overload
    async def children[A, T](
        self,
        key: str,
        workflow: TypedWorkflow[A, T],
        items: Iterable[A],
        /,
        *,
        at_once: int = 10,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
        return_failures: Literal[True],
    ) -> list[T | StepFailed]: ...

    @overload
    async def children[A, T](
        self,
        key: str,
        workflow: TakesInput[Concatenate[A, ...], T],
        items: Iterable[Given[A]],
        /,
        *,
        at_once: int = 10,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
        return_failures: Literal[True],
    ) -> list[T | StepFailed]: ...

    @overload
    async def children[T](
        self,
        key: str,
        workflow: str,
        items: Iterable[object],
        /,
        *,
        returns: Parser[T],
        at_once: int = 10,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
    ) -> list[T]: ...

    @overload
    async def children[T](
        self,
        key: str,
        workflow: str,
        items: Iterable[object],
        /,
        *,
        returns: Parser[T],
        at_once: int = 10,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
        return_failures: Literal[True],
    ) -> list[T | StepFailed]: ...

    @must_be_awaited
    async def children(
        self,
        key: str,
        workflow: object,
        items: Iterable[object],
        /,
        *,
        returns: Parser[object] = NOT_GIVEN,
        at_once: int = 10,
        queue: str | None = None,
        cancellable: bool | None = None,
        deadline: timedelta | datetime | None = None,
        tags: Mapping[str, TagValue] | None = None,
        return_failures: bool = False,
    ) -> Sequence[object]:
        """Runs a child workflow for each item, a few at a time, and waits for all children.

        A child that fails does not stop the others, and one that retries or waits uses only one
        slot of `at_once`. More than fifty items are divided among workflows called
        `durable:children/…`. In a test with `crash_everywhere`, use at most fifty, and supply each
        result under the name of its call.

        Args:
            key: The prefix of the calls' names: `page 0`, `page 1` and so on for `page`.
            workflow: The name of the children's function, or a `@workflow`. A child's id is
                `child_id(name, key)`, a slash and the number of the item.
            items: The inputs: the same values in the same order on every replay.
            returns: The type or parser of a child's result. A `@workflow` needs none.
            at_once: The maximum number of children that run concurrently.
            queue: The queue whose workers run the children. By default, that of this workflow,
                unless the child is a job that declares `queue=`.
            cancellable: Cancel the children if the task of this call is cancelled, as in `child`.
            deadline: When a child is cancelled, as in `child`. A duration counts from the start of
                each child.
            tags: The tags of each child.
            return_failures: Put a `StepFailed` into the list instead of raising it.

        Returns:
            The results, in the order of the items.

        Raises:
            StepFailed: A child did not finish. The error is raised when all children have ended.
            NotEncodable: The store cannot hold an item. No child was started.
            Misconfigured: `items` is a set, whose order differs between processes.

        Example:
            ```python
            sizes = await run.children("video", "transcode", urls, returns=int, at_once=5)
            ```
        """
        check_cancellable(key, cancellable)
        options = StartOptions(deadline=deadline, tags=tags)
        queue = queue_of_child(workflow, queue)
        return await self._pass.patterns.children(
            key, workflow, items, returns, at_once, queue, return_failures, cancellable, options
        )

    @overload
    async def ask[A, T](
        self,
        key: str,
        entity: Askable[Concatenate[int | str | UUID, A, ...], T],
        entity_key: int | str | UUID,
        message: A,
        /,
    ) -> T: ...

    @overload
    async def ask[A, T](
        self,
        key: str,
        entity: Askable[Concatenate[int | str | UUID, A, ...], T],
        entity_key: int | str | UUID,
        message: Given[A],
        /,
    ) -> T: ...

    @must_be_awaited
    async def ask[A, T](
        self,
        key: str,
        entity: Askable[Concatenate[int | str | UUID, A, ...], T],
        entity_key: int | str | UUID,
        message: Given[A],
        /,
    ) -> T:
        """Sends a message to an entity, suspends the workflow until the reply, and returns that.

        The message is sent once. Its `once=` is an idempotency key of this workflow, so a workflow
        that you delete and start again with the same id gets the first reply.

        Once the call has begun, it gets its answer even if the workflow is cancelled or its
        deadline passes. So declare a saga's undo directly after the call. `asyncio.timeout` and a
        `TaskGroup` do end the wait, but the message is still handled. While a failed request holds
        up the key, the call waits for somebody to retry or skip that request.

        In a test with `crash_everywhere`, supply the reply under `key`, or `Failed(reason)` for a
        refusal.

        Args:
            key: A name that is unique within the workflow.
            entity: An `@entity` of `durable_flow`.
            entity_key: The entity's key, such as the id of a customer.
            message: The second argument of the entity's function.

        Raises:
            Refused: The entity has raised `GiveUp`, or an operator has skipped the message. If you
                do not catch this, it acts as `GiveUp`, and so undoes a saga.
            NoReply: Somebody has deleted the key or the request during the wait.
            Misconfigured: The message does not fit the annotation. Or the caller is an entity or
                its child, because two keys that ask each other would wait forever.

        Example:
            ```python
            is_covered = await run.ask("pay", account, customer, -cents)
            ```
        """
        _check_entity("ask", key, entity)
        run = cast("Run[Never]", self)  # the entity's call never uses `transact`
        sent = cast("A", message)  # at run time a `Given[A]` is always an `A`
        return await entity._asked_by(run, key, entity_key, sent)  # pyright: ignore[reportPrivateUsage]

    @overload
    async def send[A](
        self,
        key: str,
        entity: Askable[Concatenate[int | str | UUID, A, ...], object],
        entity_key: int | str | UUID,
        message: A,
        /,
    ) -> None: ...

    @overload
    async def send[A](
        self,
        key: str,
        entity: Askable[Concatenate[int | str | UUID, A, ...], object],
        entity_key: int | str | UUID,
        message: Given[A],
        /,
    ) -> None: ...

    @must_be_awaited
    async def send[A](
        self,
        key: str,
        entity: Askable[Concatenate[int | str | UUID, A, ...], object],
        entity_key: int | str | UUID,
        message: Given[A],
        /,
    ) -> None:
        """Sends a message to an entity, and returns as soon as the message is stored.

        The message is sent once, and a failover cannot lose it while keeping the record of this
        call. Its `once=` is an idempotency key of this workflow, as for `ask`. Once the call has
        begun, it is completed even if the workflow is cancelled.

        You do not learn whether the entity refuses the message, so use `ask` if that matters. In a
        test with `crash_everywhere`, the call counts as a step, and sends nothing.

        Args:
            key: A name that is unique within the workflow.
            entity: An `@entity`.
            entity_key: The entity's key, such as the id of a customer.
            message: The second argument of the entity's function.

        Raises:
            Misconfigured: The message does not fit the annotation.
            TooLarge: The message exceeds a size limit. While the key's backlog is full, the call
                is retried.

        Example:
            ```python
            await run.send("points", loyalty, customer, 10)
            ```
        """
        _check_entity("send", key, entity)
        run = cast("Run[Never]", self)  # the entity's call never uses `transact`
        sent = cast("A", message)  # at run time a `Given[A]` is always an `A`
        await entity._sent_by(run, key, entity_key, sent)  # pyright: ignore[reportPrivateUsage]

    @must_be_awaited
    async def tag(self, key: str, tags: Mapping[str, TagValue | None]) -> None:
        """Sets this workflow's tags, as a step. `durable_flow.runtime.workflows` searches by tags.

        Args:
            key: A name that is unique within the workflow.
            tags: Names and values. `None` removes a tag, and tags that are not named stay.

        Raises:
            Misconfigured: The store does not support tags.

        Example:
            ```python
            await run.tag("paid", {"invoice": invoice_id, "stage": "paid"})
            ```
        """
        await self._pass.patterns.tag(key, tags)

    @must_be_awaited
    async def reply(self, entry: Entry[object], value: object) -> None:
        """Replies to a message, as a step. The client's `ask` returns the value to the caller.

        If the message came from `send`, the reply is only recorded.

        Args:
            entry: A message that `receive` or `pending` has returned since the last `Again`.
            value: The reply.

        Raises:
            NotEncodable: The store cannot hold the value.
            DuplicateStep: The message has a reply already.

        Example:
            ```python
            (request,) = await run.receive("request", str, after=None, limit=1)
            await run.reply(request, len(request.value))
            ```
        """
        await self._pass.patterns.reply(entry, value)

    @must_be_awaited
    async def sleep(self, key: str, duration: timedelta | datetime) -> None:
        """Suspends the workflow for a while or until a time, without holding a worker.

        The deadline is recorded when the call is first reached, so restarts and deploys do not move
        the deadline.

        Args:
            key: A name that is unique within the workflow.
            duration: How long to wait, or until when. Zero or less, or a past time, returns
                immediately.

        Raises:
            Misconfigured: `duration` is neither a `timedelta` nor a `datetime` with a time zone.
            ValueError: The deadline is after the year 9999.

        Example:
            ```python
            await run.sleep("trial", timedelta(days=14))
            ```
        """
        await self._pass.waits.sleep(key, duration)

    @overload
    async def awaiting[T](self, key: str, returns: Parser[T]) -> T: ...

    @overload
    async def awaiting[T](
        self, key: str, returns: Parser[T], *, timeout: timedelta, default: object
    ) -> T: ...

    @overload
    async def awaiting[T](self, key: str, returns: TypeForm[T]) -> T: ...

    @overload
    async def awaiting[T](
        self, key: str, returns: TypeForm[T], *, timeout: timedelta, default: object
    ) -> T: ...

    @must_be_awaited  # type: ignore[misc]
    async def awaiting[T](  # pyright: ignore[reportInconsistentOverload]
        self,
        key: str,
        returns: Parser[T],
        *,
        timeout: timedelta | None = None,
        default: object = NOTHING,
    ) -> T:
        """Suspends the workflow until a client sends a value under `key`, and returns the value.

        Clients send it with `signal` or `answer`. The workflow does not hold a worker meanwhile.

        Args:
            key: A name that is unique within the workflow. Clients answer under this name. After
                the wait has returned the default, the workflow may wait under this name again.
            returns: The type or parser of the answer.
            timeout: How long to wait, from when the call is first reached. By default there is no
                limit. A timeout needs `default`. With zero or less, only an answer that has already
                come counts.
            default: The value that is recorded as the answer when the timeout expires.

        Returns:
            The first answer, or the default.

        Raises:
            NotParsed: The answer or the default does not fit `returns`.
            NotEncodable: The store cannot hold the default.
            TypeError: Only one of `timeout` and `default` is given.

        Example:
            ```python
            is_ok = await run.awaiting("approved", bool, timeout=timedelta(days=3), default=False)
            ```
        """
        return await self._pass.waits.awaiting(key, returns, timeout, default)

    @overload
    async def input[T](self, returns: Parser[T]) -> T: ...

    @overload
    async def input[T](self, returns: TypeForm[T]) -> T: ...

    @must_be_awaited  # type: ignore[misc]
    async def input[T](self, returns: Parser[T]) -> T:  # pyright: ignore[reportInconsistentOverload]
        """Returns the value that the workflow was started with.

        Args:
            returns: The type or parser of the input.

        Raises:
            NotParsed: The input does not fit `returns`.

        Example:
            ```python
            amount = await run.input(int)
            ```
        """
        return await self._pass.waits.input(returns)

    @overload
    async def receive[T](
        self,
        key: str,
        returns: Parser[T],
        *,
        after: str | None,
        limit: int | None = None,
        timeout: timedelta | None = None,
    ) -> tuple[Entry[T], ...]: ...

    @overload
    async def receive[T](
        self,
        key: str,
        returns: TypeForm[T],
        *,
        after: str | None,
        limit: int | None = None,
        timeout: timedelta | None = None,
    ) -> tuple[Entry[T], ...]: ...

    @must_be_awaited  # type: ignore[misc]
    async def receive[T](  # pyright: ignore[reportInconsistentOverload]
        self,
        key: str,
        returns: Parser[T],
        *,
        after: str | None,
        limit: int | None = None,
        timeout: timedelta | None = None,
    ) -> tuple[Entry[T], ...]:
        """Suspends the workflow until it has new messages from `send` or `ask`, and returns them.

        To handle every message, return right after a read that has found nothing. If a last step
        follows your loop, read what has arrived during that step with `pending`, in another loop.

        If each run or `Again` reads only once, keep `limit` large, because the store renumbers all
        unread messages in between. With `SizeLimits(records=)`, the messages of one read and their
        steps have to fit into that limit, or the workflow fails permanently.

        To skip messages of the wrong type, read with `limit=1`, catch `NotParsed`, and pass its
        `key` as the next `after`. `Again` also removes such a message. With an `Inbox`, catch the
        error and repeat the call.

        Args:
            key: A name that is unique within the workflow, so each read needs a new name.
            returns: The type or parser of a message.
            after: The key of the last entry that was read, or `None` for the beginning.
            limit: The maximum number of messages to return, by default all.
            timeout: How long to wait, from when the call is first reached. With zero or less, only
                messages that have already come count.

        Returns:
            A tuple of `Entry` objects, oldest first, each with the message's `key` and `value`. It
            is empty only if the timeout expires.

        Raises:
            NotParsed: A message from `send` does not fit `returns`. A request from `ask` that does
                not fit is refused to the caller, and skipped.

        Example:
            ```python
            first = await run.receive("read 1", str, after=None)
            more = await run.receive("read 2", str, after=first[-1].key)
            ```
        """
        return await self._pass.waits.read_inbox(key, returns, after, limit, timeout, wait=True)

    @overload
    async def pending[T](
        self, key: str, returns: Parser[T], *, after: str | None, limit: int | None = None
    ) -> tuple[Entry[T], ...]: ...

    @overload
    async def pending[T](
        self, key: str, returns: TypeForm[T], *, after: str | None, limit: int | None = None
    ) -> tuple[Entry[T], ...]: ...

    @must_be_awaited  # type: ignore[misc]
    async def pending[T](  # pyright: ignore[reportInconsistentOverload]
        self, key: str, returns: Parser[T], *, after: str | None, limit: int | None = None
    ) -> tuple[Entry[T], ...]:
        """Returns the new messages from `send` or `ask`, without waiting for any.

        The read is recorded, so a replay gets the same messages.

        Args:
            key: A name that is unique within the workflow, so each read needs a new name.
            returns: The type or parser of a message.
            after: The key of the last entry that was read, or `None` for the beginning.
            limit: The maximum number of messages to return, by default all.

        Returns:
            A tuple of `Entry` objects, oldest first, each with the message's `key` and `value`. It
            is empty if there is no new message.

        Raises:
            NotParsed: A message from `send` does not fit `returns`. A request from `ask` that does
                not fit is refused to the caller, and skipped.

        Example:
            ```python
            notes = await run.pending("notes", str, after=None)
            ```
        """
        return await self._pass.waits.read_inbox(key, returns, after, limit, None, wait=False)

    @must_be_awaited
    async def now(self, key: str) -> datetime:
        """Records and returns the time, so that every replay gets the same one.

        Use it in place of the system clock, because a workflow function must not read any other
        clock.

        Args:
            key: A name that is unique within the workflow.

        Returns:
            When this call was first reached, as an aware `datetime` by the store's clock.

        Example:
            ```python
            placed_at = await run.now("placed")
            ```
        """
        return await self._pass.waits.now(key)

    @must_be_awaited
    async def patched(self, name: str) -> bool:
        """Returns whether to take a new code path, for versioning. The result is recorded.

        Use it when you change a function that has workflows in flight. Those that are already past
        this point get `False`, and the others get `True`.

        A workflow is past this point if it has recorded any later call. That includes a step that
        you have since removed, and can include a step of a parallel branch. A signal counts only
        once the workflow has read it. After `Again`, each iteration decides afresh.

        Args:
            name: The name of the change, which may also be the name of a step.

        Returns:
            `False` in a workflow that got past this point before the change was deployed.

        Example:
            ```python
            if await run.patched("fraud check"):
                await run.step("fraud check", check_fraud, order)
            ```
        """
        return await self._pass.patches.is_patched(name)


def trusted_hooks(run: Run[Never], /) -> HooksOfPass:
    """Returns the hooks of a run without the checks of `hooks_of`, for core and flow."""
    return run._hooks  # pyright: ignore[reportPrivateUsage]
