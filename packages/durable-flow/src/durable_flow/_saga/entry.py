"""`Entry`: where the application has entered a block. Only the log and advice depend on that."""

import ast
import inspect
import linecache
from functools import lru_cache
from traceback import walk_stack
from types import CodeType
from typing import NamedTuple

_FINISHES = ("finish", "finish_on")
_NOT_OF_APPLICATION = (__name__, "durable_flow.saga", "contextlib")


class Entry(NamedTuple):
    """A line with `with Saga(run)`."""

    code: CodeType
    line: int

    def __str__(self) -> str:
        return f"{self.code.co_name} ({self.code.co_filename}:{self.line})"


def entry_of_caller() -> Entry:
    """Returns the line that is entering a `Saga`."""
    stack = walk_stack(inspect.currentframe())
    own = (one for one in stack if one[0].f_globals.get("__name__") not in _NOT_OF_APPLICATION)
    frame, line = next(own)
    return Entry(frame.f_code, line)


@lru_cache(maxsize=256)
def ends_with_finish(entry: Entry) -> bool:
    """Returns whether the source of a function without a shield has a `finish` in that block.

    A call in a helper is not found, so such a block gets the advice that holds for any saga.
    """
    if "shield" in entry.code.co_names:
        return False
    try:
        module = ast.parse("".join(linecache.getlines(entry.code.co_filename)))
    except (SyntaxError, ValueError):  # the file has changed since
        return False
    blocks = (node for node in ast.walk(module) if isinstance(node, ast.With | ast.AsyncWith))
    return any(_calls_finish(block) for block in blocks if block.lineno == entry.line)


def _calls_finish(block: ast.With | ast.AsyncWith) -> bool:
    targets = {ast.unparse(item.optional_vars) for item in block.items if item.optional_vars}
    attributes = (node for node in ast.walk(block) if isinstance(node, ast.Attribute))
    return any(one.attr in _FINISHES and ast.unparse(one.value) in targets for one in attributes)
