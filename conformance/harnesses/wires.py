"""The wire of the stores that have a server."""

from dataclasses import dataclass, field

from durable_conformance.proxy import Fault, Proxy


@dataclass
class LossyWire:
    """A store behind a proxy that loses the replies to requests that contain a pattern."""

    stores: object
    proxy: Proxy
    pattern: bytes
    faults: list[Fault] = field(default_factory=list[Fault])

    def lose_reply(self, nth: int = 1) -> None:
        self.faults.append(self.proxy.lose_reply(self.pattern, nth=nth))

    @property
    def lost(self) -> int:
        return sum(fault.struck for fault in self.faults)
