"""The box "What you can do" on the page of a run."""

from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter
from typing import Literal, NamedTuple

from durable_console._service.recovery.cautions import Caution
from durable_console._service.recovery.offers import Action, first_of_each_kind
from durable_console._service.run_view import RunView
from durable_console._service.status import attempts
from durable_console._web.pages import visible
from durable_console._web.presenters.shortlist import Shortlist

_MOST_OF_KIND = 10  # the most cautions, or actions, of one kind that are shown
_WHILE_HELD = "Once you have deployed, this spares it the wait. It forces nothing."

type Control = Literal[
    "other page",
    "supply",
    "retry",
    "force",
    "end",
    "give up",
    "fork",
    "cancel",
    "skip",
    "command",
]


class RetryButton(NamedTuple):
    """The button of a retry, and the note beside it. `asks` says that a confirmation follows."""

    label: str
    is_primary: bool
    note: str
    asks: bool = False


class AdviceBox:
    """Offers each action as a form if this console may take it, and else as a command."""

    def __init__(self, view: RunView, may_write: bool, may_change: bool) -> None:
        self._view = view
        self._recovery = view.recovery
        self._may_write = may_write
        self._may_change = may_change
        self.advised = _first_actions(view.recovery.advised)
        self.alternatives = _first_actions(view.recovery.alternatives)

    @property
    def is_shown(self) -> bool:
        """Whether there is any advice."""
        recovery = self._recovery
        return any((recovery.cautions, recovery.actions, recovery.futility, recovery.notes))

    @property
    def cautions_by_kind(self) -> list[Shortlist[Caution]]:
        """The first cautions of each kind."""
        kind = attrgetter("kind")
        groups = groupby(sorted(self._recovery.cautions, key=kind), key=kind)
        return [Shortlist(list(cautions), _MOST_OF_KIND) for _, cautions in groups]

    def control_for(self, action: Action) -> Control:
        """Returns how to offer an action."""
        is_own = action.workflow == self._view.workflow
        if not self._may_write:
            return "command"
        if action.kind == "skip":
            return "skip"
        if action.kind == "give up":
            return "give up" if is_own else "other page"
        if action.kind == "cancel" and is_own and action.dismisses:
            return "end"
        if not self._may_change:
            return "command"
        match action.kind:
            case "supply" | "cancel" | "show" if not is_own:
                return "other page"
            case "supply" | "retry" | "force" | "cancel":
                return action.kind
            case "fork" if is_own and not self._view.listed.other_queue:
                return "fork"
            case _:
                return "command"

    def is_primary_ending(self, action: Action) -> bool:
        """Returns whether this is the first advised cancel or skip, and no safe fix is advised."""
        advised = self._recovery.advised
        if any(one.is_safe for one in advised if one.kind in ("supply", "retry")):
            return False
        return action == next((one for one in advised if one.kind in ("cancel", "skip")), None)

    def settles_caution(self, action: Action) -> bool:
        """Returns whether a caution waits for the result that an action supplies."""
        return any(one.takes_result and one.call == action.step for one in self._recovery.cautions)

    def retry_button(self, action: Action) -> RetryButton:
        """Describes a retry. After a run's deadline, that mostly ends in a cancellation."""
        recovery = self._recovery
        is_overdue = action.workflow in recovery.overdue and not self._is_finishing()
        label = "Retry"
        if any(one.kind == "deploy" for one in recovery.actions):
            return RetryButton("Retry now", is_primary=True, note=_WHILE_HELD)
        if is_overdue and recovery.point_of_no_return:
            effect = "That undoes its saga, and cancels it."
        elif is_overdue:
            effect = "A shielded step may still complete its work. Otherwise it is cancelled."
        elif self._view.is_of_entity:
            when = "" if action.has_condition else "Do that once the cause is fixed. "
            effect = when + visible(action.effect)
        elif attempts.has_steps(self._view.timeline):
            effect = "It keeps its records, and resumes where it stopped. " + visible(action.effect)
        else:
            effect = "It runs again, with all its attempts."
        if recovery.hold_up:
            label += " the step"
        if action.workflow != self._view.workflow:
            label += " the request" if self._view.entity else " its parent"
        if is_overdue:
            label += " past the deadline"
        if not action.is_safe:
            label += " by force"
        is_primary = action.is_safe and not (action.is_alternative or is_overdue)
        asks = not action.is_safe or bool(recovery.overdue)
        return RetryButton(label, is_primary, self._condition_of(action) + effect, asks)

    def _condition_of(self, retry: Action) -> str:
        if retry.has_condition or self._recovery.futility:
            return f"{retry.said}. "
        if self._recovery.hold_up and not self._is_finishing():
            return "Do that if it is still needed, as a refund is. "
        return ""

    def _is_finishing(self) -> bool:
        pivot = self._recovery.point_of_no_return
        return pivot is not None and pivot.side != "before"


def _first_actions(actions: Sequence[Action]) -> Shortlist[Action]:
    shown = first_of_each_kind(actions, _MOST_OF_KIND)
    return Shortlist(shown, len(shown), total=len(actions))
