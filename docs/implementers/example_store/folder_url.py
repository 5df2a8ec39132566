"""The opener of `folder://` URLs."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path
from typing import Never

from folder_store import FolderCheckpointer, FolderScheduler

from durable_core.contract import CheckpointCodec, Durable
from durable_core.errors import Misconfigured
from durable_split import SplitDurable

LEASE = timedelta(seconds=30)


@asynccontextmanager
async def open_folder(
    url: str,
    *,
    queue: str = "default",
    lease: timedelta = LEASE,
    codec: CheckpointCodec[str] | None = None,
    create: bool = True,
) -> AsyncGenerator[Durable[Never]]:
    path = Path(url.partition("://")[2])
    if not create and not path.is_dir():  # noqa: ASYNC240
        raise Misconfigured(f"there is no store in {path}")
    yield SplitDurable(FolderCheckpointer(path, codec), FolderScheduler(path, queue, lease))
