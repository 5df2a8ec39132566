"""Offers a feature's public names from a package that imports none of its modules.

Lower layers read the records of jobs and entities, and Python first runs the `__init__.py` above
them. If that imported the feature's API, which is built on those layers, there would be a cycle.
`lazy from` would only hide it, because an application's filter can make any import eager.
"""

from collections.abc import Mapping, Sequence
from importlib import import_module


def export_on_use(namespace: dict[str, object], names: Mapping[str, Sequence[str]]) -> None:
    """Gives a package a `__getattr__` for `names`, which are listed by their submodule."""
    package = namespace["__name__"]
    homes = {name: f"{package}.{module}" for module in names for name in names[module]}

    def resolve(name: str) -> object:
        if name not in homes:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(import_module(homes[name]), name)

    namespace["__getattr__"] = resolve
    namespace["__dir__"] = lambda: sorted({*namespace, *homes})
