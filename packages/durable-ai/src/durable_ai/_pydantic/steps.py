"""Pydantic AI: makes steps of an agent's operations, and records what the framework's own JSON
leaves out.
"""

import copy
import dataclasses
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from typing import Any, Literal, Never, cast  # noqa: TID251 # their signatures have `Any`
from weakref import WeakValueDictionary

from pydantic_ai import RunContext, ToolsetTool
from pydantic_ai.durable_exec import (
    BoundDurableOperation,
    DurableOperation,
    DurableOperationId,
    EventStreamHandlerId,
    JournalCallableOperationBackend,
    ModelRequestId,
    RoleBasedOperationConfig,
    ToolsetCallToolId,
    ToolsetGetInstructionsId,
    ToolsetGetToolsId,
    ToolsetValidateToolArgumentsId,
    record_durable_unit,
)
from pydantic_ai.messages import ToolCallPart
from pydantic_ai.usage import RunUsage

from durable_ai._answers import Answers
from durable_ai._classes import UnknownClass
from durable_ai._context import AllChanges, watch_of, watched_step
from durable_ai._exact import METADATA, NoExactForm, form_of, is_same_form, value_of
from durable_ai._names import StepOptions, calls_tool, names_of
from durable_ai._past import record_of
from durable_ai._provider_errors import classified
from durable_ai._pydantic.approvals import UNASKED, Approvals, is_deferral
from durable_ai._pydantic.streams import with_events
from durable_flow.runtime import tell
from durable_flow.runtime.events import log
from durable_flow.runtime.run import Run
from durable_flow.runtime.run.current import current_run


class AgentRun:
    """What the steps of one run of an agent share in one pass."""

    def __init__(self, run: Run[Never], ctx: RunContext[Any]) -> None:
        self.answers = Answers(run)
        self.approvals = Approvals(run, name_of_run(run, ctx), self.answers)
        self.deps = watch_of(run, ctx.deps)

    def tool_returned(self, ctx: RunContext[Any], record: dict[str, Any]) -> None:
        """Takes from the record of a tool's step what the framework does not read."""
        if record.get("kind") in ("model_retry", "validation_error"):
            self.answers.refused(ctx.tool_call_id or "")
        if used := _metadata_in(record).get("usage"):
            ctx.usage.incr(value_of(used))


# The call that the framework executes, as the model made it. A step has only the tool's own name.
executing: ContextVar[ToolCallPart | None] = ContextVar("durable_executing", default=None)
_agent_runs: WeakValueDictionary[tuple[int, str | None], AgentRun] = WeakValueDictionary()


def agent_run_of(run: Run[Never], ctx: RunContext[Any]) -> AgentRun:
    """Returns the shared state of an agent's run. It is the same object while anyone holds it."""
    return _agent_runs.setdefault((id(run), ctx.run_id), AgentRun(run, ctx))


def required_run() -> Run[Never]:
    """Returns the `Run` of the calling workflow."""
    run = current_run()
    assert run is not None, "only called in a workflow function"
    return run


def name_of_run(run: Run[Never], ctx: RunContext[Any]) -> str:
    """Returns how the keys of an agent's run begin."""
    return (ctx.run_id or "").removeprefix(f"{run.workflow}:")


def call_of(ctx: RunContext[Any]) -> object:
    """Returns what identifies a tool call."""
    return ctx.run_id, ctx.tool_call_id


class _Whole:
    """A cache identity that is the operation's whole parameters, so that `execute` gets them."""

    def project(self, params: object) -> tuple[object, ...]:
        return (params,)


class Steps(JournalCallableOperationBackend[StepOptions]):
    """Runs each operation of an agent as a step."""

    def __init__(self, agent: str, *, tells: bool, requires_finish_reason: bool) -> None:
        none = StepOptions()
        self._tells = tells
        self._requires_finish_reason = requires_finish_reason
        super().__init__(
            agent_name=agent,
            config=RoleBasedOperationConfig(
                model=none, event=none, capability=none, tool=none, resolve_tool=_options
            ),
        )

    def bind[ParamsT, WireT, ResultT](
        self, operation: DurableOperation[ParamsT, WireT, ResultT]
    ) -> BoundDurableOperation[ParamsT, WireT, ResultT]:
        """Returns what calls the operation."""
        operation = replace(operation, cache_identity=_Whole())
        if isinstance(operation.operation_id, ModelRequestId) and operation.operation_id.streaming:
            handler = partial(
                with_events, operation.handler, operation.result_codec, self._requires_finish_reason
            )
            operation = replace(
                operation, handler=cast("Callable[[ParamsT], Awaitable[ResultT]]", handler)
            )
        if isinstance(operation.operation_id, _RUN_APPLICATION_CODE):
            operation = replace(operation, result_codec=_ExactCodec(operation.result_codec))
        return super().bind(operation)

    async def execute(
        self,
        *,
        operation_id: DurableOperationId,
        name: str,
        body: Callable[[], Awaitable[object]],
        cache_key: tuple[object, ...],
        config: StepOptions,
    ) -> object:
        """Returns the record of the operation's step."""
        if self._tells and isinstance(operation_id, EventStreamHandlerId):
            # With `tells`, only text is published. Skip the handler, or each other event would be a
            # step.
            return None
        run, params = required_run(), cast(Any, cache_key[0])
        ctx: RunContext[Any] = params.ctx if hasattr(params, "ctx") else params.run_context
        agent_run = agent_run_of(run, ctx)
        is_model = isinstance(operation_id, ModelRequestId)
        ran = False

        async def step_function() -> object:
            nonlocal ran
            ran = True
            with classified(from_model=is_model):
                if isinstance(operation_id, ToolsetCallToolId):
                    payload = await self._call_tool(params, body, run.idempotency_key(key))
                    if agent_run.approvals.has_handlers and not ctx.tool_call_approved:
                        return _with_metadata(payload, **{UNASKED: True})
                    return payload
                return await body()

        what = _what(operation_id, name, params, ctx, agent_run.answers.suffix)
        watches = {"context": agent_run.deps} if self._may_change_deps(operation_id) else {}
        with names_of(run).step(f"{name_of_run(run, ctx)}/{ctx.run_step}/{what}") as key:
            if is_model:
                key = await agent_run.answers.key_for(key)
            elif isinstance(operation_id, ToolsetCallToolId):
                _defer_again(run, ctx, key)
            record = await watched_step(
                run, key, step_function, watches, write=_with_changes, read=_changes_in, **config
            )
        if is_model:
            agent_run.answers.received(key)
        if isinstance(operation_id, ToolsetCallToolId):
            agent_run.tool_returned(ctx, record)
        record_durable_unit(executed=ran)
        return record

    async def _call_tool(
        self, params: Any, operation: Callable[[], Awaitable[object]], idempotency_key: str
    ) -> object:
        """Runs a tool.

        What an agent inside it adds to `ctx.usage` is recorded, and added on every pass.
        """
        ctx: RunContext[Any] = params.ctx  # each tool call has its own context
        calls_tool(call_of(ctx), idempotency_key)
        if self._tells:
            tell({"tool": params.name, "arguments": params.tool_args})
        shared = ctx.usage
        before = copy.copy(shared)
        own = ctx.usage = copy.copy(shared)
        try:
            payload = await operation()
        finally:
            ctx.usage = shared
        used: RunUsage = own - before
        return payload if own == before else _with_metadata(payload, usage=form_of(used))

    def _may_change_deps(self, operation: DurableOperationId) -> bool:
        if isinstance(operation, ModelRequestId):
            # the application's handler of events runs in the step
            return operation.streaming and not self._tells
        return isinstance(operation, _RUN_APPLICATION_CODE)


_RUN_APPLICATION_CODE = (
    ModelRequestId,
    ToolsetCallToolId,
    ToolsetValidateToolArgumentsId,
    EventStreamHandlerId,
)


class _ExactCodec[ResultT]:
    """Adds the exact form of each field that the framework's JSON would change, such as the model
    that a tool returns.
    """

    def __init__(self, plain: Any) -> None:
        self._plain = plain

    def dump(self, value: ResultT) -> object:
        payload = self._plain.dump(value)
        if not dataclasses.is_dataclass(value):
            return payload
        loaded = self._plain.load(payload)
        exact: dict[str, object] = {}
        for field in dataclasses.fields(value):
            try:
                form = form_of(getattr(value, field.name))
                if not is_same_form(form, form_of(getattr(loaded, field.name))):
                    exact[field.name] = form
            except NoExactForm as reason:
                log.warning(
                    "the %s of an agent's step is recorded as plain JSON, because it holds %s",
                    field.name,
                    reason,
                )
        return _with_metadata(payload, fields=exact) if exact else payload

    def load(self, payload: object) -> ResultT:
        metadata = _metadata_in(payload)
        plain = (
            {
                key: part
                for key, part in cast("dict[str, object]", payload).items()
                if key != METADATA
            }
            if metadata
            else payload
        )
        value = self._plain.load(plain or None)
        for name, form in metadata.get("fields", {}).items():
            try:
                value = replace(value, **{name: value_of(form)})
            # the model gets the same JSON with or without the class
            except UnknownClass as unknown:
                log.warning(
                    "the %s of an agent's step is replayed as plain JSON: %s", name, unknown
                )
        return cast("ResultT", value)


def _defer_again(run: Run[Never], ctx: RunContext[Any], key: str) -> None:
    """Defers a tool call that an earlier pass has deferred, even if its policy now allows it.

    If the record of its step is itself a deferral, replaying the step does that.
    """
    call = executing.get()
    if call is not None and not is_deferral(record_of(run, key)):
        agent_run_of(run, ctx).approvals.defer_again(ctx, call)


def _metadata_in(record: object) -> dict[str, Any]:
    return cast("dict[str, Any]", record).get(METADATA, {}) if isinstance(record, dict) else {}


def _with_metadata(payload: Any, **more: object) -> object:
    fields: dict[str, object] = payload or {}
    return {**fields, METADATA: _metadata_in(payload) | more}


def _with_changes(payload: object, changes: AllChanges) -> object:
    return _with_metadata(payload, changes=changes) if changes else payload


def _changes_in(record: object) -> AllChanges:
    return cast("AllChanges", _metadata_in(record).get("changes", {}))


def _what(
    operation: DurableOperationId, name: str, params: Any, ctx: RunContext[Any], suffix: str
) -> str:
    """Returns what a step does, as it appears in the workflow's history."""
    match operation:
        case ModelRequestId():  # one name for any model, streaming or not
            return "model"
        case ToolsetCallToolId():
            return f"{params.name}/{ctx.tool_call_id}{suffix}"
        case ToolsetValidateToolArgumentsId():
            return f"{params.name}/{ctx.tool_call_id}{suffix}/arguments"
        case ToolsetGetToolsId(toolset_id=toolset):
            return f"tools of {toolset}"
        case ToolsetGetInstructionsId(toolset_id=toolset):
            return f"instructions of {toolset}"
        case EventStreamHandlerId():
            event = params.event
            return (
                "/".join(
                    [
                        "event",
                        event.event_kind,
                        *([event.tool_call_id] if hasattr(event, "tool_call_id") else []),
                    ]
                )
                + suffix
            )
        case _:
            return name.partition("__")[2] + (
                f"/{ctx.tool_call_id}{suffix}" if ctx.tool_call_id else ""
            )


def _options(
    operation: DurableOperationId, tool: object | None, name: str
) -> StepOptions | Literal[False]:
    """Returns what the tool's metadata says about its steps."""
    metadata = cast("ToolsetTool[Any]", tool).tool_def.metadata if tool is not None else None
    options = (metadata or {}).get("durable")
    return StepOptions() if options is None else options
