"""The members of the attempt hook that only flow uses, and the policies of a pass."""

from durable_core import Retry
from durable_core.contract import Wait
from durable_core.engines.steps import report_if_stuck
from durable_flow.runtime._failure_report import name_step
from durable_flow.runtime.history import Attempt
from durable_flow.runtime.hooks.attempt import StepPolicy
from durable_flow.runtime.hooks.note import Notes


class FlowPolicy(StepPolicy):
    """The policy of a job, a call of an entity, or a step of a saga.

    The engine works only with this class, so a library's `StepPolicy` is wrapped in one.

    Attributes:
        label: What messages call a step that is all of its workflow, and whose name and options no
            user has chosen. The log treats the failure of such a step as that of the workflow.
        is_called_by_user: Whether the user's code calls the step, and so could have an
            `except StepFailed` around it.
        awaits_reply: Whether the step snoozes until an entity replies.
        has_marked_shield: Whether a record shows already that the shield around the step has begun.
        is_undo: Whether the step is an undo. Its result is recorded as `None`, `retry=` applies to
            a `DurableError` too, and all that its function writes is in a `Notes.crossing` block.
    """

    label = ""
    is_called_by_user = True
    awaits_reply = False
    has_marked_shield = False
    is_undo = False

    def ends_snooze(self, _wait: Wait, /) -> tuple[str, str] | None:
        """Returns the key of a record that ends a snooze early, and the workflow that sends it."""
        return None

    # For sagas

    def accepts_group(self, _workflow: str, _group: BaseException, /) -> bool:
        """Returns whether a group of only non-retryable exceptions also ends the step's retries."""
        return True

    async def is_overruled(self, _notes: Notes, /) -> bool:
        """Returns whether to ignore an error in `failures=`, since the step now has a result."""
        return False

    def fallback_result(self, _workflow: str, _key: str, _last: Attempt, /) -> object:
        """Returns a result to record in place of the last failed attempt, or `None` to fail."""
        return None

    def report_retry(self, workflow: str, key: str, retry: Retry, failed: Attempt, /) -> None:
        """Logs an error if the step is stuck. Is called after each attempt that is retried."""
        report_if_stuck(retry, workflow, name_step(key, self.label), failed.number, failed.kind)


ORDINARY = FlowPolicy()


class _OfLibrary(FlowPolicy):
    """Adapts a library's `StepPolicy`. Only its four documented methods reach the engine."""

    def __init__(self, policy: StepPolicy) -> None:
        self._policy = policy

    async def snooze_wait(self, notes: Notes, /) -> Wait | None:
        return await self._policy.snooze_wait(notes)

    async def before_attempt(self, notes: Notes, /) -> bool:
        return await self._policy.before_attempt(notes)

    def snoozes(self, notes: Notes, raised: BaseException, /) -> bool:
        return self._policy.snoozes(notes, raised)

    async def failure_for(self, notes: Notes, raised: BaseException, /) -> BaseException:
        return await self._policy.failure_for(notes, raised)


class StepPolicies(dict[str, FlowPolicy]):
    """The policies of one pass, by the name of the step. Any other step is `ORDINARY`."""

    def add(self, key: str, policy: StepPolicy) -> None:
        """Implements `Attempts.set_policy`."""
        self[key] = policy if isinstance(policy, FlowPolicy) else _OfLibrary(policy)

    def label_of(self, key: str) -> str:
        """Returns the `label` of a step's policy."""
        return self.get(key, ORDINARY).label
