"""Keeps a package's lazy exports out of its namespace, so that `mock.patch` works on them.

`mock.patch` reads the namespace, where it would take a lazy import for the object itself, and
replace an async function with a plain mock. And Python keeps what a lazy import has returned, so a
name that was first used under a patch would stay a mock for ever.
"""

from collections.abc import Iterable
from types import LazyImportType


def resolve_at_each_use(namespace: dict[str, object], names: Iterable[str]) -> None:
    """Moves the lazy imports among `names` behind a `__getattr__` of the module.

    An import is eager after a reload, or if the application's filter says so. It then stays.
    """
    imports: dict[str, LazyImportType] = {}
    for name in list(names):
        found = namespace[name]
        if type(found) is LazyImportType:
            imports[name] = found
            del namespace[name]

    def resolve(name: str) -> object:
        if name not in imports:
            raise AttributeError(f"module {namespace['__name__']!r} has no attribute {name!r}")
        return imports[name].resolve()

    namespace["__getattr__"] = resolve
    namespace["__dir__"] = lambda: sorted({*namespace, *imports})
