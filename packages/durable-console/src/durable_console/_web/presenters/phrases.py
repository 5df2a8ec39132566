"""Says what a run is doing, in a row of a list or under the title of its page."""

from collections.abc import Mapping
from datetime import datetime
from types import MappingProxyType

from markupsafe import Markup, escape

from durable_console._service.reading import queries
from durable_console._service.reading.awaited_ends import ending_of, is_for_end, own_due
from durable_console._service.recovery.held import describe
from durable_console._service.status import activity
from durable_console._service.status.obstacles import Obstacle
from durable_console._service.status.remarks import Remarks
from durable_console._service.text.formatting import distance, headline
from durable_console._web.pages import page_of_obstacle, visible
from durable_console._web.presenters.inline import ago, clipped, link, span, until
from durable_core.contract import Listed, Wait
from durable_flow._timeline.waits import overdue_steps, running_steps, snoozes_until
from durable_flow._timeline.wording import is_named_step
from durable_flow.runtime._interface.histories import held_at

_NO_CHILDREN: Mapping[str, str] = MappingProxyType({})


def worker_name(worker: str) -> str:
    """Returns what to call a worker."""
    return worker or "an unnamed worker"


def of_step(preposition: str, step: str) -> Markup:
    """Returns " in step charge", and nothing for a step that the application has not named."""
    if not is_named_step(step):
        return Markup()
    return Markup(" {} step {}").format(preposition, span("id", clipped(step, 40)))


def error_of(one: Listed, most: int = 160) -> Markup:
    """Returns the line of its last failure that names the error."""
    held = held_at(one)
    return clipped(headline(one.reason or "") if held is None else describe(held), most)


def running(one: Listed, now: datetime, *, is_cancelling: bool) -> Markup:
    """Says in which step a run is, for how long, and on which worker."""
    said = Markup()
    if overdue := overdue_steps(one):
        others = f" and of {len(overdue) - 1} more" if len(overdue) > 1 else ""
        said += span("alarm-text", "past the timeout" + of_step("of", overdue[0]) + others) + "; "
    if is_cancelling:
        said += "still running "
    if steps := running_steps(one):
        others = f" and in {len(steps) - 1} more" if len(steps) > 1 else ""
        said += of_step("in", steps[0].name).strip()
        said += f" for {distance(now - steps[0].began)}{others}, "
    return said + "on " + visible(worker_name(one.worker))


def awaits(
    one: Listed,
    now: datetime,
    children: Mapping[str, str] = _NO_CHILDREN,
    *,
    is_limit_named: bool = False,
) -> Markup:
    """Says what a run waits for, and until when. `children` maps call names to workflow ids."""
    wait = queries.awaited(one)
    said = Markup() if wait is None else escape("for ") + _awaited(one, wait, children)
    comma = "" if wait is None else ", "
    if step := activity.limited_step(one):
        if is_limit_named:
            return said + (comma or "waits") + of_step("in", step)
        limit = Markup('for a <a href="limits">concurrency or rate limit</a>')
        return said + comma + limit + of_step("in", step)
    if turn := activity.awaited_turn(one):
        return escape(turn)
    if end_of_snooze := snoozes_until(one):
        return said + "snoozes " + until(end_of_snooze, now)
    if due := own_due(one):
        return said + comma + until(due, now)
    return said


def _awaited(one: Listed, wait: Wait, children: Mapping[str, str]) -> Markup:
    if wait.kind == "message":
        return Markup("a message")
    call = span("id", clipped(wait.key, 40))
    if not is_for_end(wait):
        return call
    first = link(children[wait.key]) if wait.key in children else call
    others = sum(map(is_for_end, one.waiting)) - 1
    return (
        escape(f"{ending_of(wait, is_named=wait.key in children)} ")
        + first
        + (f" and {others} more" if others else "")
    )


def doing(
    one: Listed, remarks: Remarks, children: Mapping[str, str] = _NO_CHILDREN, *, now: datetime
) -> Markup:
    """Says in a row of a list what a run does, or why it does not run."""
    obstacle = remarks.obstacles.get(one.workflow)
    if one.state in queries.FAILING:
        said = _failing(one, obstacle, now)
    else:
        said = _obstacle_and_queue(one, obstacle)
        if one.state != "finished":
            said += span("dim", _activity(one, remarks, children, now))
        if (held := held_at(one)) is not None:
            said = clipped(describe(held), 160) + span("dim", "; ") + said
    if note := activity.crash_note(one):
        said += "; " + span("alarm-text", note)
    return said


def _failing(one: Listed, obstacle: Obstacle | None, now: datetime) -> Markup:
    said = error_of(one)
    if one.state == "retrying":
        cause = said if one.reason else Markup("a failure")
        said = cause + span("dim", "; again " + ago(one.due, now))
    if obstacle is not None:
        why = obstacle_link(obstacle)
        parts = (why, said) if obstacle.kind == "unknown name" else (said, why)
        return span("dim", "; ").join(parts)
    if one.other_queue:
        said += span("dim", "; queue " + clipped(one.other_queue, 24))
    return said


def _obstacle_and_queue(one: Listed, obstacle: Obstacle | None) -> Markup:
    said = Markup()
    if obstacle is not None and (obstacle.subject or obstacle.kind == "unknown name"):
        said += obstacle_link(obstacle) + span("dim", "; ")
    is_queue_named = obstacle is not None and obstacle.kind != "limit"
    if one.other_queue and one.state != "finished" and not is_queue_named:
        said += span("dim", "queue " + clipped(one.other_queue, 24) + ": ")
    return said


def _activity(one: Listed, remarks: Remarks, children: Mapping[str, str], now: datetime) -> Markup:
    obstacle = remarks.obstacles.get(one.workflow)
    if one.state == "running":
        return running(one, now, is_cancelling=one.workflow in remarks.cancelling)
    if one.state == "due":
        is_explained = one.lapses or obstacle
        awaited = "" if is_explained else f", {activity.awaited_worker(one)}"
        return escape("due ") + ago(one.due, now) + awaited
    return awaits(one, now, children, is_limit_named=bool(obstacle and obstacle.subject))


def obstacle_link(obstacle: Obstacle, address: str = "") -> Markup:
    """Returns an obstacle as a link, by default to the page that shows its cause."""
    style = "alarm-text" if obstacle.is_fault else "dim"
    element = Markup('<a class="why {}" href="{}">{}</a>')
    return element.format(style, address or page_of_obstacle(obstacle), clipped(obstacle.said, 160))
