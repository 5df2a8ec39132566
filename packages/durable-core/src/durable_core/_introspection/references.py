"""The references to an object, which tell whether a lock or a queue belongs to one pass."""

import sys
from collections.abc import Callable
from contextvars import Context, Token


def _unknown_count(_: object) -> int:
    return sys.maxsize


reference_count: Callable[[object], int] = getattr(sys, "getrefcount", _unknown_count)
"""Returns the number of references to an object, including the argument.

Without reference counts every object seems to be referred to from elsewhere.
"""


def is_part_of_context(one: object) -> bool:
    """Returns whether an object is a context, a token, or a node of the tree behind a context.

    If the nodes have other names, a context's contents count as shared.

        STATE.set(State(event=asyncio.Event()))  # as an agent framework does
        context = contextvars.copy_context()  # as for each thread

    The copy refers to the event, which still belongs to this pass alone.
    Test: `test_copies_of_the_bodys_context_do_not_make_an_event_shared`.
    """
    kind = type(one)
    is_node = kind.__module__ == "builtins" and kind.__name__.startswith("hamt")
    return is_node or kind in (Context, Token)
