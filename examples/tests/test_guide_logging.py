"""With each setup of `docs/how-to/monitoring.md`, a replay repeats no line."""

import subprocess
import sys
from pathlib import Path

import pytest

# It has a process of its own, because both setups change the logging of the whole process.
PROGRAM = """
import asyncio, logging.config, structlog
from datetime import timedelta
from durable_conformance.testing import ManualClock, MemoryDurable, skip_time
from durable_flow import workflow
from examples.tests.pages import Page

page = Page("monitoring")
page["set_up_structlog"]()
logging.config.dictConfig(page["LOGGING"])

@workflow
async def dunning(run) -> None:
    for day in range(10):
        structlog.get_logger().warning("unpaid", day=day)
        logging.getLogger("shop").warning("reminded")
        await run.sleep(f"day {day}", timedelta(days=1))

async def main():
    store = MemoryDurable(clock=ManualClock())
    await dunning.start(store, 1)
    await skip_time(store, dunning, until=dunning.id(1))

asyncio.run(main())
"""


@pytest.mark.slow
def test_structlog_and_djangos_setting_log_each_line_once():
    command, root = [sys.executable, "-c", PROGRAM], Path(__file__).parents[2]
    ended = subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=100)
    assert ended.stderr.count("reminded") == 10, ended.stderr
    assert [ended.stdout.count(f'"day": {day},') for day in range(10)] == [1] * 10
