"""Forwards a former module to its new path, for the modules in `modules/`.

That folder is on the path of the package, so `durable_core.memory` is found there.
"""

import sys
from collections.abc import Generator
from contextlib import contextmanager
from functools import partial
from importlib import import_module

from durable_core.backend.deprecation import warn


def forward(old: str, new: str) -> None:
    """Replaces the module `old`, which is being imported, with the module `new`. It does not warn.

    Both paths then name one object, so a patch of either applies to both.
    """
    current = import_module(new)
    # A thread that waits for this import already holds the module that is replaced.
    vars(sys.modules[old])["__getattr__"] = partial(getattr, current)
    sys.modules[old] = current


@contextmanager
def needs(old: str, new: str) -> Generator[None]:
    """Says what to install if the block cannot import the distribution of the module `new`."""
    package = new.partition(".")[0]
    try:
        yield
    except ModuleNotFoundError as missing:
        if missing.name != package:
            raise
        advice = (
            f"{old} has moved to {new}: install the package {package.replace('_', '-')} "
            "from the repository, not from PyPI"
        )
        raise ModuleNotFoundError(advice, name=package) from None


@contextmanager
def moved(old: str, new: str) -> Generator[None]:
    """Like `needs`, and warns once the block has imported what the module `old` forwards."""
    with needs(old, new):
        yield
    warn(old, new)
