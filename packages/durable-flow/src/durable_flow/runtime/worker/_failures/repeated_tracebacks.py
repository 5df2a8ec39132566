"""Keeps a repeated failure's traceback out of the printed log, and in the record for tools."""

import logging


class _NoTraceback(str):
    """An `exc_text` that keeps a log record's traceback from being printed.

    `logging.Formatter` formats `exc_info` unless `exc_text` is truthy, and then appends a line
    break and `exc_text`. This empty string is truthy, and removes that line break when it is
    appended. Error trackers still get `exc_info`.
    """

    __slots__ = ()

    def __bool__(self) -> bool:
        return True

    def __radd__(self, line: str) -> str:
        return line.removesuffix("\n")

    def __reduce__(self) -> tuple[type[str], tuple[()]]:
        # Pickle as a plain string: the receiver of a `SocketHandler` may lack this library.
        return str, ()


def omit_repeated_traceback(record: logging.LogRecord) -> bool:
    """A filter that keeps the traceback of a record marked `durable_repeat` from being printed."""
    if getattr(record, "durable_repeat", False):
        record.exc_text = _NoTraceback()
    return True
