"""How an application is declared, and what its rule is given."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta

from durable_core import Failed, Finished

MINUTE, HOUR, DAY = timedelta(minutes=1), timedelta(hours=1), timedelta(days=1)


@dataclass(frozen=True)
class Story:
    """What has happened in one run.

    Attributes:
        effects: What the services have done, in order, with the time since the start.
        result: How the workflow ended.
        is_cancelled: Somebody cancelled it, or its deadline passed.
        warnings: What the worker has logged.
    """

    effects: Mapping[str, timedelta]
    result: Finished | Failed
    is_cancelled: bool
    warnings: Sequence[str]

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


@dataclass(frozen=True)
class Setting:
    """What the world does to a workflow, before any fault.

    Attributes:
        signals: When each signal is sent, its key and its value. Without a key it is a message.
        refused: The effects whose service raises `Refused`.
        down: The effects whose service always raises `ConnectionError`.
        deadline: That of the start.
        may_fail: The workflow may end as failed.
        is_mended: Two days after the workflow has failed, all services are up, and it is revived.
        given_up: The step that an operator gives up if the workflow fails after `cancel`.
    """

    name: str = "as usual"
    signals: Sequence[tuple[timedelta, str | None, object]] = ()
    refused: Sequence[str] = ()
    down: Sequence[str] = ()
    deadline: timedelta | None = None
    may_fail: bool = False
    is_mended: bool = False
    given_up: str = ""


@dataclass(frozen=True)
class Application:
    """A workflow function and its rule.

    Attributes:
        rule: Asserts what has to hold of every story.
        cleanups: The services that may be called after a cancellation.
        children: The functions of its children.
        raced: The calls that are a task of a race, in front of which no step can be added.
        is_revived: A brief outage can make it fail, and an operator then revives it.
        known_break: Why some runs break the rule. Only the comparison with a release runs it.
    """

    function: Callable
    rule: Callable[[Story], None]
    settings: Sequence[Setting]
    cleanups: Sequence[str] = ()
    children: Sequence[Callable] = ()
    raced: Sequence[str] = ()
    is_revived: bool = False
    known_break: str = ""

    @property
    def name(self) -> str:
        return self.function.__name__


class Applications(list[Application]):
    """Those of one module."""

    def add(self, rule: Callable[[Story], None], *settings: Setting, **options):
        """Declares the decorated function as an application."""

        def declare(function):
            self.append(Application(function, rule, settings or (Setting(),), **options))
            return function

        return declare
