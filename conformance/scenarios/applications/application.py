"""How an application is declared, and what its rule is given."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum
from typing import NamedTuple

from durable_core import Failed, Finished

SECOND, MINUTE = timedelta(seconds=1), timedelta(minutes=1)
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
NEVER = 10_000 * DAY  # the time of what has not happened
HEARING = 1.2 * SECOND  # what is sent reaches a waiting branch "within about a second"


@dataclass(frozen=True)
class Story:
    """What has happened in one run.

    Attributes:
        effects: What the services have done, in order, with the time since the start.
        result: How the workflow ended.
        is_cancelled: Somebody cancelled it, or its deadline passed.
        warnings: What the worker has logged.
        attempts: When each service was called, and for which effect.
        arrivals: When the store accepted each signal, by its `Signal.name`, and "cancel".
        setbacks: How many crashes and outages have struck.
    """

    effects: Mapping[str, timedelta]
    result: Finished | Failed
    is_cancelled: bool
    warnings: Sequence[str]
    attempts: Sequence[tuple[timedelta, str]]
    arrivals: Mapping[str, timedelta]
    setbacks: int

    def did(self, effect: str) -> bool:
        return effect in self.effects

    def items(self, verb: str) -> set[str]:
        """Returns for which items a service was called: `{"hotel"}` for `book hotel`."""
        return {one.removeprefix(f"{verb} ") for one in self.effects if one.startswith(f"{verb} ")}

    def in_order(self, *effects: str) -> bool:
        """Returns whether those of the effects that happened did so in this order."""
        happened = [one for one in self.effects if one in effects]
        return happened == [one for one in effects if one in happened]

    def returned(self, value: object) -> bool:
        return self.result == Finished(value)

    def warned_of(self, word: str) -> bool:
        return any(word in warning for warning in self.warnings)

    def came(self, signal: str) -> timedelta:
        return self.arrivals.get(signal, NEVER)

    def began(self, effect: str) -> timedelta:
        """Returns the time of the first attempt."""
        return next((at for at, one in self.attempts if one == effect), NEVER)

    def ended(self, effect: str) -> timedelta:
        return self.effects.get(effect, NEVER)

    def begun_after(self, signal: str) -> set[str]:
        """Returns the effects whose first attempt began when a signal should have been heard."""
        heard = self.came(signal) + HEARING
        return {effect for _, effect in self.attempts if self.began(effect) > heard}

    def ended_after(self, signal: str) -> set[str]:
        """Returns the effects that happened when a signal should have been heard."""
        return {effect for effect, at in self.effects.items() if at > self.came(signal) + HEARING}

    def is_prompt(self, reaction: timedelta, cause: timedelta) -> bool:
        """Returns whether a reaction is immediate. A setback may cost a lease or a backoff."""
        return reaction <= cause + HEARING + self.setbacks * MINUTE


class Signal(NamedTuple):
    """What is sent to the workflow, or `to` one of its children. Without a key it is a message."""

    at: timedelta
    key: str | None
    value: object = True
    to: str | None = None
    once: str | None = None

    @property
    def name(self) -> str:
        return self.once or self.key or str(self.value)


class Pace(Enum):
    """How long steps take."""

    BRIEF = "brief"
    EVEN = "even"
    UNEVEN = "uneven"


@dataclass(frozen=True)
class Setting:
    """What the world does to a workflow, before any fault.

    Attributes:
        signals: The fields of each `Signal`, in order of time.
        refused: The effects whose service raises `Refused`.
        down: The effects whose service always raises `ConnectionError`.
        deadline: That of the start.
        may_fail: The workflow may end as failed.
        is_mended: Two days after the workflow has failed, all services are up, and it is revived.
        given_up: The step that an operator gives up if the workflow fails after `cancel`.
        seconds: How much longer than the others some effects take.
    """

    name: str = "as usual"
    signals: Sequence[Signal | tuple[timedelta, str | None, object]] = ()
    refused: Sequence[str] = ()
    down: Sequence[str] = ()
    deadline: timedelta | None = None
    may_fail: bool = False
    is_mended: bool = False
    given_up: str = ""
    seconds: Mapping[str, float] = field(default_factory=dict)
    pace: Pace = Pace.BRIEF


@dataclass(frozen=True)
class Application:
    """A workflow function and its rule.

    Attributes:
        rule: Asserts what has to hold of every story.
        cleanups: The services that may be called after a cancellation.
        children: The functions of its children.
        is_revived: A brief outage can make it fail, and an operator then revives it.
        known_break: Why some runs break the rule. Only the comparison with a release runs it.
        known_timed_break: The same, but only for the runs of `TimedSweep`.
        known_break_after_cancel: The same, but only where a signal arrives after `cancel`.
    """

    function: Callable
    rule: Callable[[Story], None]
    settings: Sequence[Setting]
    cleanups: Sequence[str] = ()
    children: Sequence[Callable] = ()
    is_revived: bool = False
    known_break: str = ""
    known_timed_break: str = ""
    known_break_after_cancel: str = ""

    @property
    def name(self) -> str:
        return self.function.__name__

    @property
    def break_when_timed(self) -> str:
        return self.known_break or self.known_timed_break


class Applications(list[Application]):
    """Those of one module."""

    def add(self, rule: Callable[[Story], None], *settings: Setting, **options):
        """Declares the decorated function as an application."""

        def declare(function):
            self.append(Application(function, rule, settings or (Setting(),), **options))
            return function

        return declare
