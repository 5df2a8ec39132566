"""How a `WorkerProfile` lists function versions, and shows that a worker's queues share slots.

Both are extra entries, called *marks*, among the profile's function names. A mark begins with `/`,
which no name has. The worker's name cannot show that slots are shared: two processes may have one
`--name`, each with its own queue.
"""

import zlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from durable_core.contract import WorkerProfile

_SHARED = "/queues:"
_VERSION = "/version/"  # followed by a name, a slash and a number
_ANY_NAME = "/any"  # stands for `names=None`


def mark_versions(
    names: Sequence[str] | None, versions: Mapping[str, Collection[int]]
) -> Sequence[str] | None:
    """Returns `names` with an entry for each version of every function that has one above 1."""
    marks = [
        f"{_VERSION}{name}/{version}"
        for name, numbers in versions.items()
        if max(numbers) > 1
        for version in sorted(numbers)
    ]
    return None if names is None else [*names, *marks]


def has_version(profile: WorkerProfile, name: str, version: int) -> bool:
    """Returns whether a worker has a version of a function, or has not said which it has."""
    if profile.names is None or _ANY_NAME in profile.names:
        return True
    prefix = f"{_VERSION}{name}/"
    if any(one.startswith(prefix) for one in profile.names):
        return f"{prefix}{version}" in profile.names
    return version == 1 and name in profile.names


def mark_names(names: Sequence[str] | None, queues: Sequence[str]) -> Sequence[str] | None:
    """Returns the names for a worker's profile, with a `/queues:` entry if it has several."""
    if len(queues) <= 1:
        return names
    digest = zlib.crc32("\0".join(sorted(queues)).encode())
    return [f"{_SHARED}{digest:08x}", *([_ANY_NAME] if names is None else names)]


def split_mark(profile: WorkerProfile) -> tuple[str | None, WorkerProfile]:
    """Returns a profile's `/queues:` entry, if any, and the profile with only function names."""
    if profile.names is None:
        return None, profile
    mark = next((name for name in profile.names if name.startswith(_SHARED)), None)
    names = tuple(name for name in profile.names if not name.startswith((_SHARED, _VERSION)))
    return mark, replace(profile, names=None if _ANY_NAME in names else names)
