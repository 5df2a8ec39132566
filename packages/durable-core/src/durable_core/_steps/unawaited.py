"""Detects a call of the run that the workflow forgot to await.

    run.step("mail", mail)  # without `await`, no mail is sent
    return "done"

Test: `test_await_that_is_forgotten_is_an_error`.

[RUN-AWAIT] A workflow fails if the workflow function returns with a call never awaited: such a call
    did nothing. The workflow also fails if the function uses a call as a bool or a str before
    awaiting the call. The error names the call.
"""

from collections.abc import Callable, Coroutine, Generator
from inspect import CORO_CREATED, currentframe, getcoroutinelocals, getcoroutinestate
from operator import attrgetter
from typing import cast

from durable_core import keys
from durable_core.errors import Misconfigured

type NotAwaited = dict[str, Unawaited]
"""The calls that were made and have not begun, by their keys."""


class Unawaited(Coroutine[object, object, object]):
    """A call of the run: a coroutine that raises when used as a bool or a str.

    Otherwise, `if run.awaiting("approved", bool):` would always be true, and the workflow would
    proceed to the payment.
    """

    __slots__ = ("coroutine",)

    def __init__(
        self, not_awaited: NotAwaited, key: object, coroutine: Coroutine[object, object, object]
    ) -> None:
        self.coroutine: Coroutine[object, object, object] = coroutine
        not_awaited[key if type(key) is str else keys.INPUT] = self

    # The coroutine's own method, without a Python frame in between.
    __await__: Callable[..., Generator[object, None, object]] = cast(
        "Callable[..., Generator[object, None, object]]",
        property(attrgetter("coroutine.__await__")),
    )

    def send(self, value: object) -> object:
        """Forwards to the coroutine. asyncio calls this if the call runs as a task."""
        return self.coroutine.send(value)

    # The old form, `throw(type, value, traceback)`, is not supported.
    def throw(self, error: BaseException, /) -> object:  # type: ignore[override] # pyright: ignore[reportIncompatibleMethodOverride]
        """Forwards to the coroutine."""
        try:
            return self.coroutine.throw(error)
        finally:
            del error  # avoids a reference cycle through its traceback

    def close(self) -> None:
        """Forwards to the coroutine."""
        self.coroutine.close()

    def __getattr__(self, name: str) -> object:
        """Forwards to the coroutine, for tools that show what a task runs."""
        return getattr(self.coroutine, name)

    def __bool__(self) -> bool:
        # asyncio and anyio test a coroutine's truth when they describe its task, which is no
        # mistake.
        caller = (frame := currentframe()) and frame.f_back
        module = "" if caller is None else str(caller.f_globals.get("__name__"))
        if module.partition(".")[0] in ("asyncio", "anyio"):
            return True
        raise self.abandon("used the result of")

    def __str__(self) -> str:
        return str(bool(self))

    def spell(self) -> str:
        """Returns the call as the workflow has written it, for an error."""
        key = getcoroutinelocals(self.coroutine).get("key")
        arguments = "..." if key is None else f"{key!r}, ..."
        return f"run.{self.__name__}({arguments})"

    def abandon(self, action: str) -> Misconfigured:
        """Closes the call. Returns the error for a workflow that did `action` without an await."""
        call = self.spell()
        self.close()
        return Misconfigured(
            f"the workflow function {action} {call}, and never awaited it: write `await {call}`"
        )


def check_all_awaited(not_awaited: NotAwaited, workflow: str) -> None:
    """Raises `Misconfigured` if a workflow function that has returned forgot to await a call.

        asyncio.create_task(run.step("mail", mail)).cancel()

    This call never began either, but nobody forgot the call: the task has closed the coroutine.
    Test: `test_await_by_a_task_is_enough`.
    """
    for call in not_awaited.values():
        if getcoroutinestate(call.coroutine) == CORO_CREATED:
            raise call.abandon(f"of {workflow!r} called")
