"""How the profiles of a worker of several queues say that they share their slots.

The worker's name cannot say so: two processes may have one `--name`, each with its own queue. So
each profile has a mark among its function names. A mark begins with `/`, which no such name has.
"""

import zlib
from collections.abc import Sequence
from dataclasses import replace

from durable_core.contract import WorkerProfile

_SHARED = "/queues:"
_ANY_NAME = "/any"  # stands for `names=None`


def mark_names(names: Sequence[str] | None, queues: Sequence[str]) -> Sequence[str] | None:
    """Returns the names that a worker announces in each of its queues."""
    if len(queues) <= 1:
        return names
    digest = zlib.crc32("\0".join(sorted(queues)).encode())
    return [f"{_SHARED}{digest:08x}", *([_ANY_NAME] if names is None else names)]


def split_mark(profile: WorkerProfile) -> tuple[str | None, WorkerProfile]:
    """Returns the mark of a profile, if any, and the profile without it."""
    mark = next((name for name in profile.names or () if name.startswith(_SHARED)), None)
    if mark is None:
        return None, profile
    names = tuple(name for name in profile.names or () if name != mark)
    return mark, replace(profile, names=None if _ANY_NAME in names else names)
