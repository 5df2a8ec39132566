"""What the readers of all types have in common."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

type Reader = Callable[[object], object]


class Form(NamedTuple):
    """How to read a type: its reader, the type that is stored, and the types of its fields."""

    read: Reader
    stored: object = None
    fields: Mapping[str, object] | None = None
