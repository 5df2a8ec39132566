"""Jobs whose process dies in their first run. Each notes its runs as those of `troubled_jobs`."""

import asyncio
import os
import signal
import subprocess
import time
from pathlib import Path

from troubled_jobs import client, note

from durable_core import Retry
from durable_flow.limit import Limit


async def hang_at_first(name: str) -> float:
    is_first = not Path(name).exists()  # noqa: ASYNC240
    Path(name).touch()  # noqa: ASYNC240
    note(name)
    if is_first:
        await asyncio.Event().wait()
    return time.monotonic()


plain = client.job(name="plain")(hang_at_first)
limited = client.job(name="limited", limit=Limit("printer", at_once=1))(hang_at_first)
counted = client.job(name="counted", retry=Retry(attempts=1, count_lost=True))(hang_at_first)


@client.job(name="leaves_daemon")
def leaves_daemon(name: str) -> bool:
    """Returns whether the subprocess of its first run has ended."""
    if Path(name).exists():
        return Path("done").exists()
    Path(name).touch()
    script = "for _ in $(seq 900); do [ -e go ] && break; sleep 0.1; done; touch done"
    with subprocess.Popen(["sh", "-c", script], start_new_session=True):
        note(name)
    return False


@client.job(name="kills")
def kills(name: str) -> None:
    note(name)
    os.kill(os.getpid(), signal.SIGKILL)
