"""Mutants that only a fork beside an open store can show."""
# mypy: ignore-errors

import os
from contextlib import asynccontextmanager

from mutants.harness import FileHarness
from mutants.registry import mutant
from mutants.store import FileDatastore

LOCKS = {}  # by folder: the lock that this process believes it has


@asynccontextmanager
async def locks_once_in_a_process(old, self, at):
    is_first = at.folder not in LOCKS
    if is_first:
        LOCKS[at.folder] = at.folder / f"lock-{os.getpid()}"
        LOCKS[at.folder].touch()
    async with old(self, at) as store:
        yield store
    if is_first:
        LOCKS.pop(at.folder).unlink()


def writes_only_under_the_lock(old, self):
    lock = LOCKS.get(self.path.parent)
    if lock is None or lock.exists():
        old(self)


INHERITED_LOCK = mutant(
    "ANY-FORK",
    "a child relies on its parent's lock, and writes to a deleted log once that is gone",
    FileHarness,
    on=FileHarness,
    open=locks_once_in_a_process,
).also(FileDatastore, write=writes_only_under_the_lock)
