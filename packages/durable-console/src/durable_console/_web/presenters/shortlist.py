"""The first items of a list that may be too long for a page."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

T = TypeVar("T")


class Shortlist(list[T]):
    """At most so many items. `total` counts all, and may include some that were not read."""

    def __init__(self, items: Sequence[T], most: int, total: int | None = None) -> None:
        super().__init__(items[:most])
        self.total: int = len(items) if total is None else total
        self.omitted: int = max(0, self.total - len(self))
