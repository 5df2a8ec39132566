"""Gives a fixture a chosen age, for what a release can store only for a limited time.

The slot of a daily quota ends after a day, and a skipped timer of an entity fires then, by the
clock of the server. A test cannot set that clock, so it moves the times in the fixture instead.
"""

from __future__ import annotations

import json
import re
import shutil
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from conformance.compatibility.fixture import Fixture
from conformance.compatibility.releases import Release

_SECOND = timedelta(seconds=1)
_MILLISECOND = timedelta(milliseconds=1)
_MICROSECOND = timedelta(microseconds=1)

# An earlier time may be part of an id, which decides the partition of its workflow.
_FIRST_MOVED_YEAR = 2000

_AS_TEXT = re.compile(r"\d{4}-\d\d-\d\d(?P<separator>[T ])\d\d:\d\d:\d\d")
# Since 1970. In a dump of Redis, such a number may follow an escaped zero byte.
_IN_MICROSECONDS = re.compile(r"(?:\b|(?<=\\u0000))\d{16}\b")
_TIME_TO_LIVE = re.compile(r'^\["PEXPIRE", .*', re.MULTILINE)


@dataclass(frozen=True)
class _AgedRelease(Release):
    """A release whose fixtures are in another folder."""

    folder: Path = field(kw_only=True)

    @property
    def fixtures(self) -> Path:
        return self.folder


@contextmanager
def aged(fixture: Fixture, age: timedelta) -> Generator[Fixture]:
    """Gives the fixture as it would be now if the release had written it so long ago."""
    originals = fixture.release.fixtures
    shift = (datetime.now(UTC) - age - _written_at(fixture)) // _SECOND * _SECOND
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        for schema in originals.glob("schema-*.sql"):
            shutil.copy(schema, folder)
        for file in originals.glob(f"{fixture.name}.*"):
            text = _shift_times(file.read_text("utf-8"), shift)
            (folder / file.name).write_text(_shorten_lives(text, age), "utf-8")
        yield replace(fixture, release=_AgedRelease(**vars(fixture.release), folder=folder))


def _written_at(fixture: Fixture) -> datetime:
    """Returns the time of the last record."""
    workflows = json.loads(fixture.seen.read_text("utf-8"))["workflows"].values()
    return max(datetime.fromisoformat(at) for one in workflows for _, _, at in one["records"])


def _shift_times(text: str, shift: timedelta) -> str:
    def as_text(time: re.Match[str]) -> str:
        moment = datetime.fromisoformat(time[0])
        if moment.year < _FIRST_MOVED_YEAR:
            return time[0]
        return (moment + shift).isoformat(time["separator"])

    def in_microseconds(time: re.Match[str]) -> str:
        return str(int(time[0]) + shift // _MICROSECOND)

    return _IN_MICROSECONDS.sub(in_microseconds, _AS_TEXT.sub(as_text, text))


def _shorten_lives(text: str, age: timedelta) -> str:
    """A dump has the time that each key had left. Redis deletes a key that is given none."""

    def shortened(line: re.Match[str]) -> str:
        command, key, left = json.loads(line[0])
        return json.dumps([command, key, str(int(left) - age // _MILLISECOND)])

    return _TIME_TO_LIVE.sub(shortened, text)
