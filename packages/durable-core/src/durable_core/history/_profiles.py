"""How the profiles of a worker of several queues say that they share their slots.

The worker's name cannot say so: two processes may have one `--name`, each with its own queue. So
each profile has a mark among its function names. A mark begins with `/`, which no such name has.

The same mark says that a worker runs the kernel, if its name does not. Every release that reads
profiles passes over it.
"""

import re
import zlib
from collections.abc import Sequence
from dataclasses import replace

from durable_core.contract import WorkerProfile

_SHARED = "/queues:"
_ANY_NAME = "/any"  # stands for `names=None`
_ON_KERNEL = " engine 2"
_VERSION = re.compile(r"@0\.(\d+)[^@]*$")  # ends a worker's default name
_FIRST_TO_RESPECT_MARK = 15


def mark_names(
    names: Sequence[str] | None, queues: Sequence[str], *, says_engine: bool = False
) -> Sequence[str] | None:
    """Returns the names that a worker announces in each of its queues."""
    if len(queues) <= 1 and not says_engine:
        return names
    digest = zlib.crc32("\0".join(sorted(queues)).encode())
    mark = f"{_SHARED}{digest:08x}{_ON_KERNEL if says_engine else ''}"
    return [mark, *([_ANY_NAME] if names is None else names)]


def minor_version_in(worker: str) -> int | None:
    """Returns the minor version of a release before 1.0, if a worker's name ends with one."""
    found = _VERSION.search(worker)
    return None if found is None else int(found[1])


def is_named_after_later_release(worker: str) -> bool:
    """Returns whether a name says that its worker knows the mark of `_engine_mark`."""
    return (minor_version_in(worker) or 0) >= _FIRST_TO_RESPECT_MARK


def respects_mark(profile: WorkerProfile) -> bool:
    """Returns whether a worker is known to run a marked workflow, or to leave it alone."""
    mark, _ = split_mark(profile)
    return is_named_after_later_release(profile.worker) or (mark or "").endswith(_ON_KERNEL)


def split_mark(profile: WorkerProfile) -> tuple[str | None, WorkerProfile]:
    """Returns the mark of a profile, if any, and the profile without it."""
    mark = next((name for name in profile.names or () if name.startswith(_SHARED)), None)
    if mark is None:
        return None, profile
    names = tuple(name for name in profile.names or () if name != mark)
    return mark, replace(profile, names=None if _ANY_NAME in names else names)
