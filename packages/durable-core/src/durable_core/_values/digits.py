"""Reads a `Decimal` from the digits that the CLI has noted beside a typed number."""

lazy from decimal import Decimal

from durable_core._values.redaction import Mismatch


def is_decimal_class(kind: type[object]) -> bool:
    """Returns whether a class that is stored as text is `Decimal`."""
    return issubclass(kind, Decimal)


def restore_digits(read: object, stored: object, digits: str) -> object:
    """Returns a field of a model or struct, whose library has read a `Decimal` from a float.

    Raises: `Mismatch` if the library and its validators have seen another number.
    """
    if type(read) is not Decimal:
        return read
    typed = Decimal(digits)
    if typed != Decimal(repr(stored)):
        raise Mismatch("it has a number with more digits than a float holds: write that as text")
    # If the value differs from the stored float, a validator has changed it, and it stays.
    return typed if str(read) == repr(stored) else read
