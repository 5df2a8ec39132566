"""A deploy restarts the worker's processes, but not their supervisor."""

import os
import sys

import pytest

from durable_flow.runtime.worker._processes.messages import Inbox, Report, send

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="--processes needs POSIX")


def test_a_report_is_read_with_and_without_its_kind():
    reading, writing = os.pipe()
    try:
        os.write(writing, b'{"error": "of the last release"}\n')
        send(writing, Report("of this code"))
        assert Inbox(reading).read() == [Report("of the last release"), Report("of this code")]
    finally:
        os.close(reading)
        os.close(writing)
