"""The calls of a run that are made of other calls: `children`, `reply` and `tag`."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import cast

from durable_core import keys
from durable_core.codec import as_sent
from durable_core.contract import Durable, Entry
from durable_core.engines.values import as_queue
from durable_core.errors import Misconfigured, TooLarge, shortened
from durable_core.parsing import Parser, check_parser
from durable_flow.runtime._engine.children.children import Children
from durable_flow.runtime._engine.children.fan_out import Batch, FanOut, describe_batch
from durable_flow.runtime._engine.children.options import checked_options
from durable_flow.runtime._engine.failures.followers import undoes_nothing
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.steps.each import items_of
from durable_flow.runtime._engine.steps.steps import Steps
from durable_flow.runtime._functions.step_contexts import internal_step
from durable_flow.runtime._functions.workflow_functions import resolve_children
from durable_flow.runtime._values.narrowing import deferring_refusals
from durable_flow.runtime.history._child_ids import DEFAULT_ID, GROUP_CALL, ITEM_CALL, ITEM_PREFIX
from durable_flow.runtime.history._replies import reply_key
from durable_flow.runtime.history._slot_ledger import count_received
from durable_flow.runtime.history.messages import open_envelope
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.runtime.history.tags import TagValue, changes_as_text, tags_in


class Patterns:
    """Implements `Run.children`, `Run.reply` and `Run.tag` for one pass."""

    def __init__(
        self,
        replay: Replay,
        steps: Steps,
        children: Children,
        durable: Durable | None,
    ) -> None:
        self._replay = replay
        self._steps = steps
        self._children = children
        self._durable = durable
        self._records = replay.records
        self._workflow = replay.workflow

    def child_id(self, name: str, key: str) -> str:
        """Implements `Run.child_id`."""
        keys.check_name(name, "the name of a child's function", workflow=self._workflow)
        return DEFAULT_ID.format(name=name, idempotency_key=self._steps.idempotency_key(key))

    async def children(
        self,
        key: str,
        workflow: object,
        items: Iterable[object],
        returns: Parser[object],
        at_once: int,
        queue: str | None,
        return_failures: bool,
        cancellable: bool | None,
        options: StartOptions,
    ) -> list[object]:
        """Implements `Run.children`.

            many = asyncio.create_task(run.children("page", render, pages, at_once=1))
            await run.awaiting("go", bool)
            pages[-1].clear()

        The last child starts in a later pass, and has to get the item as of the call. So a replay
        copies the items too, unless all items are already stored in the inputs of groups.
        Test: `test_children_get_their_items_as_they_were_at_the_call`.
        """
        self._replay.names.mark_awaited(key)
        keys.check_limit(at_once, "at_once")
        if (queue := as_queue(queue)) is not None:
            keys.check_name(queue, f"the queue of {key!r}", workflow=self._workflow)
        if isinstance(items, (set, frozenset)):
            raise Misconfigured(
                f"run.children({key!r}, ...) was given a set, whose order differs between "
                "processes: write sorted(items)"
            )
        if isinstance(items, (str, bytes)):
            raise Misconfigured(
                f"run.children({key!r}, ...) was given a string, and would start a child for each "
                "character: pass a list of items"
            )
        listed = items_of(self._records, key, items)
        with deferring_refusals() as refusals:
            name, listed, returns = resolve_children(key, workflow, listed, returns)
        check_parser(returns)
        prefix = ITEM_PREFIX.format(default_id=self.child_id(name, key))
        batch = describe_batch(key, prefix, listed, at_once, queue or "", return_failures)
        batch = replace(batch, options=checked_options(self._workflow, key, f"{prefix}0", options))
        first_calls = (ITEM_CALL.format(key=key, number=0), GROUP_CALL.format(key=key, number=0))
        has_begun = any(keys.CHILD + call in self._records for call in first_calls)
        # Parallel groups all start in the first pass, so their inputs already hold the items.
        second_group = GROUP_CALL.format(key=key, number=1)
        is_handed_over = at_once > 1 and keys.CHILD + second_group in self._records
        if not has_begun:
            batch = replace(batch, items=self._stored_items(key, listed))
        elif not is_handed_over:
            batch = replace(batch, items=[self._records.snapshot(key, item) for item in listed])
        if refusals and (has_begun or self._may_have_started(prefix, first_calls[1])):
            refusals = ()
        fan_out = FanOut(
            self._replay,
            self._children,
            self.child_id,
            batch,
            cancellable=cancellable,
            refusals=refusals,
        )
        return await fan_out.results(returns)

    def _may_have_started(self, prefix: str, first_group: str) -> bool:
        """Returns whether an earlier pass has noted the start of the first child or group."""
        children = (f"{prefix}0", self.child_id(keys.GROUP, first_group))
        return any(keys.STARTING + child in self._records for child in children)

    def _stored_items(self, key: str, items: list[object]) -> list[object]:
        """Returns copies of the items, or refuses one before any child starts.

        The size limit applies to each item, not to the whole list.

            await run.children("part", store, parts)  # each part fits, and the list does not

        Test: `test_the_limit_holds_for_each_child_and_not_for_all_together`.
        """
        as_stored = self._records.as_stored
        with suppress(TooLarge):
            # Encoding the whole list is far quicker than one item at a time. The cast holds because
            # a list is decoded as a list.
            return list(cast("list[object]", as_stored(key, items)))
        return [as_stored(f"{key} {number}", item) for number, item in enumerate(items)]

    async def group(self) -> list[object]:
        """Runs the children of a group, whose input is a batch, and returns their ends."""
        batch = Batch.from_input(self._records[keys.INPUT])
        received = 0 if batch.is_revived_in(self._records) else count_received(self._records)
        return await FanOut(self._replay, self._children, self.child_id, batch).ends(received)

    async def reply(self, entry: Entry[object], value: object) -> None:
        """Implements `Run.reply`. [RUN-ASK]"""
        if getattr(entry, "key", "") not in self._records:
            raise Misconfigured(
                f"run.reply() of workflow {self._workflow!r} was given {shortened(entry)}: it "
                "takes an entry that run.receive() has returned since the last Again"
            )
        # A call without a key, as this one, is tracked under `keys.INPUT` until it is awaited.
        self._replay.names.mark_awaited(keys.INPUT)
        key = reply_key(entry.key)
        value = self._records.snapshot(key, as_sent(self._records.checkpointer, value))
        await self._steps.step(
            key, self._write_reply, (key, entry.key, value), _ignore_result, {"retry": None}
        )

    @internal_step
    async def _write_reply(self, key: str, entry: str, value: object) -> object:
        records = self._records
        stored = records.as_stored(key, value)
        envelope = open_envelope(records[entry])
        if envelope.request:
            reply = envelope.reply_id(self._workflow, entry)
            write = partial(records.checkpointer.supply, reply, keys.OUTCOME, {"value": stored})
            await records.claim.insist(key, write)
        return stored

    async def tag(self, key: str, tags: Mapping[str, TagValue | None]) -> None:
        """Implements `Run.tag`. [RUN-TAG]"""
        changes = changes_as_text(self._workflow, tags)
        await self._steps.step(
            key, self._write_tags, (key, changes), _ignore_result, {"retry": None}
        )

    @undoes_nothing
    @internal_step
    async def _write_tags(self, key: str, changes: dict[str, str | None]) -> object:
        """The step function of `tag`.

            await run.tag("begun", {"state": "open"})
            await run.tag("ended", {"state": "shipped"})  # a fork before this call has "open"

        The store keeps only the current tags, so a marker has the values that the call replaces.
        Test: `test_a_fork_has_the_tags_of_the_fork_point`.
        """
        claim = self._records.claim
        store = tags_in(self._records.checkpointer if self._durable is None else self._durable)
        # Record the old values, which a fork needs. [RUN-FORK-OPTIONS]
        if keys.TAGGED + key not in self._records:
            before = await claim.insist(key, partial(store.tags_of, self._workflow))
            await self._records.note(keys.TAGGED + key, {one: before.get(one) for one in changes})
        await claim.insist(key, partial(store.tag, claim.holder, changes))
        return changes


def _ignore_result(_: object) -> None:
    """Discards the result of one of the engine's own steps, in place of a parser."""
