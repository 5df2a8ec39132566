"""Checks the step name of `cancel --give-up`. With a typo, the real step would keep running."""

from collections.abc import Sequence
from difflib import get_close_matches

from durable_core import NotParsed, Store
from durable_core.contract import Listed
from durable_core.engines.records import command_line
from durable_flow._saga.finish_records import finishes_in
from durable_flow._saga.records import UNDO, decisions_in
from durable_flow.entities._records.forms import WHOLE_REQUEST
from durable_flow.entities._records.roles import ignores_cancel
from durable_flow.runtime import history
from durable_flow.runtime._interface.histories import Inspection

_MOST_NAMED = 10
_SIMILARITY = 0.8


async def check_step(store: Store, workflows: Sequence[Listed], give_up: str) -> None:
    """Raises `ValueError` if a cancellation would wait for other steps, and none for `give_up`.

    If it would wait for no known step, any name is accepted: that step may not have begun.
    """
    if not give_up or any(wait.key == give_up for one in workflows for wait in one.waiting):
        return
    refusal = ""
    for one in workflows:
        try:
            records = await store.checkpointer.load(one.workflow)
        except NotParsed:  # one undecodable workflow must not block the cancellation of the others
            continue
        if give_up == WHOLE_REQUEST and ignores_cancel(records):
            return
        awaited = _awaited_steps(records)
        # A saga records its undos only once it starts undoing, so until then accept any undo's
        # name.
        is_future_undo = give_up.startswith(UNDO) and not decisions_in(records)
        if give_up in awaited or is_future_undo:
            return
        if awaited and not refusal:
            refusal = _describe_refusal(one.workflow, give_up, awaited)
    if refusal:
        raise ValueError(refusal)


def warn_of_near_miss(workflows: Sequence[Listed], give_up: str) -> list[str]:
    """Returns a warning if the name only resembles that of a step in a backoff.

    Such a step may be in a shield, which shows only once a cancellation waits for it.
    """
    steps = {wait.key for one in workflows if one.state == "retrying" for wait in one.waiting}
    if not give_up or give_up in steps:
        return []
    similar = get_close_matches(give_up, steps, 1, _SIMILARITY)
    return [f"The step that is being retried is {step!r}, and not {give_up!r}." for step in similar]


def _awaited_steps(records: history.History) -> list[str]:
    """Returns the steps that are known to hold up a cancellation, now or after the first one."""
    hold_up = Inspection(records).hold_up
    steps = [*hold_up.steps] if hold_up else []
    steps += [finish.step for finish in finishes_in(records) if finish.answer == "pending"]
    for decision in decisions_in(records):
        if call := decision.open_call(records):
            steps += [call, *decision.owed(records)]
    return list(dict.fromkeys(steps))


def _describe_refusal(workflow: str, give_up: str, awaited: Sequence[str]) -> str:
    refusal = f"{workflow} does not wait for {give_up!r}, so nothing was changed"
    if UNDO + give_up in awaited:
        command = command_line("cancel", workflow, options=["--give-up", UNDO + give_up])
        return f"{refusal}. To give up the undo of that name: {command}"
    names = ", ".join(map(repr, awaited[:_MOST_NAMED]))
    return f"{refusal}: its cancellation would wait for {names}"
