"""Imports the object that `module:attribute` names, for the worker command and the CLI."""

import importlib
import os
import sys
from collections.abc import Generator
from contextlib import contextmanager
from operator import attrgetter
lazy import traceback

from durable_core.errors import Misconfigured


def import_object(name: str, *, call: bool = False) -> object:
    """Returns the object that `module:attribute` names. The module may be in the working directory.

    Any exception of the import or the call is passed on.

    Args:
        name: Such as `shop.storage:codec`. The attribute may have dots.
        call: Reads the object as `--app` does: a class or a function is called without arguments,
            and a codec or a store is not. The caller awaits the result, if awaitable.

    Raises:
        ValueError: The name has no module or no attribute.
        Misconfigured: The import calls `sys.exit`.
    """
    module, _, attribute = name.partition(":")
    if not module or not attribute:
        raise ValueError(f"{name!r} is not module:attribute, such as shop.storage:codec")
    make_working_directory_importable()
    with refusing_exit():
        found: object = attrgetter(attribute)(importlib.import_module(module))
    return call_if_factory(found) if call else found


@contextmanager
def refusing_exit() -> Generator[None]:
    """Raises `Misconfigured` if an import in the block exits, which could pass for success."""
    try:
        yield
    except SystemExit as exiting:
        frames = traceback.extract_tb(exiting.__traceback__)
        imports = [frame for frame in frames if frame.name == "<module>"]
        place = (imports or frames)[-1]
        raise Misconfigured(
            f"an import exits with {exiting.code or 0!r}, in line {place.lineno} of "
            f'{place.filename}: if that is a script, put the call under `if __name__ == "__main__"`'
        ) from None


def unquoted(setting: str) -> str:
    """Returns a setting without the quotation marks that some readers of env files keep."""
    setting = setting.strip()
    is_quoted = len(setting) > 1 and setting[0] == setting[-1] and setting[0] in "'\""
    return setting[1:-1].strip() if is_quoted else setting


def make_working_directory_importable() -> None:
    """Puts the working directory on `sys.path`, like `python -m` and unlike a console script."""
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())


def call_if_factory(found: object) -> object:
    """Returns the result of a class or a function, and any other object unchanged."""
    # a context manager from `asynccontextmanager` is callable too, as a decorator
    is_ready = not isinstance(found, type) and (is_codec(found) or hasattr(found, "__aenter__"))
    return found() if callable(found) and not is_ready else found


def is_codec(found: object) -> bool:
    """Returns whether an object has the methods of a codec."""
    return hasattr(found, "encode") and hasattr(found, "decode") and not isinstance(found, str)
