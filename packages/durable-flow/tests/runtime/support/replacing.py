"""Wrong engines, each made by replacing one function of the right one by name."""

from __future__ import annotations

import importlib
import inspect
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial, wraps
from typing import TypeVar

F = TypeVar("F", bound=Callable[..., object])


@dataclass(frozen=True)
class Mutant:
    """An engine that breaks one clause: `made` is called instead of the function `where`, which it
    gets as first argument.
    """

    clause: str
    text: str
    where: str
    made: Callable[..., object]

    def __str__(self) -> str:
        return f"{self.clause}: {self.text}"

    def apply(self) -> None:
        """Replace the function, for as long as this process lives.

        Raises: `LookupError` when there is none of this name.
        """
        module, _, path = self.where.partition(":")
        *outer, name = path.split(".")
        owner: object = importlib.import_module(module)
        for part in outer:
            owner = getattr(owner, part)
        real = inspect.getattr_static(owner, name, None)
        if isinstance(real, property):
            setattr(owner, name, property(partial(self.made, real.fget)))
            return
        if not callable(real):
            raise LookupError(
                f"{self}: there is no function {self.where} any more: name what took its place, "
                "or drop the mutant"
            )

        @wraps(real)
        def replaced(*arguments: object, **options: object) -> object:
            return self.made(real, *arguments, **options)

        setattr(owner, name, replaced)
        if not outer:  # others have imported the function by its name
            for other in [one for one in sys.modules.values() if vars(one).get(name) is real]:
                setattr(other, name, replaced)


class Mutants(list[Mutant]):
    """The mutants of one package."""

    def breaks(self, clause: str, where: str, text: str) -> Callable[[F], F]:
        """Make a mutant of a function: it breaks a clause in the place of `module:function` or
        `module:Class.method`.
        """

        def register(made: F) -> F:
            self.append(Mutant(clause, text, where, made))
            return made

        return register
