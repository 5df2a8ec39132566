"""How values of LangGraph are recorded: as they are where JSON has them, and else as LangGraph
itself keeps them.

LangGraph's own form turns a tuple into a list, and a time zone into an offset. So a step records
the exact form beside it.
"""

from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable
from enum import Enum
from pathlib import PurePath
from typing import Any  # noqa: TID251 # a state holds anything

import ormsgpack
from langgraph.checkpoint.serde import jsonplus
from langgraph.checkpoint.serde._msgpack import SAFE_MSGPACK_TYPES
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.types import Send

from durable_ai._classes import UnknownClass, find_module, is_data, is_named_tuple
from durable_ai._exact import Forms, NoExactForm, is_plain

_NAME_A_CLASS = (
    *(
        jsonplus.EXT_CONSTRUCTOR_SINGLE_ARG,
        jsonplus.EXT_CONSTRUCTOR_POS_ARGS,
        jsonplus.EXT_CONSTRUCTOR_KW_ARGS,
    ),
    *(jsonplus.EXT_PYDANTIC_V1, jsonplus.EXT_PYDANTIC_V2),
)


class DataSerializer(JsonPlusSerializer):
    """LangGraph's serializer for data only.

    By default LangGraph's own imports and calls whatever a record names.
    """

    def loads_typed(self, data: tuple[str, bytes]) -> Any:
        """Returns the value. Raises: `UnknownClass`."""
        kind, held = data
        # In strict mode, LangGraph has its own list of allowed classes.
        if kind != "msgpack" or self._allowed_msgpack_modules is not True:
            return super().loads_typed(data)
        allowed = [
            (module, name)
            for module, name in _classes_in(held) - SAFE_MSGPACK_TYPES
            if _holds_data(module, name)
        ]
        return JsonPlusSerializer(allowed_msgpack_modules=allowed).loads_typed(data)


def _classes_in(held: bytes) -> set[tuple[str, ...]]:
    named: set[tuple[str, ...]] = set()

    def look_into(code: int, data: bytes) -> object:
        if code != jsonplus.EXT_NUMPY_ARRAY:
            parts = ormsgpack.unpackb(data, ext_hook=look_into, option=ormsgpack.OPT_NON_STR_KEYS)
            if code in _NAME_A_CLASS:
                named.add((parts[0], parts[1]))
        return None

    ormsgpack.unpackb(held, ext_hook=look_into, option=ormsgpack.OPT_NON_STR_KEYS)
    return named


def _holds_data(module: str, name: str) -> bool:
    """Returns whether a named class is of a kind that LangGraph's serializer writes.

    For any other class, the serializer returns the stored fields instead of an instance.
    """
    if (found := find_module(module)) is None:
        raise UnknownClass(f"{module}:{name}")
    kind = vars(found).get(name)
    if not isinstance(kind, type):
        return False
    if (
        is_data(kind)
        or is_named_tuple(kind)
        or hasattr(kind, "__fields__")
        or hasattr(kind, "get_secret_value")
    ):
        return True
    return issubclass(kind, Enum | PurePath | set | frozenset | deque)


SERDE: JsonPlusSerializer = DataSerializer()


def serialized(value: object, serde: SerializerProtocol) -> list[object]:
    """Returns the two parts that a serializer makes of a value."""
    kind, data = serde.dumps_typed(value)
    return [kind, b64encode(data).decode()]


def packed(value: object, serde: SerializerProtocol = SERDE) -> list[object]:
    """Returns the value alone in a list, or the two parts that the serializer makes of it and then
    its exact form.
    """
    if is_plain(value):
        return [value]
    if isinstance(value, bytes):
        return serialized(value, serde)
    try:
        exact = _GraphForms(serde).form_of(value)
    except NoExactForm:
        return serialized(value, serde)
    try:
        return [*serialized(value, serde), exact]
    except TypeError:  # LangGraph has no form for an instance of a plain class
        return ["exact", "", exact]


def unpacked(parts: list[Any], serde: SerializerProtocol = SERDE) -> Any:
    """Returns the value again. Raises: `UnknownClass`."""
    match parts:
        case [value]:
            return value
        case [_, _, exact]:
            return _GraphForms(serde).value_of(exact)
        case _:
            return serde.loads_typed((parts[0], b64decode(parts[1])))


class _GraphForms(Forms):
    """Has a form for `Send`, and leaves what has no exact form to LangGraph's serializer."""

    def __init__(self, serde: SerializerProtocol) -> None:
        super().__init__()
        self._serde = serde

    def form_of_other(self, value: object, form_of_part: Callable[[object], Any]) -> list[Any]:
        if isinstance(value, Send):
            return ["Send", value.node, form_of_part(value.arg), form_of_part(value.timeout)]
        try:
            return ["serialized", *serialized(value, self._serde)]
        except TypeError as refused:
            raise NoExactForm(str(refused)) from refused

    def value_of_other(self, tag: str, parts: list[Any]) -> Any:
        if tag == "Send":
            node, argument, timeout = parts
            return Send(node, self.value_of(argument), timeout=self.value_of(timeout))
        if tag == "serialized":
            return unpacked(parts, self._serde)
        return super().value_of_other(tag, parts)
