"""One run of an agent: copies of its models, tools, hand-offs, guardrails and session that are
steps.
"""

import copy
import json
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterable
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import fields, replace
from functools import partial, wraps
from inspect import isawaitable
from typing import Any, Never, cast  # noqa: TID251 # their signatures have `Any`

from agents import (
    Agent,
    ApplyPatchTool,
    ComputerTool,
    CustomTool,
    FunctionTool,
    GuardrailFunctionOutput,
    Handoff,
    InputGuardrail,
    LocalShellTool,
    Model,
    ModelBehaviorError,
    ModelRefusalError,
    ModelResponse,
    ModelTracing,
    OutputGuardrail,
    RunConfig,
    RunContextWrapper,
    RunResult,
    RunState,
    ShellTool,
    Tool,
    ToolApprovalItem,
    ToolOriginType,
)
from agents.items import TResponseOutputItem, TResponseStreamEvent
from agents.mcp import MCPServer
from agents.memory import Session, is_openai_responses_compaction_aware_session
from agents.tool import (
    _DEFAULT_FAILURE_HANDLED_ATTR,  # pyright: ignore[reportPrivateUsage]
    _invoke_function_tool_with_metadata,  # pyright: ignore[reportPrivateUsage]
    get_function_tool_origin,
)
from agents.tool_context import ToolContext
from agents.tracing import (
    Trace,
    function_span,
    get_current_trace,
    get_trace_provider,
    guardrail_span,
)
from agents.tracing.scope import Scope
from mcp import Tool as MCPTool
from pydantic import TypeAdapter
from pydantic_core import to_json, to_jsonable_python

from durable_ai._answers import Answers
from durable_ai._context import AllChanges, Watch, watch_of, watched_step
from durable_ai._names import calls_tool, names_of
from durable_ai._openai import records, responses
from durable_ai._openai.config import Durability, durability_of
from durable_ai._openai.sessions import count_arrived
from durable_ai._openai.stand_ins import (
    arguments_of,
    like,
    loads_on_demand,
    original_of,
    own_agent,
    replace_agents_in,
    without_proxy,
)
from durable_ai._openai.tool_names import check_tool_names, note_tools
from durable_ai._past import Note, has_note, has_run, make_note, was_asked
from durable_ai._provider_errors import classified
from durable_ai._questions import ask, together
from durable_ai._replaced import replace_methods
from durable_core.errors import Misconfigured
from durable_core.parsing import signature_of
from durable_flow.runtime import tell
from durable_flow.runtime.hooks.attempt import internal_step
from durable_flow.runtime.run import Run
from durable_flow.runtime.run.current import current_run


def begin(
    run: Run[Never], agent: Agent[Any], input: Any, options: dict[str, Any], *, can_wait: bool
) -> AgentRun:
    """Begins an agent's run, and replaces the config and session in `options` to record steps."""
    config = durability_of(options.get("run_config") or {}, run.workflow)
    # An agent that runs as a tool gets our copy of the outer run's config, so unwrap it.
    config = original_of(config)
    if config.sandbox is not None:
        raise Misconfigured(
            "an agent with a sandbox cannot run in a workflow function: run it in a step"
        )
    if getattr(config, "input_queue", None) is not None:  # an option since version 0.30 of the SDK
        raise Misconfigured(
            f"workflow {run.workflow!r}: a replay would lack the messages of an `input_queue`: "
            "receive them in the workflow function, and pass them to the next `Runner.run`"
        )

    outer = _current.get()
    if outer is not None and outer.run is not run:
        # The outer agent belongs to another workflow, whose tool has started this worker.
        outer = None
    if config.name is not None and outer is None:
        name = names_of(run).of_branch(config.name)
    else:
        what = (
            [one.call_id for one in input.get_interruptions()]
            if isinstance(input, RunState)
            else input
        )
        asked = to_json([outer and outer.place, what], fallback=lambda value: type(value).__name__)
        name = names_of(run).of_run(
            agent.name, asked, "Runner.run(..., run_config=Durability(name=...))"
        )
    begun = AgentRun(run, name, config, outer, waits=can_wait and config.waits is not False)
    note_tools(run, agent)
    if isinstance(input, RunState):
        begun.resume(cast("RunState[Any]", input))
    elif outer is None or config.steps is not outer.config.steps:
        begun.first_agent = agent
    options["run_config"] = begun.recording_config()
    if options.get("session") is not None:
        options["session"] = begun.recording_session(options["session"])
    return begun


def keep_outer_answer() -> None:
    """Notes that an agent runs inside a step of another.

    A malformed response of the inner agent must not reject that of the outer one.
    """
    if (outer := _current.get()) is not None:
        outer.answers.acts_on("another agent")


class AgentRun:
    """One run of an agent in one pass.

    It hands the SDK copies of agents whose models, tools, hand-offs and guardrails are steps, and
    knows their names.
    """

    def __init__(
        self, run: Run[Never], name: str, config: Durability, outer: AgentRun | None, *, waits: bool
    ) -> None:
        self.run, self.name, self.config = run, name, config
        # Whether the run waits for approvals. If not, the application gets them as interruptions.
        self.waits = waits
        # The run's name, and later its turn or tool call. An agent that runs inside is named after
        # it.
        self.place = name
        self.answers = Answers(run)
        # The agent against whose tools `steps=` is checked. `None` if an earlier run had that
        # `steps=`.
        self.first_agent: Agent[Any] | None = None
        self._context: Watch | None = None
        self._turn = 0
        self._guardrails: Counter[str] = Counter()
        self._agents: dict[int, Agent[Any]] = {}
        # The latest copies of the tools that need no approval, by name.
        self._without_policy: dict[str, FunctionTool] = {}
        self._outer_trace: Trace | None = outer.trace if outer else get_current_trace()
        self.trace: Trace = self._outer_trace or get_trace_provider().create_trace(
            config.workflow_name,
            trace_id=config.trace_id or f"trace_{run.idempotency_key(name)[:32]}",
            group_id=config.group_id,
            metadata=config.trace_metadata,
            disabled=config.tracing_disabled,
            tracing=config.tracing,
        )

    def resume(self, state: RunState[Any]) -> None:
        """Resumes from a state.

        It has the copies of an earlier run, or the application's agents if it was read from JSON.
        """
        earlier: Answers | None = getattr(vars(state)["_current_agent"], "_answers", None)
        if earlier is None:
            replace_agents_in(state, self.agent)
        else:
            self.answers = earlier

    def end(self, *_: object) -> None:
        """Ends the trace, if anything was done that belongs into it."""
        if self._outer_trace is None:
            self.trace.finish()

    @contextmanager
    def current(self) -> Generator[None]:
        """Lets the agents that run inside be named after this run."""
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)

    async def _step(self, name: str, step_function: Callable[[], Awaitable[object]]) -> Any:
        """Runs a function as a step."""
        if current_run() is None:  # inside another step
            return await step_function()
        with names_of(self.run).step(f"{self.name}/{name}") as key:
            return await self.run.step(
                key, partial(self._traced, key, step_function), returns=object, retry=None
            )

    async def _keep(self, name: str, record: object) -> Any:
        """Records a value as the result of a step, and returns the value recorded first."""
        if current_run() is None:  # inside another step
            return record
        with names_of(self.run).step(f"{self.name}/{name}") as key:
            return await self.run.step(key, _same, record, returns=object, retry=None)

    async def _step_in_context[T](
        self,
        name: str,
        step_function: Callable[[], Awaitable[T]],
        context: RunContextWrapper[Any],
        write: Callable[[T, AllChanges], object],
        **options: Any,
    ) -> Any:
        """Runs a step that may change the context, and returns its record."""
        if current_run() is None:  # inside another step
            return write(await step_function(), {})
        self._context = watch_of(self.run, context.context)
        call = call_of(context) if isinstance(context, ToolContext) else None
        with names_of(self.run).step(f"{self.name}/{name}") as key:
            traced = partial(self._traced, key, step_function, call)
            watches = {"context": self._context}
            return await watched_step(
                self.run, key, traced, watches, write=write, read=records.changes_in, **options
            )

    async def _model_step(self, step_function: Callable[[], Awaitable[object]]) -> Any:
        """Calls the model for the next turn, and returns the record of its response."""

        async def ask_model() -> object:
            # Checked inside the step, so that it cannot fail a replay.
            if self._turn == 0 and self.first_agent is not None:
                check_tool_names(self.run, self.first_agent, self.config.steps)
            with classified(from_model=True):
                return await step_function()

        if current_run() is None:  # inside another step
            record = await ask_model()
        else:
            with names_of(self.run).step(f"{self.name}/{self._turn + 1}/model") as name:
                key = await self.answers.key_for(name)
                record = await self.run.step(
                    key, partial(self._traced, key, ask_model), returns=object, retry=None
                )
            self.answers.received(key)
        self._turn += 1
        self.place = f"{self.name}/{self._turn}"
        return record

    async def _traced[T](
        self, key: str, step_function: Callable[[], Awaitable[T]], call: object = None
    ) -> T:
        """Runs a step function under the run's trace.

        Only step functions emit spans, because the SDK would repeat its own on each replay.
        """
        calls_tool(call, self.run.idempotency_key(key))
        self.trace.start()
        trace, span = Scope.set_current_trace(self.trace), Scope.set_current_span(None)
        try:
            return await step_function()
        finally:
            Scope.reset_current_span(span)
            Scope.reset_current_trace(trace)

    @contextmanager
    def failing(self) -> Generator[None]:
        """Classifies an error of the run for the worker's retry policy."""
        with classified(), self.answers.rejected_on(ModelBehaviorError, ModelRefusalError):
            yield

    # The copies that the SDK gets in place of the application's objects

    def recording_config(self) -> RunConfig:
        """Returns the options of the run, with steps for what they do."""
        config, models = self.config, self.config.model_provider

        def get_model(*args: Any, **named: Any) -> Model:
            return self._model(models.get_model(*args, **named))

        made = replace(
            config,
            model=self._model(config.model) if isinstance(config.model, Model) else config.model,
            model_provider=like(models, get_model=get_model),
            input_guardrails=config.input_guardrails
            and [self._guardrail(one) for one in config.input_guardrails],
            output_guardrails=config.output_guardrails
            and [self._guardrail(one) for one in config.output_guardrails],
            tracing_disabled=True,
        )
        made.__dict__["_original"] = config
        return made

    def agent(self, agent: Agent[Any]) -> Agent[Any]:
        """Returns a copy of an agent, with steps for what it does."""
        agent = own_agent(agent)
        if (made := self._agents.get(id(agent))) is None:
            if loads_on_demand(agent):
                raise Misconfigured(
                    f"workflow {self.run.workflow!r}: the agent {agent.name!r} has skills, plugins "
                    "or `lazy` fields, and a replay would lack what they have loaded: run it in a "
                    "step"
                )
            made = self._agents[id(agent)] = self._copy(agent, agent)
            if isinstance(agent.model, Model):
                made.model = self._model(agent.model)
            made.handoffs = [
                self._handoff(one) if isinstance(one, Handoff) else self.agent(one)
                for one in agent.handoffs
            ]
            made.input_guardrails = [self._guardrail(one) for one in agent.input_guardrails]
            made.output_guardrails = [self._guardrail(one) for one in agent.output_guardrails]
            made.mcp_servers = [self._mcp_server(one, agent) for one in agent.mcp_servers]
        return made

    def _copy(self, source: Agent[Any], original: Agent[Any]) -> Agent[Any]:
        """Returns a copy that stands for the application's agent, and whose tools are steps."""

        async def get_all_tools(made: Agent[Any], *args: Any, **named: Any) -> list[Tool]:
            tools = await type(made).get_all_tools(made, *args, **named)
            return [self._tool(tool) for tool in tools]

        async def get_mcp_tools(made: Agent[Any], *args: Any, **named: Any) -> list[Tool]:
            """Lists the servers of the copy. The SDK would take those of the public agent."""
            return await type(made).get_mcp_tools(
                like(made, _agents_public_agent=None), *args, **named
            )

        def clone(made: Agent[Any], **changes: Any) -> Agent[Any]:
            """Clones the copy with its steps. Sentry runs a clone in place of the given agent."""
            if changes:
                without_steps = {name: getattr(original, name) for name in _WITH_STEPS}
                kept = {
                    name: value
                    for name, value in changes.items()
                    if name not in _WITH_STEPS or value is not getattr(made, name)
                }
                return self.agent(type(made).clone(made, **without_steps | kept))
            twin = self._copy(made, original)
            vars(twin).setdefault("_as_cloned", arguments_of(twin))
            return twin

        def deep_copy(made: Agent[Any], memo: dict[int, Any]) -> Agent[Any]:
            """Deep-copies the agent, but shares the parts that refer to the workflow's run."""
            twin = clone(made)
            for one in fields(made):
                if one.init and one.name not in _WITH_STEPS:
                    vars(twin)[one.name] = copy.deepcopy(getattr(made, one.name), memo)
            return twin

        made = copy.copy(source)
        # The SDK files approvals under the public agent, so they hold for the original and for
        # each copy.
        vars(made).update(_original=original, _agents_public_agent=original, _answers=self.answers)
        # With this, `own_agent` can tell what was assigned to a `copy.copy` of the agent.
        vars(made)["_made"] = made
        replace_methods(
            made,
            get_all_tools=partial(get_all_tools, made),
            get_mcp_tools=partial(get_mcp_tools, made),
            clone=partial(clone, made),
            __deepcopy__=partial(deep_copy, made),
        )
        return made

    def _check_tools(self, tools: Iterable[Tool]) -> None:
        """Refuses the tools of an agent that was rebuilt from the fields of a copy."""
        plain = {id(tool) for made in self._agents.values() for tool in made.tools}
        for tool in tools:
            if isinstance(tool, FunctionTool) and id(tool) in plain and current_run() is self.run:
                raise Misconfigured(
                    f"workflow {self.run.workflow!r}: the tool {tool.name!r} would run again on "
                    "each replay, because something has rebuilt its agent: copy an agent with "
                    "`agent.clone()`"
                )

    def _model(self, model: Model) -> Model:
        model = without_proxy(model)
        tracing = (
            ModelTracing.ENABLED
            if self.config.trace_include_sensitive_data
            else ModelTracing.ENABLED_WITHOUT_DATA
        )

        def request_of(args: tuple[Any, ...], named: dict[str, Any]) -> dict[str, Any]:
            request = named | dict(zip(_REQUEST, args, strict=False))
            self._check_tools(request.get("tools", ()))
            return request | {
                "tracing": ModelTracing.DISABLED if self.config.tracing_disabled else tracing
            }

        stream = partial(
            responses.stream, model, requires_finish_reason=self.config.requires_finish_reason
        )

        async def get_response(*args: Any, **named: Any) -> ModelResponse:
            request = request_of(args, named)

            async def step_function() -> object:
                if self.config.tells:
                    return responses.write_response(responses.response_of(await stream(request)))
                return responses.write_response(await model.get_response(**request))

            response = responses.read_response(await self._model_step(step_function))
            self._restore_approvals(response.output)
            return response

        async def stream_response(*args: Any, **named: Any) -> AsyncIterator[TResponseStreamEvent]:
            request = request_of(args, named)

            async def step_function() -> object:
                return responses.write_events(await stream(request))

            # The workflow may act on an event, so it gets none before the response is recorded.
            for event in responses.read_events(await self._model_step(step_function)):
                if event.type == "response.output_item.done":
                    self._restore_approvals([event.item])
                elif event.type == "response.completed":
                    self._restore_approvals(event.response.output)
                yield event

        def reports_dispatch(*args: object, **named: object) -> bool:
            return False  # a replay sends nothing, so the SDK must count the turn by itself

        return like(
            model,
            get_response=get_response,
            stream_response=stream_response,
            _reports_dispatch=reports_dispatch,
        )

    def _tool(self, tool: Tool) -> Tool:
        if isinstance(tool, _LOCAL):
            raise Misconfigured(
                f"{type(tool).__name__} acts on this machine, and would do so again after a "
                "crash: wrap it in a function tool"
            )
        if not isinstance(tool, FunctionTool):
            return tool  # a hosted tool, which the provider runs
        made = copy.copy(tool)
        # The timeout applies inside the step, and must not include waiting for the store.
        made.timeout_seconds = None
        made.on_invoke_tool = partial(self._call, tool)
        if tool.needs_approval is False:
            # Leave `needs_approval` false: with a function there, the SDK would ask a person about
            # arguments that are not valid JSON.
            self._without_policy[tool.qualified_name] = made
        elif tool.needs_approval is True or callable(tool.needs_approval):
            made.needs_approval = partial(self._needs_approval, tool)
        return made

    def _name_of_call(self, tool: str | None, call_id: str | None) -> str:
        return f"{self._turn}/{tool}/{call_id}{self.answers.suffix}"

    async def _call(self, tool: FunctionTool, context: ToolContext[Any], arguments: str) -> object:
        name = self._name_of_call(tool.name, context.tool_call_id)
        shown = self.config.trace_include_sensitive_data

        async def invoke() -> records.ToolResult:
            given = await _invoke_function_tool_with_metadata(
                function_tool=tool, context=context, arguments=arguments
            )
            return records.ToolResult(
                given.output, given.is_sdk_generated_error and tool.output_json_schema is not None
            )

        async def step_function() -> records.ToolResult:
            if self.config.tells:
                tell({"tool": tool.name, "arguments": _arguments(arguments)})
            with function_span(tool.name, arguments if shown else None) as span:
                result = await invoke()
                span.span_data.output = result.output if shown else None
                return result

        origin = get_function_tool_origin(tool)
        if origin is not None and origin.type is ToolOriginType.AGENT_AS_TOOL:
            # The inner agent has steps of its own. Its reply is recorded too, because that may be
            # the SDK's text for a failure, which a replay might not repeat.
            inner = copy.copy(self)
            inner.place = f"{self.name}/{name}"
            self.answers.acts_on(name)
            with inner.current():
                said = await invoke()
            record = await self._keep(name, records.write_tool_result(said, {}))
        else:
            options = self.config.steps.get(tool.name, {})
            with self.answers.calling(name, ModelBehaviorError):
                record = await self._step_in_context(
                    name, step_function, context, records.write_tool_result, **options
                )
        result = records.read_tool_result(record)
        setattr(context, _DEFAULT_FAILURE_HANDLED_ATTR, result.is_error)
        return result.output

    def _handoff(self, handoff: Handoff[Any, Any]) -> Handoff[Any, Any]:
        invoke, target = handoff.on_invoke_handoff, getattr(handoff, "_agent_ref", None)

        async def on_invoke_handoff(context: Any, arguments: str) -> Agent[Any]:
            # For a `Handoff` that was built directly, only calling it reveals the target agent.
            if target is None:
                return self.agent(await invoke(context, arguments))

            async def step_function() -> None:
                await invoke(context, arguments)

            name = f"{self._turn}/hand-off to {handoff.agent_name}"
            with self.answers.calling(name, ModelBehaviorError):
                await self._step_in_context(name, step_function, context, records.write_changes)
            return self.agent(cast("Agent[Any]", target()))

        return replace(handoff, on_invoke_handoff=on_invoke_handoff)

    def _guardrail[GuardrailT: (InputGuardrail[Any], OutputGuardrail[Any])](
        self, guardrail: GuardrailT
    ) -> GuardrailT:
        async def function(context: Any, agent: Any, subject: Any) -> GuardrailFunctionOutput:
            async def step_function() -> GuardrailFunctionOutput:
                with guardrail_span(guardrail.get_name()) as span:
                    output = cast(Any, guardrail.guardrail_function)(context, agent, subject)
                    if isawaitable(output):
                        output = await output
                    span.span_data.triggered = output.tripwire_triggered
                return cast("GuardrailFunctionOutput", output)

            # Guardrails run concurrently but start in a fixed order, so these numbers are stable.
            name = f"guardrail {guardrail.get_name()}"
            self._guardrails[name] += 1
            count = self._guardrails[name]
            numbered = name if count == 1 else f"{name} {count}"
            return records.read_verdict(
                await self._step_in_context(numbered, step_function, context, records.write_verdict)
            )

        return replace(guardrail, name=guardrail.get_name(), guardrail_function=function)

    def _mcp_server(self, server: MCPServer, agent: Agent[Any]) -> MCPServer:
        """Returns a server whose listing is a step. Its callbacks get the application's agent."""
        server = without_proxy(server)

        async def list_tools(context: Any = None, _: object = None, **named: Any) -> list[MCPTool]:
            async def step_function() -> object:
                tools = await server.list_tools(context, agent, **named)
                return _mcp_tools.dump_python(tools, mode="json", exclude_unset=True)

            return _mcp_tools.validate_python(
                await self._step(f"{self._turn + 1}/tools of {server.name}", step_function)
            )

        def needs_approval(tool: MCPTool, _: object, **named: Any) -> object:
            return server._get_needs_approval_for_tool(tool, agent, **named)  # pyright: ignore[reportPrivateUsage]

        return like(server, list_tools=list_tools, _get_needs_approval_for_tool=needs_approval)

    def recording_session(self, session: Session) -> Session:
        """Returns a session whose reads and writes are steps.

        A write first checks whether its items are already there, in case a crash repeats it.
        """
        if is_openai_responses_compaction_aware_session(session):
            raise Misconfigured(
                "a session that compacts itself cannot be used in a workflow function"
            )
        known: list[Any] = []

        # The SDK passes its context only to a session whose signatures ask for it.
        @wraps(session.get_items)
        async def get_items(*args: Any, **named: Any) -> list[Any]:
            async def step_function() -> object:
                return to_jsonable_python(await session.get_items(*args, **named))

            known[:] = await self._step("history", step_function)
            return list(known)

        @wraps(session.add_items)
        async def add_items(items: list[Any], *args: Any, **named: Any) -> None:
            new = to_jsonable_python(items)
            context = {"wrapper": named["wrapper"]} if "wrapper" in named else {}

            async def step_function() -> None:
                stored = await session.get_items(len(known) + len(new), **context)
                if rest := items[count_arrived(to_jsonable_python(stored), known, new) :]:
                    await session.add_items(rest, *args, **named)

            await self._step("history/add", step_function)
            known.extend(new)

        return like(session, get_items=get_items, add_items=add_items)

    # Approvals

    def _restore_approvals(self, output: Iterable[TResponseOutputItem]) -> None:
        """Makes a tool ask for approval again if the history has a question about its call.

        That matters after a deploy has removed the tool's `needs_approval`.
        """
        for item in output:
            if item.type != "function_call":
                continue
            call = f"{self.name}/{self._name_of_call(item.name, item.call_id)}"
            if was_asked(self.run, call) or has_note(self.run, call, "needed"):
                for made in self._without_policy.values():
                    if made.name == item.name and made.needs_approval is False:
                        made.needs_approval = partial(self._needs_approval, copy.copy(made))

    async def _needs_approval(
        self, tool: FunctionTool, context: Any, arguments: dict[str, Any], call_id: str
    ) -> bool:
        """Returns what the history says about a call, or else the tool's policy."""
        run, call = self.run, f"{self.name}/{self._name_of_call(tool.name, call_id)}"
        has_run_unasked = has_run(run, names_of(run).next_key(call)) and not was_asked(run, call)
        verdict = await _ask_policy(tool, context, arguments, call_id, is_past=has_run_unasked)
        if was_asked(run, call):
            return True
        if has_note(run, call, "needed"):
            verdict = True
        elif has_note(run, call, "waived"):
            verdict = False
        elif self.waits:
            return verdict and not has_run_unasked
        elif has_run_unasked:
            # The call has run, but the history does not say why: the application may have approved
            # it.
            return verdict
        if current_run() is not None:
            note: Note = "needed" if verdict else "waived"
            await make_note(run, call, note)
        return verdict

    async def answered(self, result: RunResult) -> RunState[Any]:
        """Returns the state to resume from, once every pending approval is answered."""
        state, items = result.to_state(), result.interruptions
        for item, answer in zip(items, await together(map(self._answer, items)), strict=True):
            if answer is True:
                state.approve(item)
            else:
                state.reject(item, rejection_message=answer if isinstance(answer, str) else None)
        return state

    async def _answer(self, item: ToolApprovalItem) -> object:
        call = f"{self.name}/{self._name_of_call(item.name, item.call_id)}"
        step = names_of(self.run).next_key(call)
        if has_run(self.run, step) and not was_asked(self.run, call):
            # The call has already run without approval. For arguments that are not valid JSON, the
            # SDK interrupts without asking `_needs_approval`.
            return True
        return await ask(
            self.run,
            call,
            "approval",
            item.name or "",
            _arguments(item.arguments),
            tells=self.config.tells,
            waits=self.config.waits,
        )


async def _ask_policy(
    tool: FunctionTool, context: Any, arguments: dict[str, Any], call_id: str, *, is_past: bool
) -> bool:
    """Asks a tool's policy, unless validation changes the arguments: then the SDK wants a person to
    approve. It makes that check only for its own `on_invoke_tool`.
    """
    if not callable(tool.needs_approval):
        return tool.needs_approval
    prepare = None if is_past else getattr(tool.on_invoke_tool, "prepare_arguments", None)
    prepared = None if prepare is None else prepare(json.dumps(arguments), tool.name)
    if prepared is not None and not prepared.unchanged:
        return True
    verdict = cast(Any, tool.needs_approval)(context, arguments, call_id)
    return bool(await verdict if isawaitable(verdict) else verdict)


def call_of(context: ToolContext[Any]) -> object:
    """Returns what identifies a tool call."""
    return context.tool_name, context.tool_call_id, context.tool_arguments


_current: ContextVar[AgentRun | None] = ContextVar("durable_agents_run", default=None)
_LOCAL = (ApplyPatchTool, ComputerTool, CustomTool, LocalShellTool, ShellTool)
_REQUEST = tuple(signature_of(Model.stream_response).parameters)[1:]
_WITH_STEPS = ("model", "handoffs", "input_guardrails", "output_guardrails", "mcp_servers")
_mcp_tools = TypeAdapter(list[MCPTool])


def _arguments(given: str | None) -> object:
    """Returns the arguments of a tool call, or what a model wrote in their place."""
    try:
        return json.loads(given or "{}")
    except ValueError:
        return given


@internal_step
async def _same(value: object) -> object:
    return value
