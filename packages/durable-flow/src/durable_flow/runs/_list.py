"""Lists the runs of one workflow function, newest first, for `Workflow.runs`."""

import asyncio
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from datetime import datetime
from typing import Literal, Self, cast

import durable_flow.runtime
from durable_core import Failed, Store, keys
from durable_core.codec import as_name
from durable_core.contract import RecordSearch, StartOrder, State, ValueSearch, offers
from durable_core.engines.stores import agrees_with_load
from durable_core.errors import shortened
from durable_flow._timeline.status import has_catalog
from durable_flow.runs._cursor import read_cursor
from durable_flow.runs._describe import Parsers, check_store, describe
from durable_flow.runs._info import AnyRun
from durable_flow.runs._status_filter import StatusFilter, check_status, matches
from durable_flow.runtime._interface.clients import unparsed
from durable_flow.runtime._interface.records import CANCELLED_MENTION
from durable_flow.runtime.history.tags import TagValue, tags_as_text, tags_in

type _Position = tuple[datetime, str]

_AT_ONCE = 10  # runs that are described concurrently
_BATCH = 1_000  # ids in one call of the store
# Without an index each search reads every id. So the first search asks for more than a page, and
# each further one for `_GROWTH` times as many, up to `_MOST_SEARCHED`.
_SPARE = 10
_GROWTH = 20
_MOST_SEARCHED = 20_000


@dataclass(frozen=True, slots=True)
class Query:
    """The filters and the position of one page of runs. `prefix` applies to whole ids."""

    prefix: str
    tags: Mapping[str, str]
    status: StatusFilter | None
    before: _Position | None
    limit: int

    @classmethod
    def checked(
        cls,
        name: str,
        *,
        prefix: str | None,
        tags: Mapping[str, TagValue] | None,
        status: StatusFilter | Literal[""] | None,
        after: str | None,
        limit: int,
    ) -> Self:
        """Reads the arguments of `Workflow.runs`. Raises: `TypeError`, `ValueError`."""
        of_runs = f"for the runs of {name!r}"
        if not isinstance(cast("object", limit), int):  # a caller may pass text from a query string
            raise TypeError(f"limit= {of_runs} must be an int, not {shortened(limit)}")
        keys.check_limit(limit, f"limit= {of_runs}")
        prefix = "" if prefix is None else prefix
        if not isinstance(cast("object", prefix), str):  # callers may ignore the annotation
            raise TypeError(f"prefix= {of_runs} must be a str, not {shortened(prefix)}")
        of_ids = f"{name}/{as_name(prefix)}"
        keys.check_name(of_ids, f"prefix= {of_runs}")
        check_status(status, f"status= {of_runs}")
        texts = {} if tags is None else tags_as_text(name, tags)
        before = None if after in (None, "") else read_cursor(name, after)
        return cls(of_ids, texts, status or None, before, limit)


async def list_runs(store: Store, query: Query, parsers: Parsers | None) -> list[AnyRun]:
    """Implements `Workflow.runs`."""
    check_store(store, "runs")
    if query.tags:
        tags_in(store)  # raises if the store has no tags
    found: list[AnyRun] = []
    async with aclosing(_candidates(store, query)) as batches:
        async for batch in batches:
            likely = await _screen(store, batch, query.status)
            for some in _in_batches(likely, min(query.limit, _AT_ONCE)):
                runs = await _describe_each(store, some, query.status, parsers)
                found += [run for run in runs if matches(run.status, query.status)]
                if len(found) >= query.limit:
                    return found[: query.limit]
    return found


def _candidates(store: Store, query: Query) -> AsyncGenerator[Sequence[_Position]]:
    """Yields batches of the runs that may match, newest first."""
    # A catalog has an index of the failed workflows.
    if has_catalog(store) and query.status == "failed":
        return _from_catalog(store, query, "failed")
    if offers(store, StartOrder):
        return _from_order(store, query)
    if not has_catalog(store) and offers(store.checkpointer, StartOrder):
        return _from_order(store.checkpointer, query)
    return _from_catalog(store, query, None)


async def _from_order(order: StartOrder, query: Query) -> AsyncGenerator[Sequence[_Position]]:
    before = query.before
    size = query.limit + _SPARE if query.status is None else query.limit * _GROWTH
    while True:
        size = min(size, _MOST_SEARCHED)
        page = await order.newest(query.prefix, query.tags, before, size)
        for batch in _in_batches(page, _BATCH):
            yield batch
        if len(page) < size:
            return
        before = page[-1]
        size *= _GROWTH


async def _from_catalog(
    store: Store, query: Query, state: State | None
) -> AsyncGenerator[Sequence[_Position]]:
    positions: list[_Position] = []
    after = None
    while page := await durable_flow.runtime.workflows(
        store, prefix=query.prefix, tags=query.tags, state=state, after=after, limit=_BATCH
    ):
        positions += [(one.first, one.workflow) for one in page if one.first is not None]
        after = page[-1].workflow
    older = [one for one in positions if query.before is None or one < query.before]
    for batch in _in_batches(sorted(older, reverse=True), _BATCH):
        yield batch


async def _screen(
    store: Store, batch: Sequence[_Position], status: StatusFilter | None
) -> Sequence[_Position]:
    """Drops most of the runs that cannot have `status`, with a single call of the store."""
    search = store.checkpointer
    ids = [workflow for _, workflow in batch]
    if status == "cancelled" and agrees_with_load(search, "mentioning", ValueSearch):
        likely = set(await search.mentioning(keys.OUTCOME, CANCELLED_MENTION, ids))
    elif status is None or not agrees_with_load(search, "having", RecordSearch):
        return batch
    elif status == "timed_out":
        likely = set(await search.having(keys.CANCEL, ids))
    else:
        finished = set(await search.having(keys.OUTCOME, ids))
        likely = set(ids) - finished if status in ("open", "failed", "unfinished") else finished
    return [(started, workflow) for started, workflow in batch if workflow in likely]


async def _describe_each(
    store: Store,
    positions: Sequence[_Position],
    status: StatusFilter | None,
    parsers: Parsers | None,
) -> list[AnyRun]:
    async def describe_if_likely(workflow: str, started: datetime) -> AnyRun | None:
        # With a custom codec, `_screen` cannot search values, and keeps every ended run. So check
        # the outcome first, which costs one query.
        if status == "cancelled":
            end = await durable_flow.runtime.result(store, workflow, unparsed)
            if not isinstance(end, Failed):
                return None
        return await describe(store, workflow, parsers, started)

    try:
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(describe_if_likely(workflow, started))
                for started, workflow in positions
            ]
    except ExceptionGroup as errors:
        first = errors.exceptions[0]
        raise first from first.__cause__
    return [run for task in tasks if (run := task.result()) is not None]


def _in_batches(positions: Sequence[_Position], size: int) -> Iterator[Sequence[_Position]]:
    return (positions[first : first + size] for first in range(0, len(positions), size))
