"""The library's logger, whose records reach the application's handlers and error trackers."""

import logging
import math
import traceback
from collections import defaultdict
from contextlib import suppress

LIBRARY_PACKAGES = tuple(
    f"durable_{name}"
    for name in ("core", "sqlite", "postgres", "redis", "split", "flow", "ai", "conformance")
)

# The logger gets no `NullHandler`, so that Python prints warnings and errors if logging is not set
# up.
log: logging.Logger = logging.getLogger("durable_core")
"""The library's logger, `durable_core`."""

# This logger is never used, so nobody disables it on purpose. If it is disabled, `dictConfig` or
# `fileConfig` has disabled all existing loggers, as they do by default.
_witness = logging.getLogger("durable_core.witness")

_MOST_REMEMBERED = 10_000  # for each warning, how many subjects `is_first` remembers
logged: defaultdict[str, set[tuple[object, ...]]] = defaultdict(set)


def is_first(warning: str, *subject: object, most: float = math.inf) -> bool:
    """Returns whether this process has yet to log a warning about a subject, and remembers it.

    After `most` subjects the warning is not logged again.
    """
    subjects = logged[warning]
    if subject in subjects or len(subjects) >= most:
        return False
    if len(subjects) == _MOST_REMEMBERED:
        subjects.clear()
    subjects.add(subject)
    return True


def enable_loggers() -> None:
    """Enables the library's loggers again, if `disable_existing_loggers` has disabled them."""
    if not _witness.disabled:
        return
    for name, logger in list(logging.root.manager.loggerDict.items()):
        if name.partition(".")[0] in LIBRARY_PACKAGES and isinstance(logger, logging.Logger):
            logger.disabled = False


def _escaped(text: str, *, keep: str = "") -> str:
    """Escapes the unprintable characters. `repr` would also escape the quotes in a command."""
    if text.isprintable():
        return text
    return "".join(one if one.isprintable() or one in keep else repr(one)[1:-1] for one in text)


def _escape_arguments(record: logging.LogRecord) -> bool:
    """Escapes control characters, so that an id or a message cannot pose as a line of the log."""
    if isinstance(record.args, tuple):
        record.args = tuple(_escaped(one) if isinstance(one, str) else one for one in record.args)
    return True


def _escape_traceback(record: logging.LogRecord) -> bool:
    """Escapes control characters in a traceback, except line breaks and tabs.

    A terminal would obey such characters. Without any, the handler's formatter writes the traceback
    as usual.
    """
    if record.exc_info and record.exc_info[1] is not None and not record.exc_text:
        # The exception's own methods may raise here. `logging` then reports that itself.
        with suppress(Exception):
            text = "".join(traceback.format_exception(record.exc_info[1])).removesuffix("\n")
            if not text.replace("\n", "").replace("\t", "").isprintable():
                record.exc_text = _escaped(text, keep="\n\t")
    return True


log.addFilter(_escape_arguments)
log.addFilter(_escape_traceback)
