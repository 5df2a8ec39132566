"""Fits the advice to a workflow that only `retry --force` runs, or `cancel --dismiss` ends."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from durable_console._service.reading.concurrency import together
from durable_console._service.recovery.families import Families, Unreadable
from durable_console._service.recovery.members import Member
from durable_console._service.recovery.offers import Action, Call, Recovery, conditions
from durable_core import Store
from durable_core._flow import find_refusal, has_guarded_retries
from durable_core._flow.history import command_line
from durable_core.contract import Listed
from durable_core.errors import RetryRefused

_AT_ONCE = 20
_MOST_OFFERED = 3


async def find_refusals(store: Store, workflows: Sequence[Listed]) -> dict[str, RetryRefused]:
    """Returns why a plain retry of some workflows is refused, by their ids."""
    failed = [one.workflow for one in workflows if one.state == "failed"]
    found: dict[str, RetryRefused] = {}
    for first in range(0, len(failed), _AT_ONCE):
        batch = failed[first : first + _AT_ONCE]
        refusals = await together(*(find_refusal(store, workflow) for workflow in batch))
        found |= {refusal.workflow: refusal for refusal in refusals if refusal is not None}
    return found


def describe_force(refusal: RetryRefused) -> str:
    """Returns what a forced retry would repeat, and in spite of what."""
    what = ", ".join(map(repr, refusal.repeats)) or "it"
    return (
        f"{refusal.workflow}: --force runs {what} again with the same idempotency keys, although "
        f"{refusal.reason}. No step that has succeeded runs again."
    )


async def fit_advice(families: Families, member: Member, recovery: Recovery) -> None:
    """Replaces the offers that would be refused, or that would leave the workflow failed."""
    if not member.is_failed or not has_guarded_retries():
        return
    refusal = await find_refusal(families.store, member.workflow)
    has_acted = refusal is not None and refusal.has_acted
    actions: list[Action] = []
    for action in recovery.actions:
        if action.workflow != member.workflow:
            actions.append(action)
        elif action.kind == "cancel" and (has_acted or member.is_cancelled):
            actions.append(_dismissal(member.workflow, action.said))
        elif action.kind != "retry" or refusal is None:
            actions.append(action)
    is_endable = any(action.option == "dismiss" for action in actions)
    if has_acted and not is_endable and member.request is None:
        actions.append(_dismissal(member.workflow, "If nothing is left to do, end it"))
    if refusal is not None:
        recovery.notes.append(f"A retry is refused: {refusal.reason}.")
    for one in [refusal] if refusal is not None else await _of_descendants(families, member):
        if one.may_force:
            is_through_parent = one is refusal and one.parent is not None and not one.has_acted
            actions.append(_forced_retry(one, recovery, is_alternative=is_through_parent))
    recovery.actions = actions


async def _of_descendants(families: Families, top: Member) -> list[RetryRefused]:
    """Returns the refusals of the first children that have acted: no parent's retry runs those."""
    acted: list[Listed] = []
    with suppress(Unreadable):  # a caution says so
        async for below in families.reached_by_retry(top):
            if below is not top and below.reader.has_acted_on_failure:
                acted.append(below.listed)
    return list((await find_refusals(families.store, acted[:_MOST_OFFERED])).values())


def _dismissal(workflow: str, said: str) -> Action:
    command = command_line("cancel", workflow, options=["--dismiss"])
    return Action("cancel", workflow, said, command, option="dismiss")


def _forced_retry(refusal: RetryRefused, recovery: Recovery, *, is_alternative: bool) -> Action:
    workflow = refusal.workflow
    return Action(
        "retry",
        workflow,
        f"Retry {workflow} only if {conditions(recovery.cautions, is_anew=True)}",
        command_line("retry", workflow, options=["--force"]),
        runs=[Call(workflow, name) for name in refusal.repeats],
        has_condition=True,
        is_alternative=is_alternative,
        option="force",
    )
