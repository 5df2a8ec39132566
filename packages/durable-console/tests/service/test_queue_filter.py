"""`--queue` reads the workflows of that queue, and not those of the others."""

from contextlib import asynccontextmanager
from datetime import timedelta

import pytest

import durable_core
from durable_console._service.reading.encoded import revealing
from durable_console._service.reading.search import WorkflowFilter
from durable_core.contract import QueueCatalog
from durable_flow.runtime import start_many
from durable_sqlite import _catalog

NOW, HOUR = timedelta(0), timedelta(hours=1)
MANY = 300


class WithoutQueueCatalog:
    def __init__(self, store):
        self.checkpointer, self.workflows = store.checkpointer, store.workflows


@pytest.fixture
def read(monkeypatch):
    """The workflows whose status the store has read."""
    find, seen = _catalog.find, []

    def noting(tx, workflow, own=None):
        seen.append(workflow)
        return find(tx, workflow, own)

    monkeypatch.setattr(_catalog, "find", noting)
    monkeypatch.setattr("durable_console._service.reading.search._LARGEST_READ", 10)
    return seen


@asynccontextmanager
async def filled(folder):
    """Two queues. In each, the last workflow has failed and the others are due."""
    url = f"sqlite:///{folder}/queues.db"
    async with durable_core.open(url) as default, durable_core.open(url, queue="gpu") as gpu:
        for store, name, count in (default, "mail", MANY), (gpu, "train", 2):
            await start_many(store, {f"{name}/last": None})
            (turn,) = await store.begin(NOW, HOUR)
            await store.fail(turn, "broken", None)
            await start_many(store, {f"{name}/{number}": None for number in range(count)})
        yield {"default": default, "gpu": gpu}


@pytest.mark.parametrize(
    ("selection", "expected"),
    [
        (WorkflowFilter(queue="gpu"), ["train/0", "train/1", "train/last"]),
        (WorkflowFilter(queue="gpu", state="due"), ["train/0", "train/1"]),
        (WorkflowFilter(queue="gpu", contains="/1"), ["train/1"]),
        (WorkflowFilter(queue="gpu", reason="broken"), ["train/last"]),
        (WorkflowFilter(queue="default", state="failed"), ["mail/last"]),
    ],
)
async def test_the_rarest_filter_decides_what_is_read(tmp_path, read, selection, expected):
    async with filled(tmp_path) as stores:
        store = stores[selection.queue]
        read.clear()
        page = await selection.page(revealing(store), 50)
        assert [one.workflow for one in page.workflows] == expected
        assert len(read) < MANY / 10

        plain = revealing(WithoutQueueCatalog(store))
        assert not isinstance(plain, QueueCatalog)
        assert await selection.page(plain, 50) == page


async def test_a_wrapper_with_a_list_of_its_own_is_not_bypassed(tmp_path):
    class Hiding:
        def __init__(self, store):
            self._store = store

        def __getattr__(self, name):
            return getattr(self._store, name)

        async def workflows(self, **filters):
            page = await self._store.workflows(**filters)
            return [one for one in page if one.workflow != "train/0"]

    async with filled(tmp_path) as stores:
        page = await WorkflowFilter(queue="gpu").page(revealing(Hiding(stores["gpu"])), 50)
    assert [one.workflow for one in page.workflows] == ["train/1", "train/last"]
