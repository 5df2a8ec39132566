"""What an application sees of one run."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property, partial
from types import SimpleNamespace
from typing import Generic, Literal, TypeVar, cast

from durable_core.errors import Misconfigured

# Declared, because type checkers would infer these as invariant
Input_co = TypeVar("Input_co", covariant=True)
Result_co = TypeVar("Result_co", covariant=True)

RunStatus = Literal["open", "succeeded", "failed", "cancelled", "timed_out"]
"""How a run has ended, or "open". A run has timed out if its own `deadline=` has cancelled it."""

# The attribute of `RunInfo` for its `Values`. It is no dataclass field, so that `asdict`, `repr`
# and web frameworks leave the values out.
_VALUES = "_values"


class Values:
    """The input and the result of a run, each parsed at first use.

    So a run whose input no longer fits its type can still be listed, and the constructors of the
    types run in the caller's thread.
    """

    def __init__(self, input: Callable[[], object], result: Callable[[], object]) -> None:
        self._parse_input = input
        self._parse_result = result

    def __reduce__(self) -> tuple[Callable[[], object], tuple[()]]:
        # Pickle the parsed values, since the workflow that parses them cannot be pickled.
        return partial(SimpleNamespace, input=self.input, result=self.result), ()

    @cached_property
    def input(self) -> object:
        return self._parse_input()

    @cached_property
    def result(self) -> object:
        return self._parse_result()

    def attach_to(self, run: AnyRun) -> None:
        vars(run)[_VALUES] = self


@dataclass(frozen=True)
class RunInfo(Generic[Input_co, Result_co]):  # noqa: UP046 - declares variance
    """One run of a workflow or job, as `runs` and `describe` return it.

    Attributes:
        id: The id of the workflow.
        key: The part of the id after the name.
        status: "succeeded", "failed", "cancelled" or "timed_out", or "open" if the run has not
            ended. A cancelled run is "open" during its cleanup, and has "succeeded" if it catches
            the cancellation and returns. Only its own `deadline=` makes it "timed_out". The
            `timeout=` of a step or a job makes it "failed".
        started: When the run was started. `Again` may renew this time.
        ended: When the run ended, or `None`. A split store (`durable-split`) does not have the time
            of a failure.
        reason: Why the run has failed or was cancelled, or the last failure of an open run.
        tags: The tags.
        parent: The id of the workflow that has started the run as a child, or `None`.
        cursor: Give this to `runs` as `after=`, to get the runs that are older than this one. It is
            safe in a URL.
    """

    id: str
    key: str
    status: RunStatus
    started: datetime
    ended: datetime | None
    reason: str | None
    tags: Mapping[str, str] = field(hash=False)
    parent: str | None
    cursor: str = field(repr=False)

    @property
    def input(self) -> Input_co:
        """The input as its declared type. For a job, the arguments by name.

        Raises:
            Misconfigured: The run came from `runs` without `values=True`.
            NotParsed: The stored input does not fit the type.
        """
        # The cast holds because the value was parsed with the workflow's declared input type.
        return cast("Input_co", self._values_for("input").input)

    @property
    def result(self) -> Result_co | None:
        """The result as its declared type, or `None` unless the run has succeeded.

        Raises:
            Misconfigured: The run came from `runs` without `values=True`.
            NotParsed: The stored result does not fit the type.
            NotEncodable: The return value of a job could not be stored.
        """
        # The cast holds because the value was parsed with the workflow's declared result type.
        return cast("Result_co | None", self._values_for("result").result)

    def _values_for(self, name: str) -> Values:
        values: Values | None = vars(self).get(_VALUES)
        if values is None:
            raise Misconfigured(
                f"the {name} of {self.id!r} has not been read: pass values=True to runs(), or call "
                "describe()"
            )
        return values


type AnyRun = RunInfo[object, object]
