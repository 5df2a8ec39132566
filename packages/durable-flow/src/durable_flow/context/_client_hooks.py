"""The `carry` and `step_context` of the clients in this process, which a worker is not given."""

from collections.abc import Iterable
from dataclasses import dataclass
from weakref import WeakValueDictionary

from durable_flow.context._carry import Carry, StepContext

_OWN_PACKAGES = "durable_core.", "durable_flow."


@dataclass(frozen=True, eq=False)
class ClientHooks:
    """The hooks of one client. With a `carry`, they are in `listed` while the client exists."""

    carry: Carry | None
    step_context: StepContext | None

    def __post_init__(self) -> None:
        if self.carry is not None:
            listed[id(self)] = self

    @property
    def restores_context(self) -> bool:
        """Whether the application both sends a context, and has a function that restores it."""
        return self.carry is not None and self.step_context is not None


listed: WeakValueDictionary[int, ClientHooks] = WeakValueDictionary()


def hooks_with_carry() -> list[ClientHooks]:
    """Returns the hooks of the clients that have `carry`. Other threads may be making clients."""
    return [hooks for reference in listed.valuerefs() if (hooks := reference()) is not None]


def has_applications_context(factories: Iterable[StepContext]) -> bool:
    """Returns whether one of these step contexts is not the library's own."""
    # Unwrap a `partial`, to find the module of its function.
    functions = (getattr(factory, "func", factory) for factory in factories)
    modules = (str(getattr(function, "__module__", "")) for function in functions)
    return not all(module.startswith(_OWN_PACKAGES) for module in modules)
