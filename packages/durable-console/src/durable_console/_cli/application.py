"""Loads what `--app` and `durable replay` name, and says in one line why it cannot."""

import inspect
from collections.abc import Generator
from contextlib import contextmanager
from typing import TypeGuard

from durable_core.contract import CheckpointCodec
from durable_flow.inputs import import_object


async def load(name: str) -> object:
    """Returns the application's codec or store, as the worker command finds it.

    Raises:
        ValueError: The name is not `module:attribute`.
        ImportError: It cannot be imported or called.
    """
    with _loading(name, "--app", "shop.storage:codec"):
        found = import_object(name.strip(), call=True)
        return await found if inspect.isawaitable(found) else found


def imported(name: str, option: str, example: str) -> object:
    """Returns the object that `module:attribute` names.

    `option` and `example` are for the errors, which are those of `load`.
    """
    with _loading(name, option, example):
        return import_object(name.strip())


@contextmanager
def _loading(name: str, option: str, example: str) -> Generator[None]:
    module, _, attribute = name.strip().partition(":")
    if not module or not attribute:
        raise ValueError(f"{option} takes module:attribute, such as {example}, not {name!r}")
    try:
        yield
    except Exception as error:
        raise ImportError(
            f"{option} {name} cannot be loaded: {type(error).__name__}: {error}"
        ) from error


def is_codec(found: object) -> TypeGuard[CheckpointCodec[object]]:
    """Returns whether an object has the methods of a codec."""
    return hasattr(found, "encode") and hasattr(found, "decode")
