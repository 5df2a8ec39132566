"""The first items of a list that may be too long for a page."""

from collections.abc import Sequence


class Shortlist[T](list[T]):
    """At most so many items. `total` counts all, and may include some that were not read."""

    def __init__(self, items: Sequence[T], most: int, total: int | None = None) -> None:
        super().__init__(items[:most])
        self.total: int = len(items) if total is None else total
        self.omitted: int = max(0, self.total - len(self))
