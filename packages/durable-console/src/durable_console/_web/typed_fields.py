"""Marks the errors that are caused by a typed value, so that the form can be offered again."""

from collections.abc import Generator
from contextlib import contextmanager

from durable_console._service.status.referrals import Referral
from durable_core.errors import NotAsked, NotEncodable, NotParsed


class Mistyped(ValueError):
    """A typed value was refused. `field` names its input, or is "" if the message does."""

    def __init__(self, message: str, field: str = "") -> None:
        super().__init__(message)
        self.field = field


@contextmanager
def about(field: str = "") -> Generator[None]:
    """Turns the refusal of a value in the block into a `Mistyped` for the input `field`."""
    try:
        yield
    except Mistyped, NotParsed, Referral:
        raise
    except (ValueError, NotAsked, NotEncodable) as refusal:
        raise Mistyped(str(refusal), field) from refusal
