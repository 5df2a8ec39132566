"""Reads stored pickles that have fewer fields than their class has now."""

from dataclasses import fields, is_dataclass


def reads_older_pickles[T](kind: type[T]) -> type[T]:
    """Gives a dataclass with slots the defaults of the fields that were added after a pickle.

    Such a pickle has the values by position, so a new field must come last.
    """
    assert is_dataclass(kind)
    known = fields(kind)

    def restore(self: T, values: list[object]) -> None:
        for at, field in enumerate(known):
            object.__setattr__(self, field.name, values[at] if at < len(values) else field.default)

    setattr(kind, "__setstate__", restore)  # noqa: B010 - type checkers refuse the assignment
    return kind
