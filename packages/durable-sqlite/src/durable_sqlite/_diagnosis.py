"""What `durable doctor` reports about SQLite and the file."""

import shutil
import sqlite3
from typing import Literal

from durable_sqlite import _access, _mounts, _schema
from durable_sqlite._clock_lead import check_clock
from durable_sqlite._transaction import Tx

type Check = tuple[Literal["good", "warning", "bad", "unknown"], str]

_MEGABYTE = 1_000_000
# The store truncates the log long before this size, unless a reader prevents that.
_LONG_LOG = 256 * _MEGABYTE
_LITTLE_SPACE = 100 * _MEGABYTE


def diagnose(tx: Tx, path: str) -> list[Check]:
    """Returns a verdict and a message for each check."""
    checks = (
        _check_version(),
        _check_file_system(path),
        _check_space(path),
        _check_access(path),
        _check_log(path),
        _check_schema(tx, path),
        check_clock(tx),
    )
    return [check for check in checks if check is not None]


def _check_version() -> Check:
    version = sqlite3.sqlite_version_info
    is_backport = (3, 50, 7) <= version < (3, 51) or (3, 44, 6) <= version < (3, 45)
    if version >= (3, 51, 3) or is_backport:
        return "good", f"SQLite {sqlite3.sqlite_version} has the fix for the WAL-reset bug"
    return "warning", (
        f"SQLite {sqlite3.sqlite_version} has the WAL-reset bug, unless its vendor has patched it. "
        "In rare cases that corrupts a file to which several connections write: use a Python with "
        "SQLite 3.51.3 or newer, 3.50.7 or 3.44.6"
    )


def _check_file_system(path: str) -> Check:
    mounts = _mounts.mounts()
    if _mounts.is_mounted_alone(path, mounts):
        return "bad", _mounts.MOUNTED_ALONE
    found = _mounts.file_system(path, mounts)
    if found is None:
        return "unknown", "whether the file is on a local disk: do not put it on a network drive"
    if problem := _mounts.explain_volatile(path, mounts):
        return "bad", problem
    if found == "overlay":
        return "warning", "the file is lost when its container is removed: move it to a volume"
    return "good", f"the file is on a local file system ({found})"


def _check_space(path: str) -> Check | None:
    free = shutil.disk_usage(path).free
    if free >= _LITTLE_SPACE:
        return None
    return (
        "bad",
        f"the disk has {free // _MEGABYTE} MB free, and writes fail when it is full: free some "
        "space",
    )


def _check_access(path: str) -> Check | None:
    if _access.may_write(path):
        return None
    return "warning", "this user may only read the file: workers must write to it and to its folder"


def _check_log(path: str) -> Check | None:
    size = _access.size(path + "-wal")
    if size < _LONG_LOG:
        return None
    return "warning", (
        f"the write-ahead log has {size // _MEGABYTE} MB: look for a transaction that stays open"
    )


def _check_schema(tx: Tx, path: str) -> Check | None:
    if _schema.is_current(tx):
        return None
    return "warning", (
        f"the schema is older than version {_schema.VERSION}, so a busy workflow holds up all "
        f"writes once an hour, to forget old message ids: run `{_schema.migrate_command(path)}`"
    )
