"""The step policies of a pass, for the engine and the worker."""

from durable_core.hooks.attempt import StepPolicy

ORDINARY = StepPolicy()


class StepPolicies(dict[str, StepPolicy]):
    """The policies of one pass, by the name of the step. Any other step is `ORDINARY`."""

    def label_of(self, key: str) -> str:
        """Returns the `label` of a step's policy."""
        return self.get(key, ORDINARY).label
