"""Starts with options, as `lua/include/start.lua` takes them."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from durable_core.backend.microseconds import micros
from durable_core.contract import Start
from durable_core.keys import INPUT, STARTED, check_start
from durable_redis._coding import Encoded, RedisCoding, tag_changes
from durable_redis._connection import Argument

_AT_ONCE = 500  # starts that are sent together: other calls get their turn in between


class EncodedStart(NamedTuple):
    """A start that is valid: its input, and what a script takes after the workflow's id."""

    workflow: str
    input: Encoded
    arguments: tuple[Argument, ...]


def encoded_start(coding: RedisCoding, start: Start) -> EncodedStart:
    """Checks and encodes a start. Raises: `NotEncodable`. [STA-ATOMIC]"""
    check_start(start)
    workflow = start.workflow
    value = coding.encode(workflow, INPUT, start.value)
    start_options = (
        b"" if start.note is None else coding.encode(workflow, STARTED, start.note).marked
    )
    placement = start.queue, micros(start.delay), micros(start.ahead), tag_changes(start.tags)
    return EncodedStart(workflow, value, (value.marked, start_options, *placement))


def batches(starts: Sequence[EncodedStart]) -> Iterator[list[EncodedStart]]:
    """Divides starts into batches that can be sent together, in their order.

    Calls of one batch may overtake each other, so no batch has an id twice. [STA-ONCE]
    """
    batch = dict[str, EncodedStart]()
    for start in starts:
        if len(batch) == _AT_ONCE or start.workflow in batch:
            yield list(batch.values())
            batch.clear()
        batch[start.workflow] = start
    yield list(batch.values())
