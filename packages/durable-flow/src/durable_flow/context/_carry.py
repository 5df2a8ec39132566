"""Calls the application's `carry` function, and checks the result."""

import inspect
import json
import math
from collections.abc import Callable, Generator, Mapping
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import NoReturn, cast

from durable_core.errors import Misconfigured, NotEncodable, TooLarge, shortened
from durable_core.frozen import contextmanager
from durable_flow.runtime._interface.context import Capture, carried_block, current_capture
from durable_flow.runtime._interface.steps import attempting

type Carry = Callable[[], Mapping[str, object] | None]
type StepContext = Callable[[], AbstractContextManager[object]]

MAX_BYTES = 4_096  # as compact JSON in UTF-8
_MAX_DEPTH = 20

# The `carry` of the running job's client, or else that of the Django project.
steps_carry: ContextVar[Carry | None] = ContextVar("durable_steps_carry", default=None)


@dataclass(frozen=True, slots=True)
class Calling:
    """Gets the context of a start by calling the application's `carry` at that start."""

    carry: Carry
    yields_to_client: bool = False

    def __call__(self, workflow: str) -> Mapping[str, object]:
        return _checked(self.carry(), workflow)


def check_carry(given: object, what: str) -> Carry:
    """Returns `given` if it is a plain function, as `carry` must be. Raises: `Misconfigured`."""
    if not callable(given) or inspect.iscoroutinefunction(given):
        raise Misconfigured(
            f"{what} takes a plain function without arguments that returns a dict, and not "
            f"{shortened(given)}"
        )
    return cast("Carry", given)  # its result is checked at each call


def captured(carry: Carry | None) -> AbstractContextManager[None]:
    """Calls `carry` now, and gives its context to the starts in the block, in whichever thread.

    A `carrying` block comes first, then the context of the running step, then a client's `carry`.
    """
    capture = current_capture()
    if isinstance(capture, Calling):
        if carry is None or not capture.yields_to_client:
            carry = capture.carry
    elif capture is not None:
        return nullcontext()
    return nullcontext() if carry is None else starts_carry(partial(_checked, carry()))


def captured_if_needed(carry: Carry | None) -> AbstractContextManager[None]:
    """Like `captured`, but an error of `carry` is raised only if the block starts something."""
    try:
        return captured(carry)
    except Exception as error:  # `carry` may work only in a web request
        return starts_carry(partial(_refuse, error))


def _refuse(error: Exception, workflow: str) -> NoReturn:
    raise Misconfigured(
        f"{workflow!r} would run without its context, because carry has raised "
        f"{type(error).__name__}: let carry return None where there is no context, or put the call "
        "inside `with carrying(dict):`"
    ) from error


def carry_in_attempt(carry: Carry | None) -> None:
    """Makes the running attempt's async starts call `carry`, if they would have no context.

    An async start gets only a store, which has no `carry`, so the attempt has to keep it.
    """
    if carry is not None and (attempt := attempting.get()) is not None:
        attempt.capture = Calling(carry, yields_to_client=True)


def _checked(given: object, workflow: str) -> Mapping[str, object]:
    """Copies a context through JSON. No error quotes a value, which may be secret."""
    if given is None:
        return {}
    refusal = f"the context of workflow {workflow!r} cannot be stored"
    if not isinstance(given, Mapping):
        raise NotEncodable(f"{refusal}: carry returned {type(given).__name__}, and not a dict")
    members = dict(cast("Mapping[object, object]", given))
    if problem := _problem_in(members, "context", _MAX_DEPTH):
        raise NotEncodable(f"{refusal}: {problem}", workflow)
    text = json.dumps(members, ensure_ascii=False, separators=(",", ":"))
    if (size := len(text.encode(errors="surrogatepass"))) > MAX_BYTES:
        largest = max(members, key=lambda name: len(json.dumps(members[name])))
        raise TooLarge(
            f"{refusal}: it has {size:,} bytes of JSON, and the limit is {MAX_BYTES:,}. Its "
            f"largest key is {shortened(largest)}",
            workflow,
        )
    context: dict[str, object] = json.loads(text)
    return context


def is_json(value: object) -> bool:
    """Returns whether a context can hold a value."""
    return not _problem_in(value, "", _MAX_DEPTH - 1)


def _problem_in(value: object, path: str, depth: int) -> str:
    """Returns why a value is not JSON, or ""."""
    parts: Mapping[object, object]
    if isinstance(value, dict):
        parts = cast("dict[object, object]", value)
        if not all(isinstance(name, str) for name in parts):
            return f"{path} has a key that is not a str"
    elif isinstance(value, list | tuple):
        parts = dict(enumerate(cast("list[object]", value)))
    elif isinstance(value, float) and not math.isfinite(value):
        return f"{path} is not a finite number"
    elif isinstance(value, str | int | float | None):
        return ""
    else:
        return f"{path} is of the type {type(value).__name__}, which is not JSON: pass str() of it"
    if depth == 0:
        return f"{path} is nested deeper than the limit of {_MAX_DEPTH}"
    problems = (_problem_in(part, f"{path}[{name!r}]", depth - 1) for name, part in parts.items())
    return next(filter(None, problems), "")


@contextmanager
def starts_carry(capture: Capture) -> Generator[None]:
    """Gives the starts in the block a context, but not those of the steps that begin in it."""
    token = carried_block.set((capture, attempting.get()))
    try:
        yield
    finally:
        carried_block.reset(token)
