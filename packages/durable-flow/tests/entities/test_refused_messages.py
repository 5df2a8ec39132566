"""What a sender is told of a message of no declared class."""

from dataclasses import dataclass
from typing import Literal

import pytest
from entity_bench import Bench

from durable_core import Run
from durable_core.errors import Misconfigured
from durable_flow import entity


@dataclass
class Open:
    days: int


@dataclass
class Bid:
    cents: int


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (5, "it takes Open or Bid or 'close' or None, and not this int$"),
        ([5], "it takes Open or Bid or 'close' or None, and not this list$"),
        ({"cents": "5"}, "it takes Open or Bid or 'close' or None, and .*cents.*exactly int"),
        (Bid("5"), "cents.*exactly int"),
    ],
)
async def test_the_error_for_a_wrong_message_names_what_the_annotation_has(message, reason):
    @entity
    async def auction(run: Run, message: Open | Bid | Literal["close"] | None) -> None: ...

    with pytest.raises(Misconfigured, match=reason):
        await auction.send(Bench().store, 1, message, once="e")
