"""The options of a durable run."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta

from agents import (
    RunConfig,
)

from durable_ai._names import StepOptions


@dataclass
class Durability(RunConfig):
    """A `RunConfig` with the options of a durable run.

    A Chat Completions stream that ends without a finish reason counts as truncated, and is retried.

    Attributes:
        tells: Whether to publish progress, which `durable_core.told` reads: the text while the
            model generates it, `{"text": "…"}`; each tool call, `{"tool": "look_up", "arguments":
            {…}}`; and each call that waits, `{"question": {"key": …}}`. An interrupted response is
            published again from its start, under the same step and with a higher token.
        waits: Whether a tool that needs approval suspends the workflow until it is answered: see
            `questions`. With a `timedelta`, the call is denied after that timeout, and the model is
            notified. With `False`, the run ends with `interruptions`, as it does outside a
            workflow.
        name: Distinguishes concurrent runs of one agent with the same input.
        steps: Step options by tool name: `{"refund": StepOptions(at_most_once=True)}`.
        requires_finish_reason: Pass `False` for a provider that never sends a finish reason.

    Example:
        await Runner.run(agent, "…", run_config=Durability(tells=True))
    """

    tells: bool = False
    waits: bool | timedelta = True
    name: str | None = None
    steps: Mapping[str, StepOptions] = field(default_factory=dict[str, StepOptions])
    requires_finish_reason: bool = True
