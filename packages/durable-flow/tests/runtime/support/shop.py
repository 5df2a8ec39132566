"""A workbench with a log, for tests of whole workflows."""

from datetime import timedelta

from workbench import Workbench

HOUR = timedelta(hours=1)
SECOND = timedelta(seconds=1)


class Shop(Workbench):
    """`log` has what `note` was called with."""

    def __init__(self):
        super().__init__()
        self.log = []

    async def note(self, what) -> None:
        self.log.append(what)


class Without:
    """A store that lacks the optional protocols for starts and tags."""

    def __init__(self, store):
        self._store = store

    def __getattr__(self, name):
        if name in ("start_many", "deliver_or_start", "tag", "tags_of"):
            raise AttributeError(name)
        return getattr(self._store, name)
