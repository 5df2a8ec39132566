"""Loads what `--app` names, and says in one line why it cannot."""

import inspect
from typing import TypeGuard

from durable_core.contract import CheckpointCodec
from durable_flow.inputs import import_object
from durable_flow.inputs._objects import unquoted


async def load(name: str) -> object:
    """Returns the application's codec or store, as the worker command finds it.

    Raises:
        ValueError: The name is not `module:attribute`.
        ImportError: It cannot be imported or called.
    """
    module, _, attribute = unquoted(name).partition(":")
    if not module or not attribute:
        raise ValueError(f"--app takes module:attribute, such as shop.storage:codec, not {name!r}")
    try:
        found = import_object(unquoted(name), call=True)
        return await found if inspect.isawaitable(found) else found
    except Exception as error:
        raise ImportError(
            f"--app {name} cannot be loaded: {type(error).__name__}: {error}"
        ) from error


def is_codec(found: object) -> TypeGuard[CheckpointCodec[object]]:
    """Returns whether an object has the methods of a codec."""
    return hasattr(found, "encode") and hasattr(found, "decode")
