"""How a job was called, so that the worker calls the function in the same way.

A decorator below `@job` sees which arguments come by position, and which are left out. The input
has the arguments by name. The names of the arguments that came by position are in the note of the
start.

A job without that note, as from SQL, `start` or `run.child`, is called as `keywords=` says.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from typing import cast, overload

from durable_flow.runtime._interface.steps import TransactionalStep
from durable_flow.runtime.events import log


@dataclass(frozen=True, slots=True)
class JobCall:
    """The arguments of one call."""

    args: Sequence[object]
    kwargs: Mapping[str, object]


def late_call(bind: Callable[[], JobCall]) -> JobCall:
    """Returns a call whose arguments are built on first use, in the thread that uses them."""
    bound = cache(bind)
    return JobCall(_LateArgs(bound), _LateKwargs(bound))


@dataclass(frozen=True, slots=True)
class _LateArgs(Sequence[object]):
    bound: Callable[[], JobCall]

    @overload
    def __getitem__(self, index: int) -> object: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[object]: ...

    def __getitem__(self, index: int | slice) -> object:
        return self.bound().args[index]

    def __len__(self) -> int:
        return len(self.bound().args)


@dataclass(frozen=True, slots=True)
class _LateKwargs(Mapping[str, object]):
    bound: Callable[[], JobCall]

    def __getitem__(self, name: str) -> object:
        return self.bound().kwargs[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self.bound().kwargs)

    def __len__(self) -> int:
        return len(self.bound().kwargs)


class UnnotedCalls:
    """Decides how to pass the arguments of a job that was not enqueued with `delay`."""

    def __init__(
        self, name: str, function: Callable[..., object], *, keywords: bool | None, may_omit: bool
    ) -> None:
        self._name = name
        self._keywords = keywords
        self._must_warn = keywords is None and may_omit and _has_foreign_decorator(function)

    def positional(self, workflow: str) -> list[str] | None:
        """Returns the names to pass by position, or `None` for all that can be.

        It warns once if a decorator may miss an argument.
        """
        if self._must_warn:
            self._must_warn = False
            log.warning(
                "%s has no record of a delay() call, so the decorators of job %s get its arguments "
                "by position, with defaults filled in: write @job(keywords=True) if one reads "
                "`kwargs`, or keywords=False to keep this call",
                workflow,
                self._name,
            )
        return [] if self._keywords else None


def _has_foreign_decorator(layer: object) -> bool:
    """Returns whether a function has a decorator other than `@atomic` or `@transactional`."""
    if isinstance(layer, partial):
        # The function's return type does not matter here.
        return _has_foreign_decorator(cast("partial[object]", layer).func)
    inner = getattr(layer, "__wrapped__", None)
    if inner is None:
        return False
    return not isinstance(layer, TransactionalStep) or _has_foreign_decorator(inner)
