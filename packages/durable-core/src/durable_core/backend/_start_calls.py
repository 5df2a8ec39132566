"""Connects `start` with the parts of core that a store calls while it starts a workflow."""

from contextvars import ContextVar
from typing import Self

from durable_core.contract import Checkpointer

_current: ContextVar["StartCall | None"] = ContextVar("durable_start_call", default=None)


class StartCall:
    """Surrounds a call of `start_many` or `start_if_new`.

    `workflow` is the one for which the caller may ask for `stored_input`.
    """

    def __init__(self, store: object, workflow: str = "") -> None:
        self.stores = (*called_stores(), store)
        self.workflow = workflow
        self.inputs: list[object] = []

    def __enter__(self) -> Self:
        self._token = _current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        try:
            _current.reset(self._token)
        except ValueError:  # the garbage collector closes a coroutine in another context
            return

    def stored_input(self, checkpointer: Checkpointer, value: object) -> object:
        """Returns the input as read back, which `start_if_new` does not.

        Encoding is most of the cost of a large input, and a codec may call a service. So only the
        input of a store without a `Coding` is encoded a second time.
        Test: `test_twin_a_first_start_calls_the_codec_once`.
        """
        return self.inputs.pop() if self.inputs else checkpointer.roundtrip(value)


def called_stores() -> tuple[object, ...]:
    """Returns the stores whose start the current code runs in."""
    call = _current.get()
    return () if call is None else call.stores


def note_input(workflow: str | None, decoded: object) -> None:
    """Keeps an input that the store has encoded, for `stored_input`."""
    call = _current.get()
    if call is not None and call.workflow == workflow:
        call.inputs = [decoded]
