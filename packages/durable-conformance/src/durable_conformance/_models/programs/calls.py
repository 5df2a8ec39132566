"""The calls of a random program, and the rows of the table from which they are drawn."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from random import Random
from typing import Any, Literal  # noqa: TID251

from durable_conformance._models.programs.examples import Example, Scene
from durable_conformance._support.expect import sequence
from durable_core.contract import Start

type Dynamic = Any
"""An argument or an answer of a method that is called by its name."""

type Pool = tuple[object, ...] | Callable[[Draw], object]
"""The values to choose from, or a function that builds one."""

DRAWN_IDS = ("a/1", "a/10", "a/A.", "ba/1")
RIVAL = "rival/1"  # a workflow that competes with the others, to reveal their priority
IDS = (*DRAWN_IDS, RIVAL)
GRANTS = ("turn", "holder", "delivery")
# The position of the argument that holds the finished workflows, by method.
_FINISHED_AT = {"file": 2, "file_and_restart": 3}


@dataclass(frozen=True)
class Ref:
    """A placeholder for an earlier result of the store. `back=0` is the latest of its kind."""

    kind: Literal["turn", "holder", "delivery", "ending", "message", "slot", "instant"]
    workflow: str = ""
    back: int = 0

    def __repr__(self) -> str:
        owner = f"[{self.workflow!r}]" if self.workflow else ""
        return f"{self.kind}{owner}[{-1 - self.back}]"


@dataclass(frozen=True)
class FromNow:
    """A placeholder for the store's current time plus some minutes."""

    minutes: int

    def __repr__(self) -> str:
        return f"now + timedelta(minutes={self.minutes})" if self.minutes else "now"


@dataclass(frozen=True)
class Draw:
    """Draws the arguments of one call about a workflow."""

    random: Random
    workflow: str
    is_marked: bool
    has_queues: bool

    def __call__(self, pool: Pool) -> Dynamic:
        """Returns a value of a pool."""
        return pool(self) if callable(pool) else self.random.choice(pool)


@dataclass(frozen=True)
class Call:
    """One line of a program. `client` names the store object."""

    client: str
    row: Row
    args: tuple[Dynamic, ...] = ()
    options: Mapping[str, Dynamic] = field(default_factory=dict[str, Dynamic])

    @property
    def method(self) -> str:
        """The dotted name of the method, such as `scheduler.done`."""
        return self.row.method

    @property
    def workflow(self) -> str:
        """The one workflow that the call is about, or else an empty string."""
        first = self.args[0] if self.args else ""
        named = getattr(first, "workflow", first)
        return str(named) if named in IDS else ""

    @property
    def grant(self) -> Ref | None:
        """The turn, pass or delivery under which the call is made."""
        first = self.args[0] if self.args else None
        return first if isinstance(first, Ref) and first.kind in GRANTS else None

    @property
    def filed(self) -> list[str]:
        """The other workflows that the call adds as finished."""
        position = _FINISHED_AT.get(self.method)
        return [] if position is None else list(self.args[position])

    def __str__(self) -> str:
        client = "server" if self.method == "lose" else self.client
        return f"{client}.{self.method}({format_arguments(self.args, self.options)})"


class Row:
    """A method, its main clause, how often it is drawn, and a pool for each argument."""

    def __init__(
        self, weight: int, clause: str, method: str, /, *args: Pool, **options: Pool
    ) -> None:
        self.weight = weight
        self.clause = clause
        self.method = method
        self.args = args
        self.options = options
        self.required: Mapping[str, Pool] = {}
        self.sources: tuple[str, ...] = ()
        self.examples: list[Example] = []
        self.variants: list[Example] = []
        self.contested: tuple[Scene, ...] = ()

    def always(self, **required: Pool) -> Row:
        """Adds keyword arguments that every call has."""
        self.required = required
        return self

    def after(self, *sources: str) -> Row:
        """Names the writes that give this read something to find. One of them must come first."""
        self.sources = sources
        return self

    def example(
        self, *args: object, on: tuple[Scene, ...] = ("running",), **options: object
    ) -> Row:
        """Adds a write with fixed arguments, for the tests that cancel, race or disconnect it."""
        self.examples.append(Example(args, options, on))
        return self

    def variant(
        self, *args: object, on: tuple[Scene, ...] = ("furnished",), **options: object
    ) -> Row:
        """Adds a fixed call only for the tests that interrupt it at each `await`."""
        self.variants.append(Example(args, options, on))
        return self

    def contest(self, *scenes: Scene) -> Row:
        """Adds workflow states in which the examples are raced against other clients' calls."""
        self.contested = scenes
        return self

    def call(self, client: str, draw: Draw) -> Call:
        """Draws a random call of this method. Each option is included half the time."""
        chosen = {name: pool for name, pool in self.options.items() if draw((True, False))}
        options = {name: draw(pool) for name, pool in {**self.required, **chosen}.items()}
        return Call(client, self, tuple(map(draw, self.args)), options)


def options_of(start: Start) -> dict[str, Dynamic]:
    """Returns the fields of a start that differ from the defaults."""
    defaults = vars(Start(start.workflow))
    return {name: value for name, value in vars(start).items() if value != defaults[name]}


def format_arguments(args: tuple[object, ...], options: Mapping[str, object]) -> str:
    """Returns the arguments of a call as source code."""
    named = (f"{name}={_source(value)}" for name, value in options.items())
    return ", ".join([*map(_source, args), *named])


def _source(value: object) -> str:
    if isinstance(value, Start):
        return f"Start({format_arguments((value.workflow,), options_of(value))})"
    if issubclass(type(value), list):
        return f"[{', '.join(map(_source, sequence(value)))}]"
    if isinstance(value, timedelta) and value >= timedelta(minutes=1):
        return f"timedelta(minutes={value.total_seconds() / 60:g})"
    return repr(value).replace("datetime.", "")
