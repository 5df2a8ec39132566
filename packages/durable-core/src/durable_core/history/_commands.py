"""Words the commands that messages offer, so that a shell reads each name as it is stored."""

import shlex
from collections.abc import Sequence

_PLAIN_BYTES = frozenset(range(0x20, 0x7F)) - set(b"'\\")  # inside $'…' of a shell


def command_line(name: str, *arguments: str, options: Sequence[str] = ()) -> str:
    """Returns a command of `durable`, in which no argument can pass for an option."""
    has_dash = any(argument.startswith("-") for argument in arguments)
    words = [*options, "--", *arguments] if has_dash else [*arguments, *options]
    return " ".join(map(shell_word, ["durable", *name.split(), *words]))


def shell_word(text: str) -> str:
    """Quotes in printable characters: a log would escape any other, and the quotes with it."""
    if text.isprintable():
        return shlex.quote(text)
    escaped = "".join(
        chr(byte) if byte in _PLAIN_BYTES else f"\\x{byte:02x}"
        for byte in text.encode(errors="surrogatepass")
    )
    return f"$'{escaped}'"
