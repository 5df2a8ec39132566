"""Linux's locks that belong to an open file, and not to a process.

Such a lock lasts until the last reference to that open file is gone, in any process. It conflicts
with the usual locks, which SQLite takes, also with those of the same process.
"""

import os
import struct
import sys
from typing import NamedTuple


class Bytes(NamedTuple):
    """A range of a file."""

    start: int
    length: int


# The bytes that SQLite locks. They belong to its file format: see `lockingv3.html` and
# `walformat.html` in its documentation.
READING_DATABASE = Bytes(0x40000002, 510)
USING_INDEX = Bytes(128, 1)

if sys.platform == "linux":
    import fcntl

    # C's `struct flock`: type, whence, start, length, process. Python is built with offsets of 64
    # bits on every processor, and `struct` aligns them as C does.
    _FLOCK = struct.Struct("hhqqi")

    def set_lock(descriptor: int, kind: int, start: int, length: int) -> None:
        """Sets `F_RDLCK`, `F_WRLCK` or `F_UNLCK` on some bytes. Raises: `OSError`."""
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, _FLOCK.pack(kind, os.SEEK_SET, start, length, 0))

    def is_locked(descriptor: int, place: int) -> bool:
        """Returns whether anything but this open file has a lock on a byte. Raises: `OSError`."""
        wanted = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, place, 1, 0)
        found = _FLOCK.unpack(fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, wanted))
        return bool(found[0] != fcntl.F_UNLCK)
