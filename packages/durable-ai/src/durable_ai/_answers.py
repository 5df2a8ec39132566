"""Calls a model again when its recorded response has made the workflow fail."""

from collections.abc import Generator
from contextlib import contextmanager
from typing import Never

from durable_core.errors import DurableError
from durable_flow.runtime.run import Run


class CutOff(ConnectionError):
    """A Chat Completions stream ended without a finish reason."""

    def __init__(self) -> None:
        super().__init__(
            "the model's stream ended without a finish reason, so its response may be truncated, "
            "and is not recorded. For a provider that never sends one, pass "
            "Durability(requires_finish_reason=False)"
        )


class Answers:
    """The model's responses in one run of an agent.

    A malformed response is recorded like any other, because the workflow may catch the error and
    continue. If it makes the pass fail, it is rejected, and the next pass calls the model under
    another key: `…/model`, then `…/model, attempt 2`.
    """

    def __init__(self, run: Run[Never]) -> None:
        self._run = run
        self._attempt = 1
        self._last: str | None = None  # the key of the last response
        # The tool calls of the last response that may have had side effects.
        self._calls: set[str] = set()

    @property
    def suffix(self) -> str:
        """The suffix of the keys that follow from the last response.

        A new response may reuse the call ids of a rejected one.
        """
        return "" if self._attempt == 1 else f", attempt {self._attempt}"

    async def key_for(self, name: str) -> str:
        """Returns the key of the first attempt that was not rejected."""
        self._last = None
        self._attempt = 1
        while (key := name + self.suffix) in self._run.rejections:
            # Replay the rejected step too, or the engine would find a record that was not reached.
            await self._run.step(key, _is_recorded, returns=object, retry=None)
            self._attempt += 1
        return key

    def received(self, key: str) -> None:
        """Notes that the framework has the response that is recorded under this key."""
        self._last = key
        self._calls.clear()

    def acts_on(self, call: str) -> None:
        """Notes that a call of the last response begins.

        The response is then never rejected: after a new one, the tool would run twice.
        """
        self._calls.add(call)

    def refused(self, call: str) -> None:
        """Notes that a call had no side effect, because the tool refused its arguments."""
        self._calls.discard(call)

    @contextmanager
    def calling(self, call: str, refusal: type[Exception]) -> Generator[None]:
        """Calls `acts_on` before the block, and `refused` if the block raises `refusal`."""
        self.acts_on(call)
        try:
            yield
        except refusal:
            self.refused(call)
            raise

    @contextmanager
    def rejected_on(self, *malformed: type[Exception]) -> Generator[None]:
        """Rejects the last response if the block raises one of these errors."""
        try:
            yield
        except malformed:
            if self._last is not None and not self._calls:
                self._run.rejections.add(self._last, self._attempt)
            raise


async def _is_recorded() -> Never:
    raise DurableError("the record of a rejected response is missing")
