"""What a worker does at its start: it logs what dead processes still hold, and wakes workflows that
had no body so far.

Without this, a restarted program would seem to hang.
"""

import asyncio
import os
import socket
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from durable_core.contract import Catalog, Durable, E, Listed
from durable_core.events import log

NO_FUNCTION = "no function called"  # begins the reason why a workflow is put off
_MOST_WOKEN = 1000
_PATIENCE = 1.0  # seconds that `look_around` may take; the worker can do without it
_looked: set[int] = set()


def name_of_process() -> str:
    """Returns the name of a worker that was given none: its machine, its process, and the version
    of this package.
    """
    # costs more than the rest of this module
    from importlib.metadata import PackageNotFoundError, version

    try:
        return f"{socket.gethostname()}:{os.getpid()}@{version('durable-core')}"
    except PackageNotFoundError:  # it runs from a folder, without being installed
        return f"{socket.gethostname()}:{os.getpid()}"


async def look_around(
    store: Durable[E], body_of: Callable[[str], object], own: Collection[str]
) -> None:
    """Wakes postponed workflows whose body this worker has, and logs what dead processes hold.

    Clauses: [RUN-WORK-UNKNOWN]

    `own` are the workflows that this worker has.
    """
    if not isinstance(store, Catalog):
        return
    with suppress(Exception):  # the worker finds out what is wrong with the store, and says so
        async with asyncio.timeout(_PATIENCE):
            for listed in await store.workflows(state="retrying", limit=_MOST_WOKEN):
                if (listed.reason or "").startswith(NO_FUNCTION) and body_of(
                    listed.workflow
                ) is not None:
                    await store.scheduler.make_due(listed.workflow)
            tell_what_is_held(
                [
                    listed
                    for listed in await store.workflows(state="running")
                    if listed.workflow not in own
                ]
            )


def tell_what_is_held(others: Sequence[Listed]) -> None:
    """Logs until when workflows are held by processes that have ended. [RUN-WORK-HELD]"""
    held = [
        (listed.held_until, listed.workflow)
        for listed in others
        if listed.held_until and _has_ended(listed.worker)
    ]
    _looked.add(os.getpid())
    if held:
        until, workflow = max(held)
        which = (
            f"{workflow} is"
            if len(held) == 1
            else f"{len(held)} workflows, such as {workflow}, are"
        )
        log.warning(
            "%s still held by a process that has ended, and will go on by %s UTC",
            which,
            f"{until:%H:%M:%S}",
        )


def _has_ended(worker: str) -> bool:
    host, _, process = worker.partition("@")[0].rpartition(":")
    if os.name != "posix" or host != socket.gethostname() or not process.isdecimal():
        return False
    # after a restart of its container a program has the same number again
    if int(process) == os.getpid():
        return os.getpid() not in _looked
    try:
        os.kill(int(process), 0)
    except (OSError, OverflowError) as error:  # it may also belong to somebody else
        return isinstance(error, ProcessLookupError)
    return False
