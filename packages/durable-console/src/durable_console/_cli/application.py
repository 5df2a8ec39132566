"""Loads what `--app module:attribute` names: the application's codec, or its store."""

from __future__ import annotations

import importlib
import inspect
import os
import sys
from collections.abc import Callable
from operator import attrgetter
from typing import TypeGuard

from durable_core.contract import CheckpointCodec


async def load(name: str) -> object:
    """Imports `module:attribute`, also from the working directory.

    A class or a function is called, without arguments.

    Raises:
        ValueError: The name has another form.
        ImportError: It cannot be imported or called.
    """
    named = imported(name, "--app", "shop.storage:codec")
    try:
        found = named() if _is_factory(named) else named
        return await found if inspect.isawaitable(found) else found
    except Exception as error:
        raise ImportError(
            f"--app {name} cannot be loaded: {type(error).__name__}: {error}"
        ) from error


def imported(name: str, option: str, example: str) -> object:
    """Returns the object that `module:attribute` names.

    `option` and `example` are for the errors, which are those of `load`.
    """
    module, _, attribute = name.strip().partition(":")
    if not module or not attribute:
        raise ValueError(f"{option} takes module:attribute, such as {example}, not {name!r}")
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())
    try:
        return attrgetter(attribute)(importlib.import_module(module))
    except Exception as error:
        raise ImportError(
            f"{option} {name} cannot be loaded: {type(error).__name__}: {error}"
        ) from error


def _is_factory(named: object) -> TypeGuard[Callable[[], object]]:
    """Returns whether to call an object.

    A context manager from `asynccontextmanager` is callable too, as a decorator.
    """
    return inspect.isclass(named) or (
        callable(named) and not hasattr(named, "__aenter__") and not is_codec(named)
    )


def is_codec(found: object) -> TypeGuard[CheckpointCodec[object]]:
    """Returns whether an object has the methods of a codec."""
    return hasattr(found, "encode") and hasattr(found, "decode")
