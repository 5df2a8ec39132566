"""OpenAI Agents SDK: in a workflow function, `Runner.run` runs agents that survive a crash.

Model calls, tools, handoffs, guardrails and session access are steps, and an `as_tool` agent has
steps of its own. A run with a `sandbox` or an `input_queue` is refused, and so is an agent with
skills, plugins or `lazy` fields.

`Runner.run_streamed` yields its events only once the response is recorded. It does not wait for
approvals, so resolve them as the SDK documents.

Sentry's integration counts the tokens of replayed calls again, unless you list it in
`disabled_integrations=`.

Attributes:
    Runner (type): The SDK's own `Runner`.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from functools import partial
from typing import Any, cast  # noqa: TID251 # their signatures have `Any`

try:
    import agents
    from agents import (
        Agent,
        InputGuardrailTripwireTriggered,
        MaxTurnsExceeded,
        ModelBehaviorError,
        OutputGuardrailTripwireTriggered,
        Runner,
        RunResult,
        RunResultStreaming,
        StreamEvent,
        UserError,
    )
    from agents.run import AgentRunner, get_default_agent_runner, set_default_agent_runner
    from agents.tool_context import ToolContext
except ModuleNotFoundError as _missing:
    _missing.add_note("Install durable-ai with the extra openai-agents.")
    raise

import durable_ai
from durable_ai._names import StepOptions, key_of_call
from durable_ai._openai.config import Durability
from durable_ai._openai.run import AgentRun, begin, call_of, keep_outer_answer
from durable_ai._openai.stand_ins import restore_agents, with_original_agent
from durable_ai._provider_errors import classified
from durable_ai._questions import Question, questions
from durable_ai._replaced import replace_methods
from durable_flow.runtime.run import register_framework
from durable_flow.runtime.run.current import current_run

__all__ = [
    "NON_RETRYABLE_ERRORS",
    "Durability",
    "Question",
    "Runner",
    "StepOptions",
    "idempotency_key",
    "questions",
]

# The SDK runs tools in `asyncio.shield`. Registering it lets a cancellation stop them anyway.
register_framework(durable_ai, agents)

NON_RETRYABLE_ERRORS = (
    InputGuardrailTripwireTriggered,
    MaxTurnsExceeded,
    ModelBehaviorError,
    OutputGuardrailTripwireTriggered,
    UserError,
)
"""The SDK's own errors, for `Worker(..., give_up_on=NON_RETRYABLE_ERRORS)`.

With it a malformed response is retried only by `revive`. A request that the provider refuses
is never retried, even without it.
"""


class _Runner(AgentRunner):
    """Runs agents durably in a workflow function, and elsewhere as the SDK does."""

    def __init__(self, sdk: AgentRunner) -> None:
        self._sdk = sdk

    async def run(self, starting_agent: Agent[Any], input: Any, **options: Any) -> RunResult:
        if (run := current_run()) is None:
            keep_outer_answer()
            with classified():  # an agent inside a step needs its errors classified too
                return await self._sdk.run(starting_agent, input, **options)
        given = options.get("run_config")
        begun = begin(run, starting_agent, input, options, can_wait=True)
        with begun.current(), begun.failing():
            try:
                result = await self._sdk.run(begun.agent(starting_agent), input, **options)
                while result.interruptions and begun.waits:
                    options = {
                        name: value for name, value in options.items() if name in _OF_EACH_PART
                    }
                    result = await self._sdk.run(
                        begun.agent(starting_agent), await begun.answered(result), **options
                    )
                restore_agents(result)
                return result
            finally:
                begun.end()
                # The SDK closes the provider only of a config that it made itself, and we made this
                # one.
                if given is None:
                    await begun.config.model_provider.aclose()

    def run_sync(self, starting_agent: Agent[Any], input: Any, **options: Any) -> RunResult:
        return self._sdk.run_sync(starting_agent, input, **options)

    def run_streamed(
        self, starting_agent: Agent[Any], input: Any, **options: Any
    ) -> RunResultStreaming:
        if (run := current_run()) is None:
            keep_outer_answer()
            return self._sdk.run_streamed(starting_agent, input, **options)
        begun = begin(run, starting_agent, input, options, can_wait=False)
        with begun.current():
            result = self._sdk.run_streamed(begun.agent(starting_agent), input, **options)
        cast("asyncio.Task[object]", result.run_loop_task).add_done_callback(begun.end)
        replace_methods(result, stream_events=partial(_stream_events, begun, result))
        return result


async def _stream_events(
    begun: AgentRun, result: RunResultStreaming, *args: Any, **options: Any
) -> AsyncIterator[StreamEvent]:
    events = cast(
        "AsyncGenerator[StreamEvent]", type(result).stream_events(result, *args, **options)
    )
    async with aclosing(events):
        with begun.failing():
            async for event in events:
                yield with_original_agent(event)
    restore_agents(result)


# The arguments that are passed again when a run resumes after an approval. The rest is in its
# state.
_OF_EACH_PART = {"context", "hooks", "run_config", "error_handlers", "session"}


def idempotency_key(context: ToolContext[Any]) -> str:
    """Returns the idempotency key of a tool call: 64 characters that are stable across retries.

    Pass it to a service that deduplicates requests by such a key. If the model calls the tool
    again, that is another call with another key. So create the tool with
    `failure_error_function=None`: otherwise an error goes to the model, and the worker does not
    retry the call.

    Raises: `Misconfigured` if the tool does not run as a step.
    """
    return key_of_call(call_of(context))


set_default_agent_runner(_Runner(get_default_agent_runner()))
