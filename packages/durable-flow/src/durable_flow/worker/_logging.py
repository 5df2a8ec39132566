"""Sets up the log of a worker process, with or without a configuration of the application."""

import logging
from typing import Final

from durable_flow.runtime.events import log


class _DefaultLevel(str):
    """A level that the user has not given."""

    __slots__ = ()


DEFAULT_LEVEL: Final[str] = _DefaultLevel("info")


def parse_level(text: str) -> str:
    """Reads `--log-level`. argparse passes the default through this too."""
    return text.lower() if is_explicit(text) else text


def is_explicit(level: str) -> bool:
    """Returns whether the user has given a level."""
    return not isinstance(level, _DefaultLevel)


def configure_logging(level: str, *, source: str) -> None:
    """Logs to stderr, unless the application has given the root logger a handler.

    An explicit level also overrides the application's, for the root logger and for the library's.
    """
    layout = f"%(asctime)s %(levelname)s {source}%(message)s"
    logging.basicConfig(level=level.upper(), format=layout)
    if is_explicit(level):
        logging.root.setLevel(level.upper())
        log.setLevel(level.upper())
        _print_what_handlers_drop(layout)
    if level != "debug":
        logging.getLogger("psycopg.pool").setLevel(logging.WARNING)  # it logs each checkout


def _print_what_handlers_drop(layout: str) -> None:
    """Prints the library's records that are below the level of each handler of the application."""
    handlers = [*log.handlers, *(logging.root.handlers if log.propagate else ())]
    levels = [one.level for one in handlers if not isinstance(one, logging.NullHandler)]
    lowest = min(levels, default=logging.CRITICAL + 1)
    if lowest > log.level:
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter(layout))
        handler.addFilter(lambda record: record.levelno < lowest)
        log.addHandler(handler)
