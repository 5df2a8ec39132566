"""Whether an object is among those that a step function was given."""

import gc
from collections.abc import Iterable, Iterator
from types import FunctionType, ModuleType

_DEEPEST = 6  # references from a step to a session, as in a repository that a closure holds


def containers_in(holder: object) -> Iterator[object]:
    """Returns the objects that an object refers to directly, if those can refer to others."""
    if type(holder) is ModuleType:
        # On Python 3.12 `_asyncio` also shows its list of freed objects: to hold one is a crash.
        # Test: `test_a_module_leads_only_to_its_namespace`.
        return iter([vars(holder)])
    return filter(gc.is_tracked, gc.get_referents(holder))


def refers_to(root: object, target: object) -> bool:
    """Returns whether a short path of references leads from one object to another.

    `check_replayed_step` has the workflow: a step may get a session through a `partial` or a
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
