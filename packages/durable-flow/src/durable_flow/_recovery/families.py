"""Reads related workflows, each once, so that many children cost one read of their parent.

A *family* is a workflow with its ancestors and descendants, and each of them is a `Member`.
"""

import math
from asyncio import gather  # noqa: TID251  # a task group would wrap the store's error
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import replace

from durable_core import NotParsed, Store, keys
from durable_core.contract import Listed, Torn, Written
from durable_flow._recovery.members import Member
from durable_flow._recovery.reasons import is_about_unparsed, is_give_up
from durable_flow._saga.finish_records import BEGUN
from durable_flow._saga.records import UNDOING
from durable_flow._timeline.status import has_catalog, read_history, read_status
from durable_flow._timeline.timeline import find_failed_step
from durable_flow.entities._records.roles import role_of
from durable_flow.runtime._interface.histories import is_group

type Progress = Callable[[int], object]

_AT_ONCE = 20


class Unreadable(Exception):
    """A workflow was not read: the codec cannot decode it, or the limit on reads is reached."""

    def __init__(self, workflow: str, *, is_undecoded: bool) -> None:
        super().__init__(workflow)
        self.workflow = workflow
        self.is_undecoded = is_undecoded


class Families:
    """A cache of the workflows that are read to answer one question about a failed run.

    `most` limits the number of reads, for a page of the console.
    """

    def __init__(self, store: Store, *, most: float = math.inf) -> None:
        self.store = store
        self._reads_left = most
        self._members: dict[str, Member | None] = {}
        self._undecoded: set[str] = set()
        self._failed_steps: dict[str, str] = {}

    async def read(self, workflow: str, listed: Listed | None = None) -> Member | None:
        """Returns a member, or `None` if it does not exist. Raises: `Unreadable`."""
        await self._fetch(workflow, listed)
        if workflow in self._members:
            return self._members[workflow]
        raise Unreadable(workflow, is_undecoded=workflow in self._undecoded)

    @property
    def is_cut_short(self) -> bool:
        """Whether the limit on reads is reached, and no workflow has failed to decode."""
        return self._reads_left < 1 and not self._undecoded

    def include(self, one: Listed, written: Mapping[str, Written]) -> None:
        """Adds a workflow to the cache, whose history the caller has read already."""
        self._members[one.workflow] = Member(one, written)

    async def _fetch(self, workflow: str, listed: Listed | None = None) -> None:
        if workflow in self._members or workflow in self._undecoded or self._reads_left < 1:
            return
        self._reads_left -= 1
        try:
            listed = listed or await read_status(self.store, workflow)
            written = await read_history(self.store, workflow)
        except NotParsed:
            self._undecoded.add(workflow)
            return
        kept = {
            key: record if _is_needed(key, written) else replace(record, value=None)
            for key, record in written.items()
        }
        self._members[workflow] = None if listed is None else Member(listed, kept)

    async def each(
        self, workflows: Sequence[Listed], on_progress: Progress | None = None
    ) -> AsyncIterator[Listed]:
        """Yields workflows, and caches their histories in batches just before.

        A workflow with neither a parent nor children is dropped from the cache after its turn.
        """
        for first in range(0, len(workflows), _AT_ONCE):
            batch = workflows[first : first + _AT_ONCE]
            if self._reads_left:
                await gather(*(self._fetch(one.workflow, one) for one in batch))
            for one in batch:
                yield one
                member = self._members.get(one.workflow)
                if member is not None and not member.parent and not member.children:
                    del self._members[one.workflow]
            if on_progress is not None:
                on_progress(len(batch))

    async def descend(
        self,
        top: Member,
        children_of: Callable[[Member], Sequence[str]],
        *,
        below_all: bool = False,
    ) -> AsyncIterator[Member]:
        """Yields `top` and its descendants, following the children that `children_of` picks.

        The search goes on only below failed workflows, unless `below_all` is set.
        """
        yield top
        seen = {top.workflow}
        pending = list(children_of(top))
        while pending:
            batch = [child for child in pending[:_AT_ONCE] if child not in seen]
            del pending[:_AT_ONCE]
            seen.update(batch)
            await gather(*map(self._fetch, batch))
            for child in batch:
                if member := await self.read(child):
                    yield member
                    pending += children_of(member) if below_all or member.is_failed else ()

    def reached_by_retry(self, top: Member) -> AsyncIterator[Member]:
        """Yields a member, and the descendants that its retry reaches."""
        return self.descend(top, lambda member: member.rerun_children)

    def failed_below(self, top: Member) -> AsyncIterator[Member]:
        """Yields a member, and the descendants whose failures have come up to it."""
        return self.descend(top, lambda member: member.failed_children)

    async def retrying_parents(self, member: Member) -> list[Member]:
        """Returns the failed ancestors whose retry reaches a member, the nearest first."""
        found: list[Member] = []
        while member.parent and (parent := await self.read(member.parent)):
            call = parent.call_by_child.get(member.workflow)
            is_reached = (
                call is not None and not parent.call(call).has_result and parent.is_rerun(call)
            )
            if not parent.is_failed or not is_reached or parent in found:
                break
            found.append(parent)
            member = parent
        return found

    async def caller_of(self, member: Member) -> Member:
        """Returns the caller of `run.children` for one of its internal group workflows.

        Any other workflow is returned as it is.
        """
        while is_group(member.workflow) and member.parent:
            if (parent := await self.read(member.parent)) is None:
                break
            member = parent
        return member

    async def has_failed_after_undos(self, member: Member) -> bool:
        """Returns whether the function itself has raised after its saga was undone."""
        if not member.is_failed or member.is_cancelled or not member.is_last_saga_undone:
            return False
        return not member.reruns and not await self.failed_step(member)

    async def has_ended_as_undone(self, member: Member) -> bool:
        """Returns whether a workflow has failed with `Undone`, or with `GiveUp` in its place."""
        if member.is_undone:
            return True
        return await self.has_failed_after_undos(member) and await self.has_given_up(member)

    async def has_given_up(self, member: Member) -> bool:
        """Returns whether a workflow has failed with `GiveUp`."""
        failure = await self.store.failure(member.workflow) if has_catalog(self.store) else None
        if failure is None or not member.is_failed:
            return False
        return is_give_up(failure.reason, failure.trace, find_failed_step(failure))

    async def is_overdue(self, member: Member) -> bool:
        """Returns whether a retry would cancel a member, because its deadline has passed."""
        return member.deadline is not None and member.deadline <= await self.store.scheduler.now()

    async def find_overdue(self, top: Member) -> list[str]:
        """Returns the members that a retry cancels at their deadlines: `top`, or descendants."""
        if top.is_failed and await self.is_overdue(top):
            return [top.workflow]
        reached = self.reached_by_retry(top)
        return [
            one.workflow async for one in reached if one.is_failed and await self.is_overdue(one)
        ]

    async def failed_step(self, member: Member) -> str:
        """Returns the call whose exception has failed a member, or ""."""
        workflow = member.workflow
        if workflow not in self._failed_steps and has_catalog(self.store):
            self._failed_steps[workflow] = find_failed_step(await self.store.failure(workflow))
        return self._failed_steps.get(workflow) or _unparsed_call(member)


def _unparsed_call(member: Member) -> str:
    """Returns the call whose result raised `NotParsed`, or "". Only the stored reason names it."""
    reason = member.listed.reason or ""
    calls = (*member.records, *member.children)
    named = (key for key in calls if is_about_unparsed(reason, key))
    return next((key for key in named if key != keys.INPUT), "")


def _is_needed(key: str, written: Mapping[str, Written]) -> bool:
    """Returns whether to keep a record's value in memory.

    The input and the results of steps may be large, and this package does not need them.
    """
    if keys.is_reserved(key) or key.startswith((UNDOING, BEGUN)):
        return True
    # An entity's input is needed, because it has the state and the timers.
    if key == keys.INPUT and keys.STARTED in written:
        return role_of({keys.STARTED: written[keys.STARTED].value}) is not None
    return keys.CHILD + key in written or isinstance(written[key].value, Torn)
