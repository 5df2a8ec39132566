"""`TimerIndex`: finds a timer by its time and its message, as the present code reads that."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields, is_dataclass
from typing import cast

from durable_flow.entities._records.forms import Message
from durable_flow.entities._sending.messages import as_text

_UNREADABLE = object()


class TimerIndex[T]:
    """Holds an item for each pair of a time and a stored message.

    A deploy can change the stored form of equal messages, and `compare=False` hides a field. So
    messages of one time are also compared with `==`. Each is read at most once, and is compared
    only with those that have its `_outline`.
    """

    def __init__(
        self, read: Callable[[Message], object], items: Iterable[tuple[str, Message, T]]
    ) -> None:
        self._read = read
        self._items: dict[tuple[str, str], T] = {}
        self._unread: dict[str, list[tuple[str, Message]]] = {}  # unparsed messages, by time
        # The parsed messages, by time and `_outline`.
        self._alike: dict[tuple[str, int], list[tuple[str, object]]] = {}
        for at, message, item in items:
            text = as_text(message)
            self._items[at, text] = item
            self._unread.setdefault(at, []).append((text, message))

    def rest(self) -> list[T]:
        """Returns the items that have not been taken."""
        return list(self._items.values())

    def take_same(self, at: str, text: str) -> T | None:
        """Removes and returns the item whose message has this very stored form."""
        return self._items.pop((at, text), None)

    def take_equal(self, at: str, message: Message) -> T | None:
        """Removes and returns an item whose message is equal."""
        text = self._text_of_equal(at, message)
        return None if text is None else self.take_same(at, text)

    def has(self, at: str, message: Message) -> bool:
        """Returns whether there is an item whose message is the same or equal."""
        return (at, as_text(message)) in self._items or self._text_of_equal(at, message) is not None

    def _text_of_equal(self, at: str, message: Message) -> str | None:
        if at not in self._unread or (value := self._value_of(message)) is _UNREADABLE:
            return None
        self._read_all(at)
        for text, other in self._alike.get((at, _outline(value)), ()):
            if (at, text) in self._items and _are_equal(value, other):
                return text
        return None

    def _read_all(self, at: str) -> None:
        for text, message in self._unread[at]:
            if (at, text) in self._items and (value := self._value_of(message)) is not _UNREADABLE:
                self._alike.setdefault((at, _outline(value)), []).append((text, value))
        self._unread[at] = []

    def _value_of(self, message: Message) -> object:
        try:
            return self._read(message)
        except Exception:  # another version of the code has stored the message
            return _UNREADABLE


def _are_equal(first: object, second: object) -> bool:
    try:
        return bool(first == second)
    except Exception:  # `==` on arrays gives no single truth value
        return False


def _outline(value: object) -> int:
    """Returns a number that is the same for equal values, also if they have no `hash`."""
    try:
        return hash(value)
    except Exception:
        return sum(map(_outline, _compared_parts(value)))


def _compared_parts(value: object) -> Iterable[object]:
    """Returns parts that equal values share, which are none if the class has its own `==`."""
    kind = type(value)
    if kind is dict:
        return cast("Mapping[object, object]", value).values()
    if kind is list or kind is tuple:
        return cast("Iterable[object]", value)
    code = getattr(kind.__eq__, "__code__", None)
    # The `__eq__` that `dataclass` generates has the file name "<string>".
    if is_dataclass(kind) and code is not None and code.co_filename == "<string>":
        return [getattr(value, field.name, None) for field in fields(kind) if field.compare]
    if getattr(kind.__eq__, "__module__", None) == "pydantic.main":
        return [getattr(value, name, None) for name in getattr(kind, "model_fields", ())]
    return ()
