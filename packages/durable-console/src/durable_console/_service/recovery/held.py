"""What an operator can do about a held workflow. That depends on the class of its error."""

from dataclasses import replace

from durable_console._service.reading.held import HeldGroup
from durable_console._service.recovery.notes import RESTORE_CODE
from durable_console._service.recovery.offers import Action, Recovery, retry_command
from durable_console._service.recovery.retries import safe_retry
from durable_console._service.text.formatting import count
from durable_core.engines.records import FORCED, IN_HANDLER
from durable_core.errors import ChildAbandoned
from durable_flow._recovery.members import Member
from durable_flow.runtime._interface.histories import HeldAt
from durable_flow.runtime._interface.operators import dismiss_command


def describe(held: HeldAt) -> str:
    """Returns where and why a workflow is held, as the end of a sentence."""
    if held.may_force:
        why = "a recorded call that its code no longer reaches"
    elif held.error is ChildAbandoned:
        why = "a child that goes on although its task was cancelled"
    else:
        why = "a step that would begin after the return"
    return f"held at {held.call!r}, {why}"


def changes_of_code(held: HeldAt) -> list[str]:
    """Returns each change that lets a workflow go on, as a sentence without its period."""
    if held.is_after_rollback:
        return [f"It has run {held.call!r} after a rollback. Give the patch a new name"]
    if held.may_force:
        return ["Roll back the deploy", "Or put the change behind `run.patched`"]
    if held.error is ChildAbandoned:
        return [
            "Check whether that child has done its work. Then give its call `cancellable=True` to "
            "stop it, or `cancellable=False` to let it go on"
        ]
    return ["Before the return, await that step's task if it has to finish, or cancel the task"]


def effect_of_force(held: HeldAt) -> str:
    """Returns what to know before a forced retry."""
    return (
        f"It goes on without {held.call!r}, and without any other recorded call that its code does "
        "not reach. If such a call was renamed or moved, its work is done a second time. If it "
        "has compensated, as a refund does, the workflow goes on in spite of that."
    )


def refusal_of_force(workflow: str, held: HeldAt) -> str:
    """Returns why a held workflow that only a code change can help is not forced."""
    return (
        f"{workflow} is {describe(held)}. A forced retry cannot help that, so nothing was changed. "
        + ". ".join(changes_of_code(held))
    )


def summarize(group: HeldGroup, *, are_all: bool = True) -> str:
    """Describes runs that are held for the same reason, and how to make them continue."""
    workflow, held = group.first.workflow, group.first.at
    subject = f"{workflow} is"
    if group.number > 1:
        at_least = "" if are_all else "at least "
        subject = f"{at_least}{count(group.number, 'workflow')}, such as {workflow}, are"
    ways = changes_of_code(held)
    if held.may_force:
        ways.append(f"Or go on without that call: `{retry_command(workflow, is_safe=False)}`")
    return f"{subject} {describe(held)}. {'. '.join(ways)}"


def add_advice(member: Member, held: HeldAt, recovery: Recovery) -> None:
    """Replaces the usual retry offer with the remedies for a held workflow, listed first."""
    workflow = member.workflow
    others = [one for one in recovery.actions if one.kind != "retry"]
    if held.may_force and any(key.startswith(FORCED) for key in member.just_supplied):
        recovery.notes.insert(0, f"{workflow} was forced: it goes on without {held.call!r}.")
        recovery.actions = others
        return
    recovery.notes.insert(
        0, f"{workflow} is {describe(held)}. It does not fail, and does not go on with this code."
    )
    if held.may_force and member.open_undos:
        recovery.notes.append(RESTORE_CODE)
    ways = [Action("deploy", workflow, change) for change in changes_of_code(held)]
    if member.records.get(IN_HANDLER + held.call) is False and member.request is None:
        said = f"Its own exception has led to {held.call!r}. If that has compensated, end it"
        ways.insert(0, Action("cancel", workflow, said, dismiss_command(workflow), dismisses=True))
    if held.may_force:
        said = "Or, if you have removed that call and not renamed it, go on without it"
        command = retry_command(workflow, is_safe=False)
        caveat = effect_of_force(held)
        ways.append(Action("force", workflow, said, command, held.call, caveat=caveat))
    if member.listed.state == "retrying":
        said = "It is retried by itself. Once you have deployed, to retry it now"
        ways.append(replace(safe_retry(workflow, said), has_condition=True))
    recovery.actions = [*ways, *others]
