"""A disk whose power is cut forgets what was not flushed, and nothing else; a full one refuses."""

import os
from collections.abc import Generator
from pathlib import Path

import pytest

from durable_conformance.servers import Disk, NoDisk, disk


@pytest.fixture
def small() -> Generator[Disk]:
    made = disk(megabytes=64)
    try:
        entered = made.__enter__()
    except NoDisk as why:
        pytest.skip(str(why))
    yield entered
    made.__exit__(None, None, None)


def write(path: Path, text: bytes, *, flush: bool) -> None:
    with path.open("ab") as file:
        file.write(text)
        file.flush()
        if flush:
            os.fsync(file.fileno())


def test_a_power_cut_loses_what_was_not_flushed(small: Disk) -> None:
    write(small.folder / "file", b"flushed", flush=True)
    write(small.folder / "file", b"not flushed", flush=False)
    small.cut_power()
    with pytest.raises(OSError, match="Input/output error"):
        write(small.folder / "other", b"too late", flush=True)
    small.repair()
    assert (small.folder / "file").read_bytes() == b"flushed"
    write(small.folder / "other", b"again", flush=True)


def test_a_full_disk_refuses_until_there_is_room(small: Disk) -> None:
    small.fill()
    with pytest.raises(OSError, match="No space left"):
        write(small.folder / "file", b"x" * 10_000, flush=True)
    small.free()
    small.cut_power()
    small.repair()
    write(small.folder / "file", b"x" * 10_000, flush=True)
