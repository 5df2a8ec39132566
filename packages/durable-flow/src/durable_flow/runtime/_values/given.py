"""An annotation for a value whose receiver may take a `Literal`. Only type checkers use it."""

from collections.abc import Callable


class _Later[A]:
    """A type without instances. Its callable parameter makes mypy infer `Given` last."""


type Given[A] = A | _Later[Callable[[], A]]
"""An `A`, where an earlier argument decides what `A` is.

mypy would widen "on" to `str`, and then refuse a receiver that takes `Literal["on", "off"]`. It
looks last at a parameter whose type has a callable.

Put the same overload with a plain `A` first. Type checkers would otherwise take this union for the
parameter of the lambda in an argument such as `max(orders, key=lambda order: order.cents)`.
"""
