"""`durable_console.axis` of version 0.1."""

from durable_console._web.axis import Axis, Piece

__all__ = ["Axis", "Piece"]
