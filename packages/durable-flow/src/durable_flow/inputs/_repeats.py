"""Refuses a repeated `--option`, for the worker command and the CLI."""

from collections.abc import Iterable

from durable_core.errors import Misconfigured


def check_no_repeats(options: Iterable[str]) -> None:
    """Raises `Misconfigured` if two `name=value` options give one name different values."""
    values: dict[str, str] = {}
    for option in options:
        name, _, value = option.partition("=")
        if values.setdefault(name, value) != value:
            raise Misconfigured(
                f"--option has two values for {name[:80]!r}, and only the last would count: keep "
                "that one"
            )
