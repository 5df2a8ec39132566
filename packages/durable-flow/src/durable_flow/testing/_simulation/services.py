"""The fakes that a scenario has wrapped, and which of them the faults could reach."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Flag, auto

from durable_flow.testing._simulation.frames import Line
from durable_flow.testing._simulation.steps import without_arguments


class Use(Flag):
    """How a fake has been called."""

    NONE = 0
    IN_STEP = auto()
    IN_UNKNOWN_THREAD = auto()
    AS_FACTORY = auto()  # called without arguments, and returned a client that is not wrapped
    FOR_REPLY = auto()


@dataclass(eq=False)
class Service:
    """One call of `Simulation.service`. All methods of its fake share an outage.

    Attributes:
        label: The fake's name, and where the scenario wraps it.
        bare_clients: The classes of its results that seem to make requests, and are not wrapped.
    """

    label: str
    raises: type[Exception]
    use: Use = Use.NONE
    bare_clients: set[str] = field(default_factory=set[str])

    def error(self, text: str) -> Exception:
        """Returns what the client raises for a fault."""
        with suppress(Exception):  # the class may need other arguments
            return self.raises(text)
        return without_arguments(self.raises)(text)


@dataclass(frozen=True)
class Call:
    """A call of a wrapped fake.

    Attributes:
        name: As "Bank.charge". A lambda and a plain mock have none.
        line: That of the application, unless the fake is itself the step's function.
    """

    service: Service
    name: str
    line: Line | None
    is_async: bool

    def __str__(self) -> str:
        if self.name:
            return f"{self.name}()"
        return f"the service at {self.line.where}" if self.line else self.service.label


class Uses:
    """How each fake was used over all trials. Only an undo may call one, and so only in some."""

    def __init__(self) -> None:
        self._uses: dict[tuple[str, int], Use] = {}
        self._bare_clients = defaultdict[str, set[str]](set)  # by label

    def note(self, services: Iterable[Service]) -> None:
        """Adds a trial. A loop may wrap several fakes with one label."""
        seen = Counter[str]()
        for one in services:
            seen[one.label] += 1
            identity = one.label, seen[one.label]
            self._uses[identity] = self._uses.get(identity, Use.NONE) | one.use
            self._bare_clients[one.label] |= one.bare_clients

    def warnings(self) -> Iterator[str]:
        """Names each fake whose calls have escaped the faults."""
        for (label, _), use in self._uses.items():
            if Use.IN_UNKNOWN_THREAD in use:
                yield (
                    f"a thread that belongs to no step has called {label}, and met no fault: in a "
                    "step, use asyncio.to_thread, or pool.submit(copy_context().run, ...)"
                )
            elif Use.AS_FACTORY in use and Use.FOR_REPLY not in use:
                yield (
                    f"{label} has only returned other objects, whose calls have met no fault: "
                    "wrap the object whose methods make the requests"
                )
            elif clients := " and ".join(sorted(self._bare_clients[label])):
                yield (
                    f"{label} has returned a bare {clients}, whose calls have met no fault: let it "
                    "return what sim.service() makes of that, or a frozen dataclass for a reply"
                )
            elif Use.IN_STEP not in use:
                yield (
                    f"no step has called {label}, so it has met no fault: give the application "
                    "what sim.service() returns, or leave a fake bare that is not to be called"
                )
