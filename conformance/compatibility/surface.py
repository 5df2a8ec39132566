"""Everything that programs and scripts can rely on, and what is a break of it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from typing import NamedTuple

import griffe


class Argument(NamedTuple):
    """A parameter of a function.

    `kind` is a name of `griffe.ParameterKind`; a required one has no `default`.
    """

    name: str
    kind: str
    default: str | None


@dataclass
class Surface:
    """The surface of one version of the code.

    Attributes:
        places: `module:name` of each public object.
        offers: Each name, flag, route or extra; a function with its parameters.
        demands: What users must provide, such as a method of a protocol or a required flag, each
            with the offer it belongs to.
    """

    places: list[str] = field(default_factory=list[str])
    offers: dict[str, list[Argument] | None] = field(
        default_factory=dict[str, list[Argument] | None]
    )
    demands: dict[str, str] = field(default_factory=dict[str, str])

    def dumps(self) -> str:
        """Returns it as JSON."""
        return json.dumps(asdict(self))

    @classmethod
    def loads(cls, text: str) -> Surface:
        """Reads what `dumps` returned."""
        fields = json.loads(text)
        offers = {
            name: found and [Argument(*one) for one in found]
            for name, found in fields["offers"].items()
        }
        return cls(fields["places"], offers, fields["demands"])


def breaks(old: Surface, new: Surface) -> Iterator[tuple[str, str]]:
    """Yields name and description of each change that can break a program written for `old`."""
    gone = old.offers.keys() - new.offers.keys()
    for name, before in old.offers.items():
        if name in gone:
            if name.rpartition(".")[0] not in gone:
                yield name, "is gone"
        elif before is not None and (after := new.offers[name]) is not None:
            for breakage in griffe.find_breaking_changes(_as_module(before), _as_module(after)):
                parameter: griffe.Parameter = breakage.old_value or breakage.new_value
                yield f"{name}({parameter.name})", breakage.kind.value.lower()
        elif before is not None:
            yield name, "cannot be called"
    for demand, owner in new.demands.items():
        if owner in old.offers and demand not in old.demands:
            yield demand, "is newly required of users: make it optional, or a protocol of its own"


def _as_module(arguments: list[Argument]) -> griffe.Module:
    parameters = [
        griffe.Parameter(name, kind=griffe.ParameterKind[kind], default=default)
        for name, kind, default in arguments
    ]
    module = griffe.Module("module")
    module.set_member(
        "function", griffe.Function("function", parameters=griffe.Parameters(*parameters))
    )
    return module
