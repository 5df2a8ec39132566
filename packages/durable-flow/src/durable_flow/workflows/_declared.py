"""Which versions `@workflow` has declared in this process, so that a worker overlooks none."""

import sys
from types import ModuleType
from typing import NamedTuple


class _Declaration(NamedTuple):
    module_name: str
    module: ModuleType | None
    function_name: str


# The latest declaration of each version, by the workflow's name.
declarations: dict[str, dict[int, _Declaration]] = {}


def note_version(name: str, version: int, function: object) -> None:
    """Notes that a function is declared as a version of a workflow."""
    module_name: str = getattr(function, "__module__", "")
    function_name: str = getattr(function, "__qualname__", name)
    declaration = _Declaration(module_name, sys.modules.get(module_name), function_name)
    declarations.setdefault(name, {})[version] = declaration


def imported_versions(name: str, *, with_main: bool) -> dict[int, str]:
    """Returns the `module:function` of each version of a workflow whose module is imported.

    Python forgets a module whose import has failed, and so does this.
    """
    return {
        version: f"{one.module_name}:{one.function_name}"
        for version, one in declarations.get(name, {}).items()
        if sys.modules.get(one.module_name) is one.module
        if with_main or one.module_name != "__main__"
    }
