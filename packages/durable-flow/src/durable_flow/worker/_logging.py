"""Sets up the log of a worker process, with or without a configuration of the application."""

import logging
from functools import partial
from typing import Final

from durable_flow.jobs._records.handlers import job_name
from durable_flow.runtime.events import Event, Observer, PassEnded, log
from durable_flow.runtime.worker._controls import PassObserver

# The log's words for how a pass ended. They follow the names of the workflow states, and avoid a
# plain "failed" because the workflow may still be retried.
_ENDINGS = {"completed": "finished", "began again": "continued as new", "failed": "pass failed"}
_JOB_ENDINGS = _ENDINGS | {"began again": "ended, and runs again", "failed": "attempt failed"}


class _DefaultLevel(str):
    """The default log level, which its type tells from the same level given by the user."""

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
        # At INFO, psycopg's pool logs each checkout of a connection.
        logging.getLogger("psycopg.pool").setLevel(logging.WARNING)


def enable_log() -> None:
    """Turns the library's log on again: `dictConfig` disables the loggers that already exist."""
    log.disabled = False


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


def logging_observer(jobs: set[str], observer: Observer | None) -> Observer:
    """Returns an observer that also logs how each pass has ended. `jobs` are the names of jobs."""
    if observer is None:
        return PassObserver(_log_pass, jobs, None)
    return partial(_log_pass, jobs, observer)


def _log_pass(jobs: set[str], observer: Observer | None, event: Event) -> None:
    if isinstance(event, PassEnded):
        name = job_name(event.workflow.partition("/")[0])
        endings = _JOB_ENDINGS if name in jobs else _ENDINGS
        log.info("%s: %s", event.workflow, endings.get(event.ending, event.ending))
    if observer is not None:
        observer(event)
