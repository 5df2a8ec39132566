"""How a package offers its names lazily."""

from durable_core._exports import resolve_at_each_use

__all__ = ["resolve_at_each_use"]
