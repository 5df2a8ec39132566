"""Bounds the length of typed text, because patterns can take quadratic time on the event loop."""

SHORT = 200  # characters of a duration, a time or a size


def check_length(text: str, what: str, most: int = SHORT) -> None:
    """Raises `ValueError` for a text of more than `most` characters."""
    if len(text) > most:
        raise ValueError(f"{text[:20]!r}… is too long for {what}: the limit is {most} characters")
