"""Describes the type of answer that a wait accepts, for example to build a form."""

from durable_core.contract import Value
from durable_flow.runtime._values.shape_checks import describe
from durable_flow.runtime._values.shapes import FieldShape, Shape
from durable_flow.runtime._values.wait_types import split_type

_TEXTS = ("str", "date", "datetime", "time", "decimal", "uuid", "base64")


class AnswerField(Value):
    """One field of the class that a wait takes.

    Attributes:
        name: The field's key in the answer.
        description: The allowed values, in words: "a whole number, more than 0".
        is_required: Whether the answer must have the key.
        takes_none: Whether the field may be `None`.
        is_text: Whether the field takes only text, apart from `None`. Dates, decimals and UUIDs are
            text.
        choices: All allowed values, apart from `None`; empty if the values cannot be listed.
    """

    name: str
    description: str
    is_required: bool
    takes_none: bool
    is_text: bool
    choices: tuple[object, ...]


class AnswerType(Value):
    """The type of answer that a wait takes.

    Attributes:
        plain_types: The plain types and values, separated by `|`, such as `dict` or `"yes"|"no"`.
            May be empty.
        description: The format in words, such as "a date such as 2026-12-25"; empty where
            `plain_types` is enough.
        fields: The fields, if the wait takes one class.
        kinds: The allowed kinds of value, also where `plain_types` is empty: "bool", "int",
            "float", "str", "null" and so on. Dates, decimals and UUIDs are "str". May be empty.
    """

    plain_types: str
    description: str
    fields: tuple[AnswerField, ...]
    kinds: tuple[str, ...] = ()


def answer_type(wait_type: str, /) -> AnswerType:
    """Returns the type of answer that a wait takes.

    Args:
        wait_type: The `type` of a `Wait`, as listed by `status`.

    Example:
        (wait,) = (await status(store, "refund/7")).waiting
        for field in answer_type(wait.type).fields:
            print(field.name, field.description)
    """
    plain_types, shape = split_type(wait_type)
    if shape is None:
        return AnswerType(plain_types, "", ())
    members = _members(shape)
    fields = members[0].get("fields", ()) if len(members) == 1 else ()
    names = [one.get("type", "") for one in _alternatives(shape)]
    kinds = tuple("str" if name in _TEXTS else name for name in names)
    return AnswerType(plain_types, describe(shape), tuple(map(_field, fields)), kinds)


def _field(field: FieldShape) -> AnswerField:
    shape = field["shape"]
    members = _members(shape)
    listed = [
        [True, False] if member.get("type") == "bool" else member.get("choices", [])
        for member in members
    ]
    return AnswerField(
        name=field["keys"][0],
        description=describe(shape),
        is_required=not field.get("optional"),
        takes_none=any(one.get("type") == "null" for one in _alternatives(shape)),
        is_text=all(member.get("type") in _TEXTS for member in members),
        choices=tuple(choice for of_member in listed for choice in of_member)
        if all(listed)
        else (),
    )


def _alternatives(shape: Shape) -> list[Shape]:
    return shape.get("parts", []) if shape.get("type") == "union" else [shape]


def _members(shape: Shape) -> list[Shape]:
    """Returns what a shape may be, apart from `None`."""
    return [member for member in _alternatives(shape) if member.get("type") != "null"]
