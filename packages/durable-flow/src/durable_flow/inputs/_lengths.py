"""Limits the length of user input, on which a regex could block the event loop for long."""

SHORT = 200  # the most characters in a duration, a time or a size


def check_length(text: str, what: str, most: int = SHORT) -> None:
    """Raises `ValueError` for a text of more than `most` characters."""
    if len(text) > most:
        raise ValueError(f"{text[:20]!r}… is too long for {what}: the limit is {most} characters")
