"""The ways in which a store is laid out, and how each is opened.

Every release can import this module.
"""

from __future__ import annotations

import importlib
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Literal

from redis.asyncio import Redis

import durable_core
from durable_core.contract import Durable
from durable_flow.runtime.run import Run

IS_FIRST_RELEASE = not hasattr(Run, "child")  # of the code that this process runs


@dataclass(frozen=True)
class Layout:
    """A store with its options.

    `printed` has the arguments of `python -m durable_postgres schema` where an administrator
    applies the schema.
    """

    name: str
    store: Literal["sqlite", "postgres", "redis"]
    options: Mapping[str, object] = field(default_factory=dict[str, object])
    printed: tuple[str, ...] = ()
    split: bool = False

    @property
    def is_plain(self) -> bool:
        """Whether it is the store without options."""
        return self.name == self.store

    @asynccontextmanager
    async def open(
        self, url: str, queue: str = "default", lease: timedelta = timedelta(minutes=1)
    ) -> AsyncGenerator[Durable]:
        """Opens the store as an application does."""
        opening = (
            _split(url, queue, lease)
            if self.split
            else durable_core.open(url, queue=queue, lease=lease, **self.options)
        )
        async with opening as durable:
            yield durable


@asynccontextmanager
async def _split(url: str, queue: str, lease: timedelta) -> AsyncGenerator[Durable]:
    from durable_redis import RedisCheckpointer, RedisScheduler

    split = importlib.import_module("durable_core.split" if IS_FIRST_RELEASE else "durable_split")
    async with (
        Redis.from_url(url) as client,  # pyright: ignore[reportUnknownMemberType]
        aclosing(RedisCheckpointer(client)) as checkpointer,
        aclosing(RedisScheduler(client, queue=queue, lease=lease)) as scheduler,
    ):
        yield split.SplitDurable(checkpointer, scheduler)


LAYOUTS = {
    layout.name: layout
    for layout in (
        Layout("sqlite", "sqlite"),
        Layout("postgres", "postgres"),
        Layout(
            "postgres-partitions", "postgres", {"schema": "workflows"}, printed=("workflows", "4")
        ),
        Layout("postgres-printed", "postgres", {"create": False}, printed=("public",)),
        Layout("redis", "redis"),
        Layout("redis-partitions", "redis", {"partitions": 4}),
        Layout("redis-stream", "redis", {"stream": True}),
        Layout("redis-colon", "redis", {"namespace": "shop:eu"}),
        Layout("redis-split", "redis", split=True),
    )
}
