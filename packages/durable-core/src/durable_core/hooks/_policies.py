"""The members of the attempt hook that only flow uses, and the policies of a pass."""

from durable_core.hooks.attempt import StepPolicy


class FlowPolicy(StepPolicy):
    """The policy of a job, a call of an entity, or a step of a saga. The engine sees only these.

    Attributes:
        label: What messages call a step that is all of its workflow, and whose name and options no
            user has chosen. The log treats the failure of such a step as that of the workflow.
        is_called_by_user: Whether the user's code calls the step, and so could have an
            `except StepFailed` around it.
        awaits_reply: Whether the step snoozes until an entity replies.
        is_undo: Whether the step is an undo. Its result is recorded as `None`, `retry=` applies to
            a `DurableError` too, and all that its function writes is a crossing.
    """


ORDINARY = FlowPolicy()


class StepPolicies(dict[str, StepPolicy]):
    """The policies of one pass, by the name of the step. Any other step is `ORDINARY`."""

    def add(self, key: str, policy: StepPolicy) -> None:
        """Implements `Attempts.set_policy`."""
        self[key] = policy

    def label_of(self, key: str) -> str:
        """Returns the `label` of a step's policy."""
        return self.get(key, ORDINARY).label
