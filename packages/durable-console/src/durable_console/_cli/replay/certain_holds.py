"""Finds the lines at which a worker would hold a workflow, whether or not a stored run is there."""

import inspect
import os
import sys
from collections.abc import Collection, Iterator
from functools import partial
from pathlib import Path
from types import CodeType, ModuleType

from durable_console._check.findings import Report, check
from durable_console._check.scopes import Scope
from durable_console._cli.replay.functions import Functions
from durable_flow.runtime._interface.passes import versions_of

_RULES_OF_HOLDS = ("DUR308", "DUR309")


def find_holds(functions: Functions, ignored: Collection[str]) -> Report:
    """Applies the rules of `durable check` that foretell a hold to the code that a worker runs."""
    checked = [function for name, function in functions.named.items() if name not in ignored]
    versions = [one for function in checked for one in versions_of(function).values()]
    inner = [_unwrap(function) for function in versions]
    packages = {_package_of(getattr(function, "__module__", "")) for function in inner}
    packages -= {"durable_flow", "durable_ai"}  # a job's workflow function is the library's
    codes = [code for one in inner if type(code := getattr(one, "__code__", None)) is CodeType]
    served = {(_real(code.co_filename), code.co_firstlineno) for code in codes}

    def is_served(function: Scope) -> bool:
        # The first line of a function's code is that of its first decorator.
        decorators = getattr(function.node, "decorator_list", ())
        return any((function.path, one.lineno) in served for one in decorators)

    return check(_imported_files(packages), _RULES_OF_HOLDS, is_served)


def _unwrap(function: object) -> object:
    """Returns the function below any decorators and partials."""
    inner = inspect.unwrap(function) if callable(function) else function
    return _unwrap(inner.func) if isinstance(inner, partial) else inner


def _imported_files(packages: set[str]) -> Iterator[Path]:
    """Yields the source files of these packages that the process has imported.

    A workflow may call a function of another file through a table, which no rule could follow.
    """
    modules: dict[str, object] = dict(sys.modules)  # a library may put any object there
    for name, module in modules.items():
        if _package_of(name) in packages and isinstance(module, ModuleType):
            file = vars(module).get("__file__")
            if isinstance(file, str) and file.endswith((".py", ".pyc")):
                yield _real(file.removesuffix("c"))


def _package_of(module: str) -> str:
    return module.partition(".")[0]


def _real(file: str) -> Path:
    return Path(os.path.realpath(file))
