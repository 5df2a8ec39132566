"""Checks the policies of a library, and what they return."""

from durable_core import Retry, keys
from durable_core.contract import Wait
from durable_core.errors import shortened
from durable_flow.runtime.hooks._checked.answers import Answers
from durable_flow.runtime.hooks._checked.note import CheckedNotes
from durable_flow.runtime.hooks.attempt import Attempts, StepPolicy
from durable_flow.runtime.hooks.note import Notes


class CheckedAttempts:
    """Implements `Attempts` by wrapping the engine's attempt hook with checks."""

    def __init__(self, attempts: Attempts, workflow: str) -> None:
        self._attempts = attempts
        self._workflow = workflow

    def set_policy(self, key: str, policy: object, /) -> None:
        keys.check_name(key, "the name of a step", workflow=self._workflow)
        answers = Answers(self._workflow, key)
        checked = _CheckedPolicy(answers.typed(policy, StepPolicy, "the policy"), answers)
        self._attempts.set_policy(key, checked)

    def set_default_retry(self, retry: object, /) -> None:
        if not isinstance(retry, Retry):
            raise TypeError(
                f"the default retry of workflow {self._workflow!r} must be a Retry, such as "
                f"Retry(attempts=3), not {shortened(retry, 80)}"
            )
        self._attempts.set_default_retry(retry)


class _CheckedPolicy(StepPolicy):
    def __init__(self, policy: StepPolicy, answers: Answers) -> None:
        self._policy = policy
        self._answers = answers
        self._has_snoozed = False

    async def snooze_wait(self, notes: Notes, /) -> Wait | None:
        asked_at = notes.claim.now()
        wait = await self._policy.snooze_wait(CheckedNotes(notes))
        if wait is not None:
            self._answers.check_wait(wait, "the result of snooze_wait")
        if self._has_snoozed:
            self._has_snoozed = False
            self._answers.count_round(wait, asked_at)
        else:
            self._answers.count_anew()
        return wait

    async def before_attempt(self, notes: Notes, /) -> bool:
        answer = await self._policy.before_attempt(CheckedNotes(notes))
        self._has_snoozed = not self._answers.typed(answer, bool, "the result of before_attempt")
        return answer

    def snoozes(self, notes: Notes, raised: BaseException, /) -> bool:
        answer = self._policy.snoozes(CheckedNotes(notes), raised)
        self._has_snoozed = self._answers.typed(answer, bool, "the result of snoozes")
        return answer

    async def failure_for(self, notes: Notes, raised: BaseException, /) -> BaseException:
        answer = await self._policy.failure_for(CheckedNotes(notes), raised)
        return self._answers.typed(answer, BaseException, "the result of failure_for")
