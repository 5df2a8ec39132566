"""The store in a folder, held to the contract."""

from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Never

from folder_store import FolderCheckpointer, FolderScheduler
from folder_url import open_folder

from durable_conformance import Conformance, Harness, Opening
from durable_core.contract import Durable
from durable_split import SplitDurable


class FolderHarness(Harness[Never]):
    """How the kit opens the store, and what it may do to it."""

    offers = frozenset({"codec", "queues", "restart", "processes", "opener"})
    has_server = False
    lacks = {
        "loss": "a claim's storage cannot be lost",
        "retention": "nothing expires",
        "clock": "its clock is the machine's",
        "meter": "nothing counts what it reads",
        "skew": "its clock is the machine's, which all its clients share",
        "streams": "it has none: they are optional",
        "places": "it has none: they are optional",
    }

    @asynccontextmanager
    async def open(self, at: Opening, /) -> AsyncGenerator[Durable[Never]]:
        yield SplitDurable(
            FolderCheckpointer(at.folder, at.codec), FolderScheduler(at.folder, at.queue, at.lease)
        )

    def opener(self, at: Opening, /) -> Callable[..., AbstractAsyncContextManager[object]]:
        return partial(open_folder, f"folder://{at.folder}")


class TestFolderStore(Conformance):
    harness = FolderHarness
    gaps = Path(__file__).with_name("gaps.toml")
