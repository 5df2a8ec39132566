"""Changes to the whole process, which concurrent crash tests share.

If each test restored what it had found, the last one would put another test's patch back.
"""

import threading
from collections import Counter
from collections.abc import Generator, Hashable
from contextlib import AbstractContextManager, ExitStack

from durable_core.frozen import contextmanager

_lock = threading.RLock()  # the garbage collector may close an abandoned test at any point
_users: Counter[Hashable] = Counter()
_applied: dict[Hashable, ExitStack] = {}


@contextmanager
def shared(key: Hashable, patch: AbstractContextManager[object]) -> Generator[None]:
    """Enters the patch of the first block with this key, and leaves it after the last block."""
    with _lock:
        if key not in _applied:
            stack = ExitStack()
            stack.enter_context(patch)
            _applied[key] = stack
        _users[key] += 1
    try:
        yield
    finally:
        with _lock:
            _users[key] -= 1
            if not _users[key]:
                del _users[key]
                _applied.pop(key).close()
