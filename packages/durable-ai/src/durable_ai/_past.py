"""What the history says about a tool call. It decides before the policy of approvals.

    async def is_large(context, arguments, call_id):
        return arguments["amount"] > settings.threshold  # is raised while a person decides

A policy is workflow code, so a replay asks it again, and may get another verdict. But a call that
was asked about has to obey its answer, and one that has run must get no question. The policy still
runs, because it may count for later calls. Tests: `test_approvals.py`.

`ask` records the questions for which the workflow waits. Where the application asks, as with
`waits=False`, a *note* stands for the question: a step without a result.
"""

from typing import Literal, Never

from durable_ai._names import names_of
from durable_ai._questions import ASKED
from durable_flow.runtime.history.reader import Reader
from durable_flow.runtime.hooks.attempt import internal_step
from durable_flow.runtime.run import Run
from durable_flow.runtime.run.current import history_of, is_recorded

type Note = Literal["needed", "waived", "denied"]


def was_asked(run: Run[Never], call: str, kind: Literal["approval", "result"] = "approval") -> bool:
    """Returns whether the history has a question about a call."""
    return is_recorded(run, f"{call}/{kind}{ASKED}")


def record_of(run: Run[Never], step: str) -> object:
    """Returns the recorded result of a step, or `None`. This does not count as a call."""
    return history_of(run)[step] if is_recorded(run, step) else None


def has_run(run: Run[Never], step: str) -> bool:
    """Returns whether a tool's step has a result or a permanent failure, or must not run again."""
    call = Reader(history_of(run)).call(step)
    return call.has_result or call.has_failed or call.is_outcome_unknown


def has_note(run: Run[Never], call: str, note: Note) -> bool:
    """Returns whether the history has this note on the approval of a call."""
    return is_recorded(run, f"{call}/approval/{note}")


async def make_note(run: Run[Never], call: str, note: Note) -> None:
    """Records a note on the approval of a call, or replays it."""
    with names_of(run).step(f"{call}/approval/{note}") as key:
        await run.step(key, _nothing, retry=None)


@internal_step
async def _nothing() -> None:
    # A note has no result, because the engine can skip only such a step if the history of a
    # cancelled workflow lacks it.
    return None
