"""What the page and the command both ask a store: one workflow, all that failed, what needs
somebody.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta, tzinfo

from durable_console._service import encoded, formatting
from durable_core import NotParsed, Retry, result, status
from durable_core import Store as Store
from durable_core.contract import Failed, Listed, State, Wait, Written

LATE = timedelta(minutes=1)
"""A workflow that is due for longer than this needs attention: no worker takes it."""

SILENT = timedelta(seconds=90)
"""A worker that holds nothing and was not heard of for so long is gone."""

STUCK: tuple[State, ...] = ("failed", "retrying", "due", "waiting")
FAILING: tuple[State, ...] = ("failed", "retrying")

# one branch may ask while another works
_WAITING: tuple[State, ...] = ("waiting", "sleeping", "retrying", "running")
_PAGE = 1_000
_LOOK = 100
_MOST_SHOWN = 200


@dataclass(frozen=True, slots=True)
class Group:
    """Workflows of one body that failed for one reason, the last one first.

    `is_new` when none had failed like that before.
    """

    body: str
    reason: str
    workflows: Sequence[Listed]
    is_new: bool = False


@dataclass(frozen=True, slots=True)
class Result:
    """How a workflow ended: "finished" with its result on one line, or "cancelled" with the
    reason.
    """

    state: str
    said: str


@dataclass(frozen=True, slots=True)
class Asking:
    """Workflows that wait for an answer. Unless `are_all`, there may be more."""

    workflows: Sequence[Listed]
    are_all: bool

    def __str__(self) -> str:
        if not self.workflows and not self.are_all:
            return "some workflows may wait for an answer"
        return f"{self.number('workflow waits', 'workflows wait')} for an answer"

    def number(self, one: str = "waits", many: str = "wait") -> str:
        """Returns how many they are, with a noun or a verb."""
        return "at least " * (not self.are_all) + formatting.count(len(self.workflows), one, many)


def body_of(workflow: str) -> str:
    """Returns the part of an id that names the body."""
    return workflow.partition("/")[0]


async def moment(store: Store, text: str | None, zone: tzinfo | None = None) -> datetime | None:
    """Returns the moment that somebody typed, by the store's clock; `None` where nothing was
    typed.
    """
    return formatting.moment_of(text, await store.scheduler.now(), zone) if text else None


async def answer_of(store: Store, workflow: str, key: str, text: str) -> object:
    """Reads what somebody typed as an answer: as text where the workflow asks for text, and as JSON
    otherwise.
    """
    one = await status(store, workflow)
    return formatting.value_of(
        text, next((wait.type for wait in one.waiting if wait.key == key), "") if one else ""
    )


async def latest(
    store: Store, *, before: tuple[datetime, str] | None = None, limit: int
) -> list[Listed]:
    """Returns what changed last.

    Where there is room, those that no worker has taken yet come first.
    """
    moved = list(await store.recent(before=before, limit=limit))
    if before is not None or len(moved) == limit:
        return moved
    new = [one for one in await store.workflows(state="due", limit=limit) if one.moved is None]
    return [*new, *moved][:limit]


async def all_in(store: Store, state: State, prefix: str = "") -> AsyncIterator[Listed]:
    """Yields every workflow of a state, page by page."""
    last: str | None = None
    while True:
        page = await store.workflows(prefix=prefix, state=state, after=last, limit=_PAGE)
        for one in page:
            yield one
        if len(page) < _PAGE:
            return
        last = page[-1].workflow


async def failed(
    store: Store,
    *,
    prefix: str = "",
    since: datetime | None = None,
    reason: str = "",
    states: Sequence[State] = ("failed",),
) -> list[Listed]:
    """Returns what failed, the last one first: at `since` or later, and with a text in its
    reason.
    """
    chosen = [
        one
        for state in states
        async for one in all_in(store, state, prefix)
        if reason in (one.reason or "")
        and (since is None or (one.failed_at is not None and one.failed_at >= since))
    ]
    return sorted(chosen, key=_when_failed, reverse=True)


def groups(failures: Sequence[Listed], since: datetime | None = None) -> list[Group]:
    """Puts together what failed for one reason, at `since` or later, the largest group first.

    The order within a group stays.
    """
    by_reason: defaultdict[tuple[str, str], list[Listed]] = defaultdict(list)
    before = set[tuple[str, str]]()
    for one in failures:
        names = body_of(one.workflow), formatting.pattern(one.reason or "")
        if since is None or (one.failed_at is not None and one.failed_at >= since):
            by_reason[names].append(one)
        if since is not None and (
            one.failed_at is None or _first_failed(one, one.failed_at) < since
        ):
            before.add(names)
    found = (
        Group(*names, ones, since is not None and names not in before)
        for names, ones in by_reason.items()
    )
    return sorted(found, key=lambda group: -len(group.workflows))


def _first_failed(one: Listed, last: datetime) -> datetime:
    """Returns about when a workflow began to fail, from the last failure, their number, and the
    usual delays in between.
    """
    usual = Retry()
    delays = (one.attempt or 1) - (2 if one.state == "retrying" else 1)
    return last - sum(
        (min(usual.first * 2 ** min(number, 20), usual.most) * 0.75 for number in range(delays)),
        timedelta(0),
    )


async def broken(store: Store, since: datetime | None, reason: str) -> list[Group]:
    """Returns what failed, by reason; with `since`, also what is still tried again: it may have
    broken a moment ago.
    """
    return groups(
        await failed(store, reason=reason, states=FAILING if since else ("failed",)), since
    )


async def stuck(store: Store, *, prefix: str = "", limit: int) -> list[Listed]:
    """Returns what may need somebody: what failed, tries again, is late, or waits for an answer
    without a time limit.

    If there are more than `limit`, each of the four kinds gets an equal share. A workflow that
    waits for a child is left out: only the child may need attention.
    """

    async def page(state: State) -> Sequence[Listed]:
        if state == "waiting":
            found: list[Listed] = []
            async for one in all_in(store, state, prefix):
                if (wait := awaited(one)) is None or wait.kind != "child":
                    found.append(one)
                if len(found) == limit:
                    break
            return found
        if state != "due":
            return await store.workflows(prefix=prefix, state=state, limit=limit)
        if not prefix:
            return await late(store, limit=limit)
        before = await store.scheduler.now() - LATE
        return [
            one
            async for one in all_in(store, state, prefix)
            if one.due is not None and one.due <= before
        ][:limit]

    async with asyncio.TaskGroup() as group:
        pages = [group.create_task(page(state)) for state in STUCK]
    chosen = [task.result() for task in pages]
    if sum(map(len, chosen)) > limit:
        chosen = [page[: max(1, limit // len(STUCK))] for page in chosen]
    return [one for page in chosen for one in page]


async def asking(
    store: Store, counts: Mapping[State, int], prefix: str = "", *, all_of_them: bool = False
) -> Asking:
    """Returns the workflows that wait for an answer, those without a time limit first.

    A store cannot filter for them. So if very many workflows of one body sleep or wait, only the
    first ones are checked, unless `all_of_them` is true.
    """
    found, are_all, size = list[Listed](), True, _PAGE if all_of_them else _LOOK
    for state in _WAITING:
        after: str | None = None
        while counts[state]:
            page = await store.workflows(prefix=prefix, state=state, after=after, limit=size)
            found += [one for one in page if await _asks(store, one)]
            if len(page) < size:
                break
            after, body = page[-1].workflow, body_of(page[-1].workflow)
            if not all_of_them and body_of(page[0].workflow) == body:
                after, are_all = f"{body}0", False  # no character is between a slash and a zero
    return Asking(found, are_all)


async def _asks(store: Store, one: Listed) -> bool:
    """Whether a workflow waits for an answer.

    While a branch runs, the store may still list questions that were answered.
    """
    asked = {wait.key for wait in one.waiting if wait.kind == "value"}
    if asked and one.state in ("running", "retrying"):
        with suppress(NotParsed):  # without the codec, what the store lists has to do
            asked -= (await store.checkpointer.load(one.workflow)).keys()
    return bool(asked)


async def late(store: Store, *, limit: int) -> Sequence[Listed]:
    """Returns what should have run a while ago, the one that waits longest first."""
    return await store.due(await store.scheduler.now() - LATE, limit=limit)


def check_queue(*chosen: Listed | None) -> None:
    """Refuses, with `ValueError`, workflows of another queue: their workers would hear nothing of
    what is done in this one.
    """
    for one in chosen:
        if one is not None and one.other_queue and one.state != "finished":
            queue = formatting.spelled(one.other_queue)
            raise ValueError(
                f"{formatting.spelled(one.workflow)} is in the queue {queue}: start the command with "
                f"--queue {queue}"
            )


def awaited(one: Listed) -> Wait | None:
    """Returns the first thing that somebody else has to send, an answer or a message; otherwise the
    first child.
    """
    coming = [wait for wait in one.waiting if wait.kind != "time"]
    return min(coming, key=lambda wait: wait.kind == "child", default=None)


def asked(history: Mapping[str, Written], key: str) -> tuple[str, str, object]:
    """Returns what an agent asks under a key, as durable-ai records it: the kind of question, the
    tool, and its arguments.

    They are empty where the body itself asks.
    """
    match history[f"{key}/asked"].value if f"{key}/asked" in history else None:
        case {"kind": str(kind), "tool": str(tool), "arguments": object() as arguments}:
            return kind, tool, arguments
        case _:
            node = key.removesuffix("/answer")  # of a graph
    match history[node].value if node in history else None:
        case {"interrupt": [object() as question]}:
            return "interrupt", node, question
        case {"interrupt": object(), "text": str(text)}:  # JSON has no such value
            return "interrupt", node, text
        case _:
            return "", "", None


async def results(store: Store, workflows: Sequence[Listed]) -> dict[str, Result]:
    """Returns the results of the finished ones among some workflows."""

    async def ask(workflow: str) -> None:
        try:
            ended = await result(store, workflow)
        except NotParsed:
            given[workflow] = Result("finished", encoded.UNREADABLE)
            return
        if isinstance(ended, Failed):
            given[workflow] = Result("cancelled", ended.reason)
        elif ended is not None and ended.value is not None:
            given[workflow] = Result(
                "finished",
                formatting.shortened(
                    formatting.as_text(ended.value).replace("\n", " "), _MOST_SHOWN
                ),
            )

    given: dict[str, Result] = {}
    async with asyncio.TaskGroup() as group:
        for one in workflows:
            if one.state == "finished":
                group.create_task(ask(one.workflow))
    return given


def _when_failed(one: Listed) -> tuple[bool, datetime | None]:
    return one.failed_at is not None, one.failed_at
