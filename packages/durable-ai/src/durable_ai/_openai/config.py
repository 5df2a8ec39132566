"""The options of a durable run."""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import timedelta
from typing import Any, cast  # noqa: TID251 # the SDK takes a dict of any options

from agents import (
    RunConfig,
)

from durable_ai._names import StepOptions
from durable_core.backend import sizes
from durable_core.errors import Misconfigured


@dataclass
class Durability(RunConfig):
    """A `RunConfig` with the options of a durable run.

    A Chat Completions stream that ends without a finish reason counts as truncated, and is retried.

    Attributes:
        tells: Whether to publish progress, which `durable_flow.told` reads: the text while the
            model generates it, `{"text": "…"}`; each tool call, `{"tool": "look_up", "arguments":
            {…}}`; and each call that waits, `{"question": {"key": …}}`. An interrupted response is
            published again from its start, under the same step and with a higher token.
        waits: Whether a tool that needs approval suspends the workflow until it is answered: see
            `questions`. With a `timedelta`, the call is denied after that timeout, and the model is
            notified. With `False`, the run ends with `interruptions`, as it does outside a
            workflow.
        name: Distinguishes concurrent runs of one agent with the same input.
        steps: Step options by tool name: `{"refund": StepOptions(at_most_once=True)}`. An
            unknown name raises `Misconfigured`. A name is known if an agent of this or an earlier
            run in the workflow can reach the tool, or if the tool or its agent is a variable of a
            module. Nothing is checked beside an MCP server, a `Handoff` that is made by hand, or
            your own `get_all_tools`.
        requires_finish_reason: Pass `False` for a provider that never sends a finish reason.

    Example:
        await Runner.run(agent, "…", run_config=Durability(tells=True))
    """

    tells: bool = False
    waits: bool | timedelta = True
    name: str | None = None
    steps: Mapping[str, StepOptions] = field(default_factory=dict[str, StepOptions])
    requires_finish_reason: bool = True


def durability_of(given: object, workflow: str) -> Durability:
    """Returns the options for a `run_config`, and warns of those that have no effect."""
    if isinstance(given, RunConfig) and not isinstance(given, Durability):
        given = {one.name: getattr(given, one.name) for one in fields(RunConfig) if one.init}
    if isinstance(given, Mapping):
        given = Durability(**cast("Mapping[str, Any]", given))
    if not isinstance(given, Durability):
        raise Misconfigured(
            f"workflow {workflow!r}: `run_config` must be a `RunConfig`, or a `Durability(...)` "
            f"from durable_ai.openai_agents, not {type(given).__module__}.{type(given).__name__}"
        )
    for tool, options in cast("Mapping[str, object]", given.steps).items():
        if not isinstance(options, Mapping):
            sizes.warn_once(
                workflow,
                "steps without a tool",
                f"`steps` has {options!r} for the tool {tool!r}, which has no effect",
                "Write steps={'name of the tool': StepOptions(...)}",
            )
    return given
