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
    """A `RunConfig` that says how a run is durable, too: `Runner.run(agent, "…",
    run_config=Durability(tells=True))`.

    With `tells=True` the agent's text is told while the model writes it, `{"text": "…"}`, and so is
    each tool call, `{"tool": "look_up", "arguments": {…}}`, and each call that waits,
    `{"question": {"key": …}}`. `durable_core.told` reads them. An answer that broke off is told
    again from its beginning, under the same step and with a higher token.

    A tool that needs approval suspends the workflow until somebody answers, see `questions`. With
    `waits=timedelta(days=2)` it is refused when nobody answered by then, and the model is told.
    With `waits=False` the run ends with `interruptions`, as it does outside a workflow.

    `name` tells two runs apart that ask the same agent the same at once. `steps` are options for
    the steps of tools, by their names: `{"refund": StepOptions(at_most_once=True)}`.

    A Chat Completions stream that ends without a finish reason counts as cut off, and is retried.
    For a provider that never sends one, pass `requires_finish_reason=False`.
    """

    tells: bool = False
    waits: bool | timedelta = True
    name: str | None = None
    steps: Mapping[str, StepOptions] = field(default_factory=dict[str, StepOptions])
    requires_finish_reason: bool = True
