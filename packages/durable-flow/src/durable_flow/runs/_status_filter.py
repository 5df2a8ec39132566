"""The words that `runs(status=)` takes."""

from typing import Literal, get_args

from durable_core.contract import State
from durable_core.errors import shortened
from durable_flow.runs._info import RunStatus

type StatusFilter = RunStatus | Literal["finished", "unfinished"]

# These words mean the same as in `workflows(state=)` and the CLI's `--state`.
_GROUPS: dict[StatusFilter, tuple[RunStatus, ...]] = {
    "finished": ("succeeded", "cancelled", "timed_out"),
    "unfinished": ("open", "failed"),
}
_WORDS = (*get_args(RunStatus), *_GROUPS)


def check_status(status: object, argument: str) -> None:
    """Refuses any other word, and names the word to use. Raises: `ValueError`."""
    if status in (None, "", *_WORDS):
        return
    refusal = f"{argument} must be one of {', '.join(_WORDS)}, not {shortened(status)}"
    if status in get_args(State):
        refusal += f": write 'open', which includes it, or call workflows(state={status!r})"
    raise ValueError(refusal)


def matches(status: RunStatus, wanted: StatusFilter | None) -> bool:
    """Returns whether a run with this status passes the filter."""
    return wanted is None or status == wanted or status in _GROUPS.get(wanted, ())
