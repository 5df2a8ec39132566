"""Codecs whose output a store cannot read."""

import base64

from durable_core import JsonCodec


class Hiding:
    def encode(self, value):
        return base64.b64encode(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(base64.b64decode(encoded).decode())


class Reversing:
    """Wraps `JsonCodec`, as a codec that encrypts does."""

    def encode(self, value):
        return JsonCodec().encode(value)[::-1]

    def decode(self, encoded):
        return JsonCodec().decode(encoded[::-1])
