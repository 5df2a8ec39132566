"""Marks the refusals that are about what a person has typed, and that other text may cure."""

from collections.abc import Generator
from contextlib import contextmanager

from durable_console._service.status.referrals import Referral
from durable_core.errors import NotAsked, NotEncodable, NotParsed


class Mistyped(ValueError):
    """`field` is the name of the input, or "" if the message tells which one it is."""

    def __init__(self, message: str, field: str = "") -> None:
        super().__init__(message)
        self.field = field


@contextmanager
def about(field: str = "") -> Generator[None]:
    """Marks each refusal of a value in the block as one of this input."""
    try:
        yield
    except Mistyped, NotParsed, Referral:
        raise
    except (ValueError, NotAsked, NotEncodable) as refusal:
        raise Mistyped(str(refusal), field) from refusal
