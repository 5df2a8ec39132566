"""Copies a store's answer into plain containers, so that it can be sent to another process."""

from collections.abc import Mapping, Sequence
from dataclasses import fields, is_dataclass, replace
from typing import cast

from durable_conformance._support.expect import mapping
from durable_core.contract import Turn
from durable_core.errors import NotParsed


def portable(answer: object) -> object:
    """Returns an answer without the views and lazy mappings that the contract allows."""
    if isinstance(answer, Turn) and answer.records is not None:
        try:
            return replace(answer, records=dict(answer.records))
        except NotParsed:
            return replace(answer, records=None)  # without them, a pass calls `load` itself
    if is_dataclass(answer) and not isinstance(answer, type):
        names = [field.name for field in fields(answer) if field.init]
        return replace(answer, **{name: portable(getattr(answer, name)) for name in names})
    kind = type(answer)
    if issubclass(kind, Mapping):
        return {key: portable(value) for key, value in mapping(answer).items()}
    if issubclass(kind, Sequence) and not issubclass(kind, (str, bytes)):
        items = map(portable, cast("Sequence[object]", answer))  # any item is an `object`
        return tuple(items) if issubclass(kind, tuple) else list(items)
    return answer
