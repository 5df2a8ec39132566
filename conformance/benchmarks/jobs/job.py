"""The job that every system runs, and the variables that configure its client and its worker."""

import os
import time

URL_VARIABLE = "BENCHMARK_URL"
STARTS_VARIABLE = "BENCHMARK_STARTS"
LINE_BYTES = 20


def note_start(number: int) -> None:
    """Appends the time to the file of starts."""
    file = os.open(os.environ[STARTS_VARIABLE], os.O_WRONLY | os.O_APPEND)
    os.write(file, b"%*.6f\n" % (LINE_BYTES - 1, time.monotonic()))
    os.close(file)


async def async_note_start(number: int) -> None:
    note_start(number)


def server_url() -> str:
    return os.environ[URL_VARIABLE]
