"""Checks the file system that holds the database, from Linux's table of mounts."""

import logging
import os
import sys
from collections.abc import Iterator
from pathlib import Path

from durable_core.backend import risks
from durable_core.errors import Misconfigured

log = logging.getLogger("durable_sqlite")

_NETWORK_NAMES = """
9p afs ceph cifs coda davfs drvfs fuse.davfs fuse.glusterfs fuse.grpcfuse fuse.gvfsd-fuse
fuse.rclone fuse.s3fs fuse.sshfs glusterfs gpfs lustre ncpfs nfs nfs4 prl_fs smb3 smbfs
vboxsf virtiofs
"""
_NETWORK = frozenset(_NETWORK_NAMES.split())
_VOLATILE = ("tmpfs", "ramfs")

MOUNTED_ALONE = (
    "the file is mounted without its folder, so the latest commits are in a log that is lost with "
    "the container: mount the folder"
)
_warned: set[str] = set()  # the paths for which `MOUNTED_ALONE` was logged


class PlaceCheck:
    """Refuses a location where the file would be lost. Create it in the store's creating thread."""

    def __init__(self) -> None:
        self._file_mount = risks.Guard("file-mount")
        self._volatile_file = risks.Guard("volatile-file")

    def run(self, path: str, *, may_write: bool) -> None:
        """Refuses a network file system, and a writable file that is in memory or mounted alone.

        If a file that is mounted without its folder is accepted, this warns once, because a reader
        would miss its latest commits.
        """
        mounted = mounts()
        refuse_network(path, mounted)
        if may_write:
            self._refuse_memory(path, mounted)
        if not is_mounted_alone(path, mounted):
            return
        if may_write:
            self._file_mount.refuse(
                f"{path!r}: {MOUNTED_ALONE}, as in `docker run -v ./data:/data`, and open the file "
                "in it. First stop each container that uses the file gracefully, so that it writes "
                "its log into the file"
            )
        if path not in _warned:
            _warned.add(path)
            log.warning("%r: %s", path, MOUNTED_ALONE)

    def _refuse_memory(self, path: str, mounted: str) -> None:
        problem = explain_volatile(path, mounted)
        if problem is not None and not _is_temporary(path):
            self._volatile_file.refuse(
                f"{path!r}: {problem}. If it has workflows, stop the programs that use it, and "
                "move its `-wal` file with it"
            )


def explain_volatile(path: str, mounts: str) -> str | None:
    """Returns the harm and the remedy if a file is in memory, or else `None`."""
    found = file_system(path, mounts)
    if found not in _VOLATILE:
        return None
    return f"the file is in memory ({found}), and is lost at a reboot: move it to a disk"


def _is_temporary(path: str) -> bool:
    """Whether a file is where tests and trials put theirs, and nobody expects it to last.

    `tempfile.gettempdir` would not do, because it falls back to the current folder.
    """
    folders = "/tmp", "/var/tmp", *filter(None, map(os.environ.get, ("TMPDIR", "TEMP", "TMP")))
    return any(Path(path).is_relative_to(os.path.realpath(folder)) for folder in folders)


def refuse_network(path: str, mounts: str) -> None:
    """Refuses a file system whose locks and shared memory do not reach the other machine.

    `mounts` is /proc/self/mountinfo.
    """
    found = file_system(os.path.realpath(path), mounts)
    if found in _NETWORK:
        raise Misconfigured(
            f"{path!r} is on a {found} file system, where SQLite's write-ahead log corrupts: use "
            "a local disk, or another store"
        )


def file_system(path: str, mounts: str) -> str | None:
    """Returns the type of a path's file system, or `None` if the mounts do not say."""
    longest, found = -1, None
    for point, kind in _points(mounts):
        if (path == point or path.startswith(point.rstrip("/") + "/")) and len(point) >= longest:
            longest, found = len(point), kind
    return found


def is_mounted_alone(path: str, mounts: str) -> bool:
    """Returns whether a database is mounted without its log, as by `docker run -v shop.db:…`."""
    points = {point for point, _ in _points(mounts)}
    return path in points and path + "-wal" not in points


def _points(mounts: str) -> Iterator[tuple[str, str]]:
    """Yields each mount point with the type of its file system."""
    for line in mounts.splitlines():
        left, _, right = line.partition(" - ")
        fields = left.split(" ")
        if len(fields) >= 5 and right:
            yield _unescaped(fields[4]), right.split(" ")[0]


def _unescaped(point: str) -> str:
    for code, character in (("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")):
        point = point.replace(code, character)
    return point


def mounts() -> str:
    """Returns /proc/self/mountinfo, or an empty text where there is none."""
    if not sys.platform.startswith("linux"):
        return ""
    try:
        with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as file:
            return file.read()
    except OSError:
        return ""
