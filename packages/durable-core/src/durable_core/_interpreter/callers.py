"""Which code has called a function, as the running frames show."""

import sys


def is_called_by_asyncio() -> bool:
    """Returns whether asyncio or anyio has called the function that asks; `False` if unknown."""
    try:
        caller = sys._getframe(2)  # pyright: ignore[reportPrivateUsage]
    except (AttributeError, ValueError):  # an event loop in C has no frame
        return False
    return str(caller.f_globals.get("__name__")).partition(".")[0] in ("asyncio", "anyio")
