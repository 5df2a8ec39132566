"""A test codec whose output is so unlike JSON that a store cannot bypass it unnoticed."""

import ast
import json

from durable_core.errors import NotEncodable

UNUSUAL = 1j
"""A value that `Marking` takes, and JSON does not."""
REFUSED = ...
UNREADABLE = "unreadable"
"""A value that cannot be decoded again, as after the loss of a key."""


class Marking:
    """Encodes a value as its Python source text, reversed."""

    reads_all = False
    """Set while `UNREADABLE` is written, because a store refuses what it cannot read back."""

    def encode(self, value: object, /) -> str:
        """Encodes a value inside a JSON string, so that a JSON column fails only ANY-DICT."""
        if value is REFUSED:
            raise NotEncodable("an ellipsis")
        return json.dumps(ascii(value)[::-1])

    def decode(self, encoded: str, /) -> object:
        """Decodes a value. Raises `ValueError` for `UNREADABLE`, unless `reads_all` is set."""
        value = ast.literal_eval(json.loads(encoded)[::-1])
        if value == UNREADABLE and not self.reads_all:
            raise ValueError("its key is gone")
        return value
