"""What a step calls, and so which faults can strike it, and which steps share an outage."""

import re
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from durable_core import Retry, keys
from durable_flow.jobs._running.step import JobStep
from durable_flow.jobs._waiting_key import WaitingRun
from durable_flow.runtime.execution.transactional import TransactionalStep
from durable_flow.runtime.history.reasons import JOB_STEP

if TYPE_CHECKING:
    import durable_core.simulation

_OF_JOBS = JobStep.__module__
_OF_WAITING_KEYS = WaitingRun.__module__
_OF_AGENTS = "durable_ai."  # a string, because that package depends on this one
_AFTER_TURN = re.compile(r"/\d+/([^/.]+)")  # the tool in `support/2/refund/call_7`


@dataclass(frozen=True)
class Step:
    """A step of the application.

    Attributes:
        service: The name of its function, job or tool. A closure is made anew in each pass.
        is_single: Whether it is declared to run at most once.
    """

    workflow: str
    key: str
    service: str
    is_job: bool
    is_transactional: bool
    is_cancellable: bool
    is_single: bool
    blocks: bool
    retry: Retry | None

    def __str__(self) -> str:
        return f"job {self.service!r}" if self.is_job else f"step {self.key!r}"

    @property
    def subject(self) -> str:
        """The step's name in the timeline of a failure report."""
        return self.workflow if self.is_job else f"{self.workflow} {self.key!r}"

    @property
    def can_be_stopped(self) -> bool:
        """Whether a cancellation can come between its effect and its record."""
        return self.is_cancellable and not (self.blocks or self.is_transactional)

    @property
    def retried(self) -> tuple[type[Exception], ...]:
        """The classes in its `Retry(on=...)`."""
        return getattr(self.retry, "on", None) or ()

    def network_error(self, usual: type[Exception], text: str) -> Exception:
        """Returns a simulated network error that the step retries.

        It is of the class `usual`, unless `Retry(on=...)` excludes that. The first class there is
        then taken for the client's network error.
        """
        if issubclass(usual, self.retried):
            return usual(text)
        for kind in self.retried:
            with suppress(TypeError):  # the class may forbid subclasses
                return without_arguments(kind)(text)
        return usual(text)


def without_arguments(kind: type[Exception]) -> type[Exception]:
    """Returns a subclass that takes only a text."""
    plain = {name: getattr(Exception, name) for name in ("__init__", "__str__", "__repr__")}
    return type(kind.__name__, (kind,), plain)


def describe_step(given: durable_core.simulation.SimulatedStep) -> Step | None:
    """Describes a step, or returns `None` for one of our own, which calls only the store."""
    function = getattr(given.function, "__func__", given.function)
    module = str(getattr(function, "__module__", ""))
    if given.workflow.startswith(keys.OWN_WORKFLOWS) or module == _OF_WAITING_KEYS:
        return None
    # The engine has checked the type of this option.
    retry = cast("Retry | None", given.options.get("retry"))
    has_one_attempt = isinstance(retry, Retry) and retry.count_lost and retry.attempts == 1
    return Step(
        workflow=given.workflow,
        key=given.key,
        service=_service_of(given.workflow, given.key, function, module),
        is_job=module == _OF_JOBS and given.key == JOB_STEP,
        # Test the real type, because a mock with a spec would pass `isinstance`.
        is_transactional=issubclass(type(function), TransactionalStep),
        is_cancellable=bool(given.options.get("cancellable")),
        is_single=has_one_attempt or bool(given.options.get("at_most_once")),
        blocks=given.blocks,
        retry=retry,
    )


def _service_of(workflow: str, key: str, function: object, module: str) -> str:
    """Returns the name of the service behind a step. Steps with the same name share an outage.

    It is usually the function's name. But jobs and agents wrap their functions, and a mock has
    none.
    """
    if module == _OF_JOBS:
        return workflow.partition("/")[0] if key == JOB_STEP else key
    if module.startswith(_OF_AGENTS):
        return _agent_service(key)
    # Under `autospec`, this attribute is itself a mock.
    qualified = getattr(function, "__qualname__", "")
    name = qualified.rpartition("<locals>.")[2] if isinstance(qualified, str) else ""
    return name or key.rstrip("0123456789 ") or key


def _agent_service(step: str) -> str:
    """Returns the tool that a step of an agent calls, or else the step's name within the agent."""
    tools: list[str] = _AFTER_TURN.findall(step)
    return tools[-1] if tools else step.partition("/")[2]
