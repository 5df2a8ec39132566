"""Builds the `durable` commands that messages suggest, quoted so that a shell keeps each name."""

import re
import shlex
from collections.abc import Sequence

# The bytes that need no escape inside a shell's $'…'.
_PLAIN_BYTES = frozenset(range(0x20, 0x7F)) - set(b"'\\`")
# Printable, but changed on the way to the reader: a backtick ends the command in a message, a
# browser shows two spaces as one, and the console spells out the others.
_FRAGILE = re.compile("`|  |[\ufffc\ufffd\U000e0100-\U000e01ef]")


def command_line(name: str, *arguments: str, options: Sequence[str] = ()) -> str:
    """Returns a command of `durable`, in which no argument can pass for an option."""
    has_dash = any(argument.startswith("-") for argument in arguments)
    words = [*options, "--", *arguments] if has_dash else [*arguments, *options]
    return " ".join(map(shell_word, ["durable", *name.split(), *words]))


def shell_option(flag: str, value: str) -> str:
    """Returns a flag with its value. After a space, `argparse` would take `-x` for another flag."""
    separator = "=" if value.startswith("-") else " "
    return f"{flag}{separator}{shell_word(value)}"


def shell_word(text: str) -> str:
    """Quotes a text for a shell, using only characters that logs and browsers show unchanged."""
    if text.isprintable() and not _FRAGILE.search(text):
        return shlex.quote(text)
    escaped = "".join(
        chr(byte) if byte in _PLAIN_BYTES else f"\\x{byte:02x}"
        for byte in text.encode(errors="surrogatepass")
    )
    return "$'" + escaped.replace("  ", r" \x20") + "'"
