"""What the CLI and the web console read from a store: lists, failures, pending signals, limits."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, tzinfo
from typing import NamedTuple

from durable_console._service.reading import encoded, estimates
from durable_console._service.reading.awaited_ends import is_for_end
from durable_console._service.text import formatting
from durable_console._service.text.causes import causes, describes, with_shared_parts, without_key
from durable_core import NotParsed, Retry, Store
from durable_core.contract import (
    Failed,
    KeptSlots,
    LimitSeen,
    Listed,
    State,
    Wait,
    WaitList,
    WorkerSeen,
    Written,
    offers,
)
from durable_core.engines.records import shell_option, signal_of
from durable_core.engines.values import without_metadata
from durable_core.errors import Misconfigured
from durable_flow.entities._records.seen import is_idle_line
from durable_flow.inputs import parse_time
from durable_flow.inputs._answers import read_typed
from durable_flow.inputs._stored_forms import to_store
from durable_flow.limit._records import period_of, split_size, without_suffix
from durable_flow.runtime import result, status
from durable_flow.runtime._interface.clients import unparsed
from durable_flow.runtime._interface.operators import kept_for

LATE = timedelta(minutes=1)
"""A workflow that is due for longer than this needs attention: no worker takes it."""

SILENT = timedelta(seconds=90)
"""A worker that holds nothing and has sent no heartbeat for this long counts as gone."""

STUCK: tuple[State, ...] = ("failed", "retrying", "due", "waiting")
FAILING: tuple[State, ...] = ("failed", "retrying")
MAY_BE_HELD: tuple[State, ...] = ("retrying", "due", "running")

# The states in which a workflow may wait for a signal. One branch may wait while another runs.
MAY_ASK: tuple[State, ...] = ("waiting", "sleeping", "retrying", "running")

_PAGE = 1_000
_SAMPLE = 100
_PAGES_OF_KEYS = 3  # extra pages of idle entity keys, among which a request may wait for a signal
_MOST_SHOWN = 200


@dataclass(frozen=True, slots=True)
class Group:
    """Workflows of one name that failed for one reason, the last one first.

    `is_new` when none had failed like that before.
    """

    body: str
    reason: str
    workflows: Sequence[Listed]
    is_new: bool = False


@dataclass(frozen=True, slots=True)
class Result:
    """How a workflow ended: "finished" with its result on one line, or "cancelled" and why."""

    state: str
    said: str


@dataclass(frozen=True, slots=True)
class Asking:
    """Workflows that wait for a signal. Unless `are_all`, there may be more."""

    workflows: Sequence[Listed]
    are_all: bool

    def __str__(self) -> str:
        if not self.workflows and not self.are_all:
            return "some workflows may wait for a signal"
        return f"{self.number('workflow waits', 'workflows wait')} for a signal"

    def number(self, one: str = "waits", many: str = "wait") -> str:
        """Returns the number of workflows, followed by the singular or the plural of a word."""
        number = formatting.count(len(self.workflows), one, many)
        return number if self.are_all else f"at least {number}"


class Question(NamedTuple):
    """What an agent asks: the kind of question, the tool or node, and its arguments."""

    kind: str
    tool: str
    arguments: object


class Limits(NamedTuple):
    """The first concurrency and rate limits that are in use, and whether there are more.

    `kept_for` has the children for which a failed or deleted holder keeps its slot, by the name of
    the limit, the workflow and the step. `sizes` has, for each limit, the sizes that its holders
    have declared.
    """

    limits: Sequence[LimitSeen]
    has_more: bool
    kept_for: Mapping[tuple[str, str, str], Sequence[str]]
    sizes: Mapping[str, set[int]]


def unsupported(store: Store, ability: str, protocol: type) -> Misconfigured:
    """Returns the error for a store that lacks an optional protocol."""
    return Misconfigured(
        f"{store.__class__.__name__} cannot {ability}, because it does not implement "
        f"durable_core.contract.{protocol.__name__}: upgrade the store's package"
    )


def body_of(workflow: str) -> str:
    """Returns the part of an id that names the workflow function."""
    return workflow.partition("/")[0]


def name_of(workflow: str) -> str:
    """Returns the name under which a workflow is counted: "" for an id without a slash."""
    return body_of(workflow) if "/" in workflow else ""


async def moment(store: Store, text: str | None, zone: tzinfo | None = None) -> datetime | None:
    """Returns the time that somebody typed, by the store's clock; `None` for no text."""
    return parse_time(text, await store.scheduler.now(), zone=zone) if text else None


async def answer_of(
    store: Store, workflow: str, key: str, text: str, *, in_shell: bool = False
) -> object:
    """Reads a typed answer: as text where the workflow asks for text, and otherwise as JSON."""
    wanted = await wait_type(store, workflow, key)
    return to_store(store, read_typed(text, wanted, in_shell=in_shell), wanted)


async def wait_type(store: Store, workflow: str, key: str) -> str:
    """Returns the type that a workflow waits for under a key, or "" if it is unknown."""
    one = await status(store, workflow)
    waits = () if one is None else one.waiting
    return next((wait.type for wait in waits if key in (wait.key, signal_of(wait.key))), "")


async def latest(
    store: Store, *, before: tuple[datetime, str] | None = None, limit: int
) -> list[Listed]:
    """Returns the workflows that changed last.

    If the first page has room, workflows that no worker has taken yet come first.
    """
    moved = list(await store.recent(before=before, limit=limit))
    if before is not None or len(moved) == limit:
        return moved
    everything = await store.workflows(limit=len(moved) + limit)
    new = [one for one in everything if one.moved is None]
    return [*new, *moved][:limit]


async def all_in(store: Store, state: State | None, prefix: str = "") -> AsyncIterator[Listed]:
    """Yields every workflow of a state, or of any state, page by page."""
    last: str | None = None
    while True:
        page = await store.workflows(prefix=prefix, state=state, after=last, limit=_PAGE)
        for one in page:
            yield one
        if len(page) < _PAGE:
            return
        last = page[-1].workflow


def groups(
    failures: Sequence[Listed], since: datetime | None = None, *, error_first: bool = False
) -> list[Group]:
    """Groups the failures at `since` or later by cause, the largest group first.

    The order within a group stays. For programs, a cause has the form of the stored reason, and
    stays the same when failures are added. With `error_first` it is for people, and keeps the
    numbers that its failures share.
    """
    by_cause: defaultdict[tuple[str, str], list[Listed]] = defaultdict(list)
    reasons_of: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    old_causes = set[tuple[str, str]]()
    stored = [one.reason or "" for one in failures]
    reasons = [formatting.headline(reason) for reason in stored] if error_first else stored
    ids = [one.workflow for one in failures]
    compared = list(map(without_key, reasons, ids, strict=True)) if error_first else reasons
    cause_of = causes(compared)
    for one, reason, text in zip(failures, reasons, compared, strict=True):
        cause = body_of(one.workflow), cause_of[text]
        if _has_failed_since(one, since):
            by_cause[cause].append(one)
            reasons_of[cause].append(reason)
        if since is None or one.failed_at is None or _first_failed(one, one.failed_at) < since:
            old_causes.add(cause)
    found = [
        Group(
            body,
            with_shared_parts(cause, reasons_of[body, cause]) if error_first else cause,
            workflows,
            is_new=(body, cause) not in old_causes,
        )
        for (body, cause), workflows in by_cause.items()
    ]
    return sorted(found, key=lambda group: -len(group.workflows))


def with_cause(found: Sequence[Group], body: str, cause: str) -> Sequence[Listed]:
    """Returns the failures of a cause that was shown earlier. New ones may have changed it."""
    of_name = [group for group in found if group.body == body]
    for group in of_name:
        if group.reason == cause:
            return group.workflows
    failures = (one for group in of_name for one in group.workflows)
    return [one for one in failures if describes(cause, formatting.headline(one.reason or ""))]


def _has_failed_since(one: Listed, since: datetime | None) -> bool:
    return since is None or (one.failed_at is not None and one.failed_at >= since)


def _first_failed(one: Listed, last: datetime) -> datetime:
    """Estimates when a workflow began to fail, from its attempts and the default backoff."""
    default = Retry()
    retries = (one.attempt or 1) - (2 if one.state == "retrying" else 1)
    first = last
    for number in range(retries):
        longest = min(default.first * 2 ** min(number, 20), default.most)
        first -= longest * 0.75  # the mean of the jitter
    return first


async def asking(
    store: Store,
    counts: Mapping[State, int],
    prefix: str = "",
    *,
    all_of_them: bool = False,
    states: Sequence[State] = MAY_ASK,
) -> Asking:
    """Returns the workflows that wait for a signal, those without a time limit first.

    A store cannot filter for them. So if very many workflows of one name sleep or wait, only the
    first ones are checked, unless `all_of_them` is true.
    """
    found: list[Listed] = []
    are_all = True
    pages_of_keys = 0
    is_estimate = isinstance(counts, estimates.Counts) and counts.is_estimate
    for state in states:
        after: str | None = None
        size = _PAGE if all_of_them else _SAMPLE
        while counts[state] or is_estimate:
            page = await store.workflows(prefix=prefix, state=state, after=after, limit=size)
            found += [one for one in page if await has_open_question(store, one)]
            if len(page) < size:
                break
            after = page[-1].workflow
            body = body_of(after)
            if all_of_them:
                continue
            size = _SAMPLE
            if is_idle_line(page[-1]) and pages_of_keys < _PAGES_OF_KEYS:
                size = _PAGE
                pages_of_keys += 1
            elif body_of(page[0].workflow) == body:
                after = f"{body}0"  # "0" follows "/", so this skips all other ids of this name
                are_all = False
    return Asking(found, are_all)


async def has_open_question(store: Store, one: Listed) -> bool:
    """Whether a workflow waits for a signal.

    While a branch runs, the store may still list questions that were answered.
    """
    asked = {wait.key for wait in one.waiting if wait.kind == "value"}
    if asked and one.state in ("running", "retrying"):
        with suppress(NotParsed):  # without the codec, rely on the waits that the store lists
            asked -= (await store.checkpointer.load(one.workflow)).keys()
    return bool(asked)


async def late(store: Store, *, limit: int) -> Sequence[Listed]:
    """Returns the overdue workflows, the longest-waiting first."""
    return await store.due(await store.scheduler.now() - LATE, limit=limit)


def check_queue(*chosen: Listed | None) -> None:
    """Raises `ValueError` for a workflow of another queue than the store's."""
    for one in chosen:
        if one is not None and one.other_queue and one.state != "finished":
            queue = formatting.spelled(one.other_queue)
            workflow = formatting.spelled(one.workflow)
            option = shell_option("--queue", one.other_queue)
            raise ValueError(f"{workflow} is in the queue {queue}: start the command with {option}")


def awaited(one: Listed) -> Wait | None:
    """Returns the first wait for an answer or a message; otherwise the first for a workflow."""
    coming = [wait for wait in one.waiting if wait.kind != "time" or is_for_end(wait)]
    return min(coming, key=is_for_end, default=None)


def asked(history: Mapping[str, Written], key: str) -> Question:
    """Returns what an agent asks under a key, as durable-ai records it; empty for other waits."""
    match history[f"{key}/asked"].value if f"{key}/asked" in history else None:
        case {"kind": str(kind), "tool": str(tool), "arguments": object() as arguments}:
            return Question(kind, tool, arguments)
        case _:
            # The wait may be for the interrupt of a LangGraph node.
            node = key.removesuffix("/answer")
    match history[node].value if node in history else None:
        case {"interrupt": [object() as question]}:
            return Question("interrupt", node, question)
        # A question that JSON cannot represent is recorded as text.
        case {"interrupt": object(), "text": str(text)}:
            return Question("interrupt", node, text)
        case _:
            return Question("", "", None)


async def results(store: Store, workflows: Sequence[Listed]) -> dict[str, Result]:
    """Returns the results of the finished ones among some workflows."""
    finished = [one.workflow for one in workflows if one.state == "finished"]
    async with asyncio.TaskGroup() as group:
        tasks = {one: group.create_task(_result_of(store, one)) for one in finished}
    return {one: found for one, task in tasks.items() if (found := task.result()) is not None}


async def _result_of(store: Store, workflow: str) -> Result | None:
    try:
        ended = await result(store, workflow, unparsed)
    except NotParsed:
        return Result("finished", encoded.UNREADABLE)
    if isinstance(ended, Failed):
        return Result("cancelled", ended.reason)
    if ended is None or ended.value is None:
        return None
    line = formatting.as_text(without_metadata(ended.value)).replace("\n", " ")
    return Result("finished", formatting.shortened(line, _MOST_SHOWN))


def busy_first(workers: Sequence[WorkerSeen]) -> list[WorkerSeen]:
    """Sorts workers: those that hold a workflow first, then by their last heartbeat."""
    return sorted(workers, key=lambda one: (one.holds > 0, one.at), reverse=True)


def when_failed(one: Listed) -> tuple[bool, datetime | None]:
    """Returns a key that sorts workflows by their last failure."""
    return one.failed_at is not None, one.failed_at


async def cutoff(store: Store, text: str | None, zone: tzinfo | None = None) -> datetime | None:
    """Returns the time before which workflows count as old. Raises: `ValueError` for the future."""
    before = await moment(store, text, zone)
    if before is not None and before > await store.scheduler.now():
        raise ValueError(
            f"{formatting.exact(before)} is in the future, so every workflow is older than that"
        )
    return before


async def limits_in_use(store: Store, limit: int) -> Limits:
    """Returns the limits with a holder or a waiter. Raises: `Misconfigured` without `WaitList`."""
    if not offers(store, WaitList):
        raise unsupported(store, "list limits", WaitList)
    found = await store.limits(limit=limit + 1)
    shown = [with_plain_steps(one) for one in found[:limit]]
    sizes = {one.name: _sizes_in(one) for one in found}
    return Limits(shown, len(found) > limit, await _kept_for(store, shown), sizes)


async def _kept_for(
    store: Store, shown: Sequence[LimitSeen]
) -> dict[tuple[str, str, str], list[str]]:
    found: dict[tuple[str, str, str], list[str]] = {}
    for one in shown:
        if is_rate(one) or not one.holders or not offers(store, KeptSlots):
            continue
        for slot in await store.kept(one.name):
            if (slot.workflow, slot.step) in one.holders:
                with suppress(NotParsed):  # this process lacks the key of the codec
                    if children := await kept_for(store, one.name, slot):
                        found[one.name, slot.workflow, slot.step] = children
    return found


def declared_name(seen: LimitSeen) -> str:
    """Returns the name that the application has given to a limit."""
    return without_suffix(seen.name)


def is_rate(seen: LimitSeen) -> bool:
    """Returns whether a limit is a rate limit, whose slots are freed only by time."""
    return bool(period_of(seen.name))


def _sizes_in(seen: LimitSeen) -> set[int]:
    named = (split_size(slot) for _, slot in seen.holders)
    return {size for _, size in named if size}


def with_plain_steps(seen: LimitSeen) -> LimitSeen:
    """Reduces each holder's slot name to its step, or to "" for a rate limit, which has none."""
    holders = [
        (workflow, "" if is_rate(seen) else split_size(slot)[0]) for workflow, slot in seen.holders
    ]
    return replace(seen, holders=tuple(holders))
