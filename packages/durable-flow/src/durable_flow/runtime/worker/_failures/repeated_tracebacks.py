"""Keeps a repeated failure's traceback out of the printed log, and in the record for tools."""

import logging


class _NoTraceback(str):
    """The `exc_text` of a record whose exception is for tools, and is not to be printed again.

    `logging.Formatter` formats `exc_info` unless `exc_text` is true, and then appends a line break
    and `exc_text`. This is true, and takes the line break back.
    """

    __slots__ = ()

    def __bool__(self) -> bool:
        return True

    def __radd__(self, line: str) -> str:
        return line.removesuffix("\n")

    def __reduce__(self) -> tuple[type[str], tuple[()]]:
        return str, ()  # for a `SocketHandler`, whose peer may lack this library


def omit_repeated_traceback(record: logging.LogRecord) -> bool:
    """A filter that keeps the traceback of a record marked `durable_repeat` from being printed."""
    if getattr(record, "durable_repeat", False):
        record.exc_text = _NoTraceback()
    return True
