"""Implements `Run.children`: runs many children, a limited number at a time.

Each ending child wakes the parent, which replays: with all children under one parent the cost would
be quadratic. So a parent has a bounded number of children, and hands further items to *groups*. A
group is a child workflow that every worker can run, and which does the same. Each group begins with
a share of `at_once`, and `idle_slots` moves what it no longer needs to the others.

[RUN-CHILDREN] Each item gets one child, at most `at_once` children run at a time, and the results
    come in the order of the items. A failing child does not stop the other children. No workflow
    involved has more than fifty children of the call, so the cost is linear in the number of
    children.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Sequence
from dataclasses import dataclass, replace
from math import ceil
from typing import TypedDict, cast

from durable_core import keys
from durable_core.engines.failures import details_of, leaves
from durable_core.engines.records import History, as_field, step_failed
from durable_core.errors import NotEncodable, StepFailed, Suspended
from durable_core.parsing import Parser
from durable_flow.runtime import history
from durable_flow.runtime._engine.children.children import Children
from durable_flow.runtime._engine.children.group_input import WITH_OPTIONS, split_head
from durable_flow.runtime._engine.children.options import ChildOptions
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.results import read_child_result
from durable_flow.runtime.history._child_ids import GROUP_CALL, ITEM_CALL

_MOST_CHILDREN = 50
# The size and the number of groups to aim for with `at_once=1`. Small groups cost no concurrency
# there, and replay less.
_IN_SEQUENCE = 10


class _Settings(TypedDict):
    """The settings of one call's groups. A child's id is `prefix` and the item's number."""

    key: str
    prefix: str
    queue: str
    return_failures: bool


@dataclass(frozen=True, slots=True)
class Batch:
    """Items, their numbers in the whole call, and how many of their children run at a time."""

    settings: _Settings
    numbers: range
    items: Sequence[object]
    at_once: int
    options: ChildOptions | None = None

    def part(self, positions: slice, at_once: int) -> Batch:
        """Returns a batch of some of the items."""
        numbers = self.numbers[positions]
        return replace(self, numbers=numbers, items=self.items[positions], at_once=at_once)

    def divide(self) -> list[tuple[slice, int]]:
        """Returns the positions and the `at_once` of each group, or nothing if none is needed."""
        count = len(self.items)
        if count <= _MOST_CHILDREN:
            return []
        if self.at_once == 1:
            size = max(_IN_SEQUENCE, ceil(count / _IN_SEQUENCE))
            return [(slice(first, first + size), 1) for first in range(0, count, size)]
        # Each group takes every nth item, so that the items begin roughly in the list's order.
        at_once = min(self.at_once, count)
        groups = _count_groups(count, at_once)
        return [
            (slice(first, None, groups), len(range(first, at_once, groups)))
            for first in range(groups)
        ]

    def slots_by_call(self) -> dict[str, int]:
        """Returns the names of the batch's calls, each with its initial share of `at_once`."""
        key = self.settings["key"]
        of_groups = {
            GROUP_CALL.format(key=key, number=self.numbers[positions][0]): at_once
            for positions, at_once in self.divide()
        }
        return of_groups or {ITEM_CALL.format(key=key, number=number): 1 for number in self.numbers}

    def is_revived_in(self, records: History) -> bool:
        """Returns whether the group with these records was revived, to rerun failed children."""
        return any(history.attempt_count(records, call) for call in self.slots_by_call())

    def as_input(self) -> list[object]:
        """Returns the input of the group that runs this batch."""
        numbers = [self.numbers.start, self.numbers.stop, self.numbers.step]
        head = {WITH_OPTIONS: [self.settings, self.options]} if self.options else self.settings
        return [head, numbers, list(self.items), self.at_once]

    @classmethod
    def from_input(cls, stored: object) -> Batch:
        """Reads the result of `as_input`."""
        head, numbers, items, at_once = cast(
            "tuple[dict[str, object], list[int], list[object], int]", stored
        )
        pair = split_head(head)
        # The cast holds because `as_input` wrote the head.
        settings, options = cast("tuple[_Settings, ChildOptions | None]", pair)
        return cls(settings, range(*numbers), items, at_once, options)


class FanOut:
    """Runs the children of a batch. A child's *end* is the value of its `ended:` record."""

    def __init__(
        self,
        replay: Replay,
        children: Children,
        child_id: Callable[[str, str], str],
        batch: Batch,
        *,
        cancellable: bool | None = None,
        refusals: Sequence[NotEncodable] = (),
    ) -> None:
        self._refusals = refusals
        self._cancellable = cancellable
        self._replay = replay
        self._children = children
        self._child_id = child_id
        self._batch = batch
        self._key = batch.settings["key"]
        self._ends: list[object] = [None] * len(batch.items)
        # The failures of children and groups, by the position of their first item.
        self._failures: dict[int, StepFailed] = {}

    async def results(self, returns: Parser[object]) -> list[object]:
        """Returns the result or the `StepFailed` of each item."""
        workflow = self._replay.workflow
        results: list[object] = []
        for number, end in zip(self._batch.numbers, await self.ends(), strict=True):
            key = ITEM_CALL.format(key=self._key, number=number)
            match end:
                case {"value": object() as value}:
                    results.append(read_child_result(self._replay, key, returns, value))
                case _:
                    results.append(step_failed(workflow, key, end))
        return results

    async def ends(self, received: int = 0) -> list[object]:
        """Returns the end of each item's child. Raises a failure, unless failures are returned.

            await run.children("page", render, range(1_000))

        More than fifty items go to groups, because this workflow replays whenever a child of its
        own ends. Test: `test_ten_times_the_children_load_about_ten_times_the_records`.

        If several children fail, the workflow gets one failure, but reviving the workflow revives
        all failed children.
        Test: `test_a_failed_child_stops_no_other_and_is_revived_with_its_parent`.

        `received` is the number of slots that a group has beyond its `at_once`.
        """
        count = len(self._batch.items)
        slots = self._batch.at_once + received
        groups = self._batch.divide()
        if not groups:
            positions = iter(range(count))
            await _run_all([self._run_items(positions) for _ in range(min(slots, count))])
        elif slots == 1:
            await self._run_groups(iter(groups))
        else:
            waiting = iter(groups)
            await _run_all([self._run_groups(waiting) for _ in range(min(slots, len(groups)))])
        is_cut_off = self._replay.calls.state.is_over
        unfinished = len(self._failures) + self._ends.count(None)
        # Whether the failed children could run again beside all unfinished ones, within `at_once`.
        has_room = not groups and unfinished <= slots
        if has_room or not is_cut_off:
            self._replay.revivable.include(failed.key for failed in self._failures.values())
        if self._failures and not self._batch.settings["return_failures"]:
            # Register every failure, so that reviving this workflow revives all failed children.
            for failed in self._failures.values():
                self._replay.revivable.add(failed.key)
                self._replay.track_step_failed(failed.key)
            raise self._failures[min(self._failures)]
        return self._ends

    async def _run_items(self, positions: Iterator[int]) -> None:
        """Runs one child at a time. Parallel calls of this method share the iterator."""
        batch = self._batch
        for position in positions:
            number = batch.numbers[position]
            child = f"{batch.settings['prefix']}{number}"
            try:
                value: object = await self._children.call(
                    ITEM_CALL.format(key=self._key, number=number),
                    child,
                    batch.items[position],
                    None,
                    batch.settings["queue"],
                    batch.options,
                    cancellable=self._cancellable,
                    is_failure_returned=batch.settings["return_failures"],
                    refusals=self._refusals,
                )
            except StepFailed as failed:
                self._add_failure(slice(position, position + 1), failed)
            else:
                self._ends[position] = {"value": value}

    async def _run_groups(self, groups: Iterator[tuple[slice, int]]) -> None:
        """Runs one group at a time. Parallel calls of this method share the iterator."""
        for positions, at_once in groups:
            await self._run_group(positions, at_once)

    async def _run_group(self, positions: slice, at_once: int) -> None:
        part = self._batch.part(positions, at_once)
        key = GROUP_CALL.format(key=self._key, number=part.numbers[0])
        try:
            ends: list[object] = await self._children.call(
                key,
                self._child_id(keys.GROUP, key),
                part.as_input(),
                None,
                cancellable=self._cancellable,
                refusals=self._refusals,
            )
        except StepFailed as failed:
            self._add_failure(positions, failed)
        else:
            self._ends[positions] = ends

    def _add_failure(self, positions: slice, failed: StepFailed) -> None:
        """Notes a failed child or group. It is not revived while others may be using its slots.

            await asyncio.gather(run.children(...), audit(run))  # `audit` fails the workflow

        If it were revived, more than `at_once` children could run at a time.
        Test: `test_a_group_is_not_revived_while_others_use_its_slots`.
        """
        self._replay.revivable.exclude(failed.key)
        self._failures[positions.start] = failed
        end = history.RecordedFailure(failed.kind, failed.message).as_record()
        end |= as_field(details_of(failed))
        self._ends[positions] = [end] * len(self._batch.numbers[positions])


def describe_batch(
    key: str, prefix: str, items: list[object], at_once: int, queue: str, return_failures: bool
) -> Batch:
    """Returns the batch of a whole call."""
    keys.check_workflow(f"{prefix}{len(items)}")
    settings = _Settings(key=key, prefix=prefix, queue=queue, return_failures=return_failures)
    return Batch(settings, range(len(items)), items, at_once)


def _count_groups(items: int, at_once: int) -> int:
    """Returns how many parallel groups to divide the items among.

    Each group gets the same number of items, so the group with the smallest share of `at_once` sets
    the pace. The count should therefore divide `at_once` evenly. Among such counts, this prefers
    the one nearest to giving each group `_MOST_CHILDREN` items.
    """
    needed = ceil(items / _MOST_CHILDREN)
    possible = range(2, min(at_once, _MOST_CHILDREN) + 1)
    return min(possible, key=lambda groups: (at_once % groups, abs(groups - needed)))


async def _run_all(branches: Sequence[Coroutine[object, object, None]]) -> None:
    """Runs branches in parallel. The first error cancels the others, and is raised unchanged."""
    try:
        async with asyncio.TaskGroup() as group:
            for branch in branches:
                group.create_task(branch)
    except BaseExceptionGroup as errors:
        first = min(leaves(errors), key=lambda error: isinstance(error, Suspended))
        try:
            raise first from None
        finally:  # avoids reference cycles, through the group and through this frame
            if isinstance(first, Suspended):
                first.__context__ = None
            del first
