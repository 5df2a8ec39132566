"""The attempt hook: how a step differs from an ordinary one, beyond the options of its call."""

from typing import Protocol

from durable_core._backoff import Retry, report_if_stuck
from durable_core._failure_report import name_step
from durable_core.contract import Wait
from durable_core.history import Attempt
from durable_core.hooks.note import Notes

__all__ = ["Attempts", "StepPolicy"]


class StepPolicy:
    """The policy of an ordinary step. A subclass overrides what differs, and serves one pass.

    Attributes:
        label: What messages call a step that is all of its workflow, and whose name no user has
            chosen. The log treats the failure of such a step as that of the workflow.
        is_called_by_user: Whether the user's code calls the step, and so could have an
            `except StepFailed` around it.
        keeps_result: Whether the function's result is recorded, or else `None`.
        retries_library_errors: Whether `retry=` applies to a `DurableError` too.
        may_snooze: Whether `postpones` is asked, and `snooze_wait` even though no attempt has
            failed.
        awaits_reply: Whether the step snoozes until an entity replies.
        makes_crossings: Whether the function writes to other workflows on behalf of the pass.
        advice_on_exit: Ends the error of a step with `retry=` whose function has raised something
            other than an `Exception`.
    """

    label = ""
    is_called_by_user = True
    keeps_result = True
    retries_library_errors = False
    may_snooze = False
    awaits_reply = False
    makes_crossings = False
    advice_on_exit = (
        "retry= does not count that: catch it in the step, and raise an ordinary exception"
    )

    async def postpones(self, _notes: Notes, /) -> bool:
        """Returns whether the step snoozes instead of an attempt that is just about to begin."""
        return False

    def snoozes(self, _notes: Notes, _raised: BaseException, /) -> bool:
        """Returns whether an exception only postpones the step, until the next `snooze_wait`."""
        return False

    async def snooze_wait(self, _notes: Notes, /) -> Wait | None:
        """Returns a wait in place of the backoff. Is asked before the attempts, and after each."""
        return None

    def ends_snooze(self, _wait: Wait, /) -> tuple[str, str] | None:
        """Returns a record that ends a wait early, and the workflow whose end brings it."""
        return None

    def accepts_group(self, _workflow: str, _group: BaseException, /) -> bool:
        """Returns whether an exception group of final answers is final too."""
        return True

    async def failure_for(self, _notes: Notes, raised: BaseException, /) -> BaseException:
        """Returns the error of an attempt that has raised, and does not snooze."""
        return raised

    async def is_overruled(self, _notes: Notes, /) -> bool:
        """Returns whether one of `failures` is void, because the records now have a result."""
        return False

    def fallback_result(self, _workflow: str, _key: str, _last: Attempt, /) -> object:
        """Returns a result to record in place of the last failed attempt, or `None` to fail."""
        return None

    def report_retry(self, workflow: str, key: str, retry: Retry, failed: Attempt, /) -> None:
        """Logs an error if the step is stuck. Is called after each attempt that is retried."""
        report_if_stuck(retry, workflow, name_step(key, self.label), failed.number, failed.kind)


class Attempts(Protocol):
    """Says how the steps of one pass are attempted. Each pass has to say it again."""

    def set_policy(self, key: str, policy: StepPolicy, /) -> None:
        """Gives a policy to the step of this name. Call it before the step."""
        ...

    def set_default_retry(self, retry: Retry, /) -> None:
        """Gives `retry` to each later step that has neither `retry=` nor `at_most_once`."""
        ...
