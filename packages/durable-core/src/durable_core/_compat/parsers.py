"""The parsers of the first release that types have replaced."""

from collections.abc import Callable
from typing import TypeVar, cast

from durable_core.errors import NotParsed, shortened
from durable_core.parsing import Parser, check_parser, parsed

T = TypeVar("T")


def is_former_parser(given: object) -> bool:
    """Returns whether it is one of these parsers.

    Only programs of the first release have them, and never as an argument.
    """
    return getattr(given, "__module__", None) == __name__


def nothing(value: object) -> None:
    """Takes `None` and nothing else."""
    if value is not None:
        raise ValueError(f"{shortened(value)} is not None")


def list_of(parse: Parser[T]) -> Callable[[object], list[T]]:
    """Takes a list, and each item as the parser takes it."""
    check_parser(parse)

    def read(value: object) -> list[T]:
        items = cast("list[object]", _read(list, value))
        return [_read(parse, item, f"at [{index}]: ") for index, item in enumerate(items)]

    return read


def dict_of(parse: Parser[T]) -> Callable[[object], dict[str, T]]:
    """Takes a dict with keys of type str, and each value as the parser takes it."""
    check_parser(parse)

    def read(value: object) -> dict[str, T]:
        items = cast("dict[object, object]", _read(dict, value))
        return {
            _read(str, name): _read(parse, item, f"at [{name!r}]: ") for name, item in items.items()
        }

    return read


def _read(parse: Parser[T], value: object, where: str = "") -> T:
    try:
        return parsed("", "", parse, value)
    except NotParsed as refused:  # the caller of the whole parser knows workflow and key
        raise ValueError(where + refused.reason) from refused.__cause__
