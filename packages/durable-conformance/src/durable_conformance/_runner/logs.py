"""Silences the log messages about lost records, when the suite has caused the loss itself."""

import logging
from collections.abc import Generator
from contextlib import contextmanager

from durable_conformance.harness import AnyHarness


@contextmanager
def expecting_losses(harness: AnyHarness) -> Generator[None]:
    """Drops the store's reports of lost records, if the harness can lose any."""

    def is_news(record: logging.LogRecord) -> bool:
        return "rewind" not in harness.offers or "has lost records" not in str(record.msg)

    log = logging.getLogger("durable_core")
    log.addFilter(is_news)
    try:
        yield
    finally:
        log.removeFilter(is_news)
