"""`ExceptionTable`: where CPython continues in a function when an instruction raises."""

import dis
from types import CodeType


class ExceptionTable:
    """The exception table of a function, which `dis` parses into an undocumented attribute.

    Attributes:
        is_known: Whether this Python has that attribute. If not, no instruction has a handler.
    """

    def __init__(self, code: CodeType) -> None:
        entries = getattr(dis.Bytecode(code), "exception_entries", None)
        self.is_known: bool = entries is not None
        self._entries = entries or ()

    def __len__(self) -> int:
        """Returns the number of entries. An exception passes no more handlers than that."""
        return len(self._entries)

    def handler_at(self, offset: int) -> int | None:
        """Returns the offset of the innermost handler around an instruction, if any."""
        return next((one.target for one in self._entries if one.start <= offset < one.end), None)
