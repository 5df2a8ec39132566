"""`Backlog`: unread messages that stay decoded in memory from one iteration to the next.

    (message,) = await run.receive("next", int, after=None, limit=1)  # 10,000 more are waiting
    return Again(state)

If each pass looked at each message, the time to read them all would be quadratic.
Test: `test_an_iteration_makes_as_many_calls_behind_any_backlog`.
"""

from bisect import bisect_right
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice, takewhile
from typing import Self

from durable_core import keys
from durable_core.engines.stores import thresholds
from durable_core.engines.values import is_json
from durable_flow.runtime._engine.records.memory import memory_of
from durable_flow.runtime.history.signals import is_signal


@dataclass(frozen=True, slots=True)
class Backlog:
    """The first records of an iteration: those that the restart for `Again` did not delete.

    Attributes:
        records: The decoded records, in the store's order.
        messages: The keys of the messages among them, sorted.
        others: The other keys, such as those of signals, in the store's order.
        value_bytes: A lower bound for the encoded size of the values.
    """

    records: dict[str, object] = field(default_factory=dict[str, object])
    messages: list[str] = field(default_factory=list[str])
    others: list[str] = field(default_factory=list[str])
    value_bytes: int = 0

    @property
    def size(self) -> int:
        """An estimate of the bytes that the records take in memory."""
        return memory_of(len(self.records), self.value_bytes)

    def extended(self, following: Mapping[str, object]) -> Self:
        """Returns the backlog plus the leading records of `following` that survive restarts."""
        added = dict(takewhile(_may_be_kept, following.items()))
        if not added:
            return self
        messages, others = self.messages.copy(), self.others.copy()
        for key, value in added.items():
            is_message = key.startswith(keys.INBOX) and not is_signal(value)
            (messages if is_message else others).append(key)
        messages.sort()
        value_bytes = self.value_bytes + sum(map(thresholds.least_size, added.values()))
        return type(self)(self.records | added, messages, others, value_bytes)

    def after(self, last_read: str) -> Self:
        """Returns the backlog without the inbox entries up to `last_read`. [DUR-RESTART]"""
        read = bisect_right(self.messages, last_read)
        signals = {key for key in self.others if key.startswith(keys.INBOX) and key <= last_read}
        records = self.records.copy()
        removed = map(records.pop, [*self.messages[:read], *signals])
        value_bytes = self.value_bytes - sum(map(thresholds.least_size, removed))
        others = [key for key in self.others if key not in signals]
        return type(self)(records, self.messages[read:], others, value_bytes)


class Backlogged(dict[str, object]):
    """All records of a workflow: a cached `Backlog`, and the records that follow it."""

    def __init__(self, backlog: Backlog, following: Mapping[str, object]) -> None:
        super().__init__(backlog.records)
        self.update(following)
        self.backlog: Backlog = backlog

    def without_backlog(self) -> list[str]:
        """Returns the keys in order, but not those of the backlog's messages."""
        later = islice(reversed(self), len(self) - len(self.backlog.records))
        return [*self.backlog.others, *reversed(list(later))]


def _may_be_kept(record: tuple[str, object]) -> bool:
    """Returns whether a record survives a restart, and is safe to share between passes.

    Only JSON values are safe. A custom codec's object may not be copyable, so one pass could change
    it for the next.
    """
    key, value = record
    stays = key.startswith(keys.INBOX) or key in (keys.PARENT, keys.STARTED)
    return stays and is_json(value)
