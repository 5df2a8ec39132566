"""The services that the steps call. They outlive a worker, so their state is part of a stop."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal, Protocol

# A flaky service fails once, and one that is down fails until `REPAIR`.
Fault = Literal["flaky", "down", "refusing"]
REPAIR = "the services are repaired"
DEPLOY = "new code is deployed"


class Declined(Exception):
    """A service has said no."""


class Outside(Protocol):
    """What a run does outside its store. `effects` has those since the stop."""

    effects: list[str]

    def save(self) -> list[Any]:
        """Returns its whole state as rows of JSON."""
        ...


@dataclass
class Services:
    """The outside of the programs in `layers`."""

    current: ClassVar[Services]

    faults: Mapping[str, Fault]
    earlier: list[list[str]]  # the name and the idempotency key of each call
    effects: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.calls = list(self.earlier)
        Services.current = self

    def save(self) -> list[Any]:
        return list(self.calls)

    def count(self, name: str) -> int:
        """Returns how often a service has been called, also before the stop."""
        return sum(called == name for called, _ in self.calls)

    def note(self, name: str, key: str = "") -> None:
        """Adds an effect. A key that differs between two attempts would pay twice."""
        has_new_key = any(called == name and other != key for called, other in self.calls)
        self.effects.append(f"{name}, with a new key" if has_new_key else name)
        self.calls.append([name, key])

    def answer(self, name: str) -> str:
        """Returns the result of a call, or raises the fault of its service."""
        match self.faults.get(name):
            case "flaky" if self.count(name) == 1:
                raise ConnectionError(name)
            case "down" if not self.count(REPAIR):
                raise ConnectionError(name)
            case "refusing":
                raise Declined(name)
        return f"did {name}"


def is_deployed() -> bool:
    """Lets one function stand for two versions of a workflow's code."""
    return Services.current.count(DEPLOY) > 0


async def do(name: str, key: str = "", seconds: float = 0.2) -> str:
    """Calls a service. The effect comes first, and the answer takes a while."""
    Services.current.note(name, key)
    await asyncio.sleep(seconds)
    return Services.current.answer(name)


async def do_slowly(name: str, seconds: float = 4) -> str:
    return await do(name, seconds=seconds)


def do_blocking(name: str, key: str = "") -> str:
    Services.current.note(name, key)
    return Services.current.answer(name)
