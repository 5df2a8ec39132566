"""`Shared`: finds a change of a container that belongs to a class, and not to a state.

@dataclass
class Order:
    lines = []  # has no annotation, so all keys share it, and none stores it
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from copy import deepcopy

from durable_core.engines.values import written_annotations
from durable_flow.entities._state.alike import is_alike
from durable_flow.entities._state.losses import Loss

type Copies = Mapping[tuple[type, str], object]

_CONTAINERS = (list, dict, set)


class Shared:
    """Watches the lists, dicts and sets that a state's classes define without an annotation."""

    def __init__(self, classes: Iterable[type]) -> None:
        self._places = [
            (base, name)
            for kind in classes
            if not hasattr(kind, "model_fields")  # pydantic refuses unannotated attributes itself
            for base in kind.__mro__
            for name in _containers_in(base)
            if name not in written_annotations(base)
        ]
        # The refusals by request id. A change stays in the class, so a retry may change nothing
        # more, and must still fail.
        self._refused: dict[str, Loss] = {}

    def copy(self) -> Copies:
        """Returns the containers as they are now."""
        copies: dict[tuple[type, str], object] = {}
        for kind, name in self._places:
            with suppress(Exception):  # the container holds something uncopyable, like a lock
                container = getattr(kind, name)
                copied = deepcopy(container)
                # Skip a container that differs from its own copy, as when its keys compare by
                # identity.
                if is_alike(container, copied, {}):
                    copies[kind, name] = copied
        return copies

    def find_change(self, request: str, before: Copies) -> Loss | None:
        """Returns a container that this request has changed, in any of its attempts."""
        for (kind, name), copied in before.items():
            if not is_alike(getattr(kind, name), copied, {}):
                self._refused[request] = Loss(
                    f"a change of {kind.__name__}.{name}, which all keys share",
                    "declare it as a field, with an annotation and a default_factory. "
                    "If it is a cache, annotate it as a ClassVar",
                )
        return self._refused.get(request)


def _containers_in(kind: type) -> list[str]:
    names = [name for name in vars(kind) if not name.startswith("__")]
    return [name for name in names if type(vars(kind)[name]) in _CONTAINERS]
