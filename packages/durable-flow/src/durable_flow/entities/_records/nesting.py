"""How deep a message for an entity may be. `durable send` checks that too."""

from typing import cast

from durable_core.engines.values import SCALARS
from durable_core.errors import Misconfigured

# A stored value may have 200 levels. The rest is left for a request to wrap the message.
_MOST_LEVELS = 180


def check_nesting(line: str, message: object) -> None:
    """Refuses the plain form of a message that is too deep. Raises: `Misconfigured`."""
    if _is_deeper(message, _MOST_LEVELS):
        raise Misconfigured(
            f"entity {line!r} does not take this message: it is nested deeper than "
            f"{_MOST_LEVELS} levels"
        )


def _is_deeper(value: object, levels: int) -> bool:
    if not isinstance(value, (dict, list)):
        return False
    if not levels:
        return True
    container = cast("dict[str, object] | list[object]", value)
    for part in container.values() if isinstance(container, dict) else container:
        if type(part) not in SCALARS and _is_deeper(part, levels - 1):
            return True
    return False
