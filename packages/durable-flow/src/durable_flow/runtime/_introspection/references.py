"""The references to an object, which tell whether a lock or a queue belongs to one pass."""

import gc
import sys
from collections.abc import Callable, Iterable, Iterator
from contextvars import Context, Token
from types import FunctionType, ModuleType

# How many references `refers_to` follows. That is enough to get from a step's closure through a
# repository object to its database session.
_DEEPEST = 6


def _unknown_count(_: object) -> int:
    return sys.maxsize


reference_count: Callable[[object], int] = getattr(sys, "getrefcount", _unknown_count)
"""Returns the number of references to an object, including the argument.

Without reference counts every object seems to be referred to from elsewhere.
"""


def containers_in(holder: object) -> Iterator[object]:
    """Returns the objects that an object refers to directly, if those can refer to others."""
    if type(holder) is ModuleType:
        # Do not follow a C extension's state. Test: `test_a_module_leads_only_to_its_namespace`.
        return iter([vars(holder)])
    return filter(gc.is_tracked, gc.get_referents(holder))


def is_part_of_context(one: object) -> bool:
    """Returns whether an object is a `Context`, a `Token`, or an internal node of a `Context`.

    On a Python that names those nodes differently, a context's contents count as shared.

        STATE.set(State(event=asyncio.Event()))  # as an agent framework does
        context = contextvars.copy_context()  # as for each thread

    The copy refers to the event, which still belongs to this pass alone.
    Test: `test_copies_of_the_bodys_context_do_not_make_an_event_shared`.
    """
    kind = type(one)
    is_node = kind.__module__ == "builtins" and kind.__name__.startswith("hamt")
    return is_node or kind in (Context, Token)


def refers_to(root: object, target: object) -> bool:
    """Returns whether a short path of references leads from one object to another.

    `check_replayed_step` needs this, because a step may get a session through a `partial` or a
    closure. Test: `test_an_inner_step_does_not_skip_writes_that_were_rolled_back`.
    """
    level = {id(root): root}
    for _ in range(_DEEPEST):
        level = {id(part): part for value in level.values() for part in _parts_of(value)}
        if id(target) in level:
            return True
    return False


def _parts_of(value: object) -> Iterable[object]:
    """Returns what an object refers to, without the globals and classes that lead everywhere."""
    if type(value) is FunctionType:
        return value.__closure__, value.__defaults__, value.__kwdefaults__
    return () if issubclass(type(value), (type, ModuleType)) else containers_in(value)
