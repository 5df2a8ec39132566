"""What the modules in `modules/` share.

That folder is on the path of the package, so `durable_core.memory` is found there.
"""

from collections.abc import Generator
from contextlib import contextmanager

from durable_core.backend.deprecation import warn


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
