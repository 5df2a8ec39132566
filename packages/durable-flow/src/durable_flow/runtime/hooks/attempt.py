"""The attempt hook: how a step differs from an ordinary one, beyond the options of its call."""

from typing import Protocol

from durable_core import Retry
from durable_core.contract import Wait
from durable_flow.runtime._functions.step_contexts import internal_step
from durable_flow.runtime.hooks.note import Notes

__all__ = ["Attempts", "StepPolicy", "internal_step"]


class StepPolicy:
    """Takes part in each attempt of a step. The defaults change nothing.

    A step that *snoozes* begins again later, as the same attempt: that is no failure, and has no
    record. A policy serves one pass, so it notes what a later pass has to know. It is not asked
    when the step is replayed, and must make no call of the run.
    """

    async def snooze_wait(self, _notes: Notes, /) -> Wait | None:
        """Returns what the next attempt waits for, or `None` for the backoff of `retry=`, if any.

        Is asked when a pass comes to the step, and after each attempt that snoozes or is retried.
        Return `Wait("time", key, due)` with the name of the step, and `None` once that time has
        passed. Meanwhile the workflow needs no worker, and can be cancelled. A step that snoozes
        ten times in a row without a wait raises `Misconfigured`.
        """
        return None

    async def before_attempt(self, _notes: Notes, /) -> bool:
        """Runs when nothing else delays an attempt. Returns false to snooze instead."""
        return True

    def snoozes(self, _notes: Notes, _raised: BaseException, /) -> bool:
        """Returns whether what the function has raised only makes the step snooze."""
        return False

    async def failure_for(self, _notes: Notes, raised: BaseException, /) -> BaseException:
        """Returns the error that counts for `failures=` and `retry=`, if the step does not snooze.

        The function may also have been cancelled. Return unchanged what you do not know.
        """
        return raised


class Attempts(Protocol):
    """Says how the steps of one pass are attempted. Each pass has to say it again."""

    def set_policy(self, key: str, policy: StepPolicy, /) -> None:
        """Gives a policy to the step of this name. Call it before the step.

        Raises: `Misconfigured` if the pass has made that call without a policy.
        """
        ...

    def set_default_retry(self, retry: Retry, /) -> None:
        """Gives `retry` to each later step that has neither `retry=` nor `at_most_once`."""
        ...
