"""The frameworks whose blocks and shields protect no step from a cancellation."""

from types import FrameType, ModuleType

_frameworks: set[str] = set()  # the names of packages, each followed by a dot


def register_framework(*packages: ModuleType) -> None:
    """Declares that the blocks and shields in some packages protect no step from a cancellation.

    A framework may run ordinary work in `finally`, `except`, `__exit__` or `asyncio.shield`, where
    the work would go on after `cancel`. The framework's adapter calls this function once, at
    import. The application's own blocks and shields still protect, around the framework and in its
    callbacks.

    Args:
        packages: Imported packages or modules. A package includes its submodules.

    Raises:
        TypeError: An argument is not a module.

    Example:
        ```python
        register_framework(pydantic_ai, pydantic_graph)
        ```
    """
    for package in packages:
        if not isinstance(package, ModuleType):  # pyright: ignore[reportUnnecessaryIsInstance]
            raise TypeError(f"register_framework takes imported modules, and not {package!r}")
    for package in packages:
        _frameworks.add(f"{package.__name__}.")


def is_of_framework(frame: FrameType) -> bool:
    """Returns whether a frame runs code of a registered package. [RUN-CANCEL-FRAMEWORK]"""
    module = str(frame.f_globals.get("__name__"))
    return f"{module}.".startswith(tuple(_frameworks))
