"""A small disk for tests, which can be filled, and whose power can be cut.

For Linux, and only for root.
"""

import os
import struct
import subprocess
import sys
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

_SHUTDOWN = 0x8004587D  # the ioctl FS_IOC_SHUTDOWN of ext4
_WITHOUT_FLUSH = struct.pack("I", 2)
_OPTIONS = ("-F", "-q", "-m", "0", "-N", "8192", "-E", "lazy_itable_init=0,lazy_journal_init=0")


class NoDisk(Exception):
    """No disk can be made here; the message says why."""


class Disk:
    """A file system in a file. `folder` is where it is mounted; every user may enter it."""

    def __init__(self, image: Path, folder: Path) -> None:
        self._image, self.folder = image, folder
        self._filler = folder / "filler"

    def __repr__(self) -> str:
        return f"<Disk at {self.folder}>"

    def fill(self) -> None:
        """Fills the disk, so that writes fail for lack of space."""
        with self._filler.open("ab", buffering=0) as filler:
            for size in (1 << 20, 1 << 12):
                try:
                    while True:
                        os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, size)
                except OSError:
                    continue

    def free(self) -> None:
        """Frees the space, also after a power cut."""
        self._filler.unlink(missing_ok=True)
        folder = os.open(self.folder, os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)

    def cut_power(self) -> None:
        """Loses what was written and not flushed. Until `repair`, every write fails.

        Pause the writing processes with SIGSTOP first: otherwise they would see I/O errors, which a
        real power cut does not give them.
        """
        import fcntl  # not on every platform that may import this package

        folder = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(folder, _SHUTDOWN, _WITHOUT_FLUSH)
        finally:
            os.close(folder)

    def repair(self) -> None:
        """Mounts it again, as a machine does when its power is back.

        No process may have a file of it open.
        """
        _run("umount", str(self.folder))
        self.mount()

    def mount(self) -> None:
        """Mounts the disk."""
        _run("mount", "-o", "loop", str(self._image), str(self.folder))


@contextmanager
def disk(*, megabytes: int = 1024) -> Generator[Disk]:
    """Yields an empty disk, and removes it. Its file takes only as much room as is used.

    Raises:
        NoDisk: this is not Linux, or we are not root, or no loop device is to be had.
    """
    if sys.platform != "linux" or os.geteuid() != 0:
        raise NoDisk("only root on Linux may mount a disk")
    with tempfile.TemporaryDirectory(prefix="durable-disk-") as home:
        Path(home).chmod(0o755)
        image, folder = Path(home, "image"), Path(home, "disk")
        folder.mkdir()
        with image.open("wb") as file:
            file.truncate(megabytes << 20)
        made = Disk(image, folder)
        _run("mkfs.ext4", *_OPTIONS, str(image))
        made.mount()
        try:
            yield made
        finally:
            _run("umount", "-l", str(folder))


def _run(*command: str) -> None:
    try:
        subprocess.run(command, check=True, capture_output=True, text=True)
    except FileNotFoundError:
        raise NoDisk(f"{command[0]} is not installed") from None
    except subprocess.CalledProcessError as error:
        raise NoDisk(f"{' '.join(command)}: {error.stderr.strip()}") from None
