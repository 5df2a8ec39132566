"""Declares stories, and the workflows that their workers serve."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import StrEnum

from conformance.scenarios.stories.limitations import Excuse
from durable_flow import workflow


class Setup(StrEnum):
    PLAIN = "plain"
    CACHED = "cached"  # the workers keep every waiting workflow in their cache
    SPLIT = "split"  # a `SplitDurable`, with stalls between the writes to its halves
    DEF = "def"  # the workers serve the `def` version of each workflow that has one
    QUEUES = "queues"  # children run in a second queue


ONE_STORE = Setup.PLAIN, Setup.CACHED
ANY_STORE = *ONE_STORE, Setup.SPLIT
EVERY_SETUP = tuple(Setup)


@dataclass(frozen=True)
class Story:
    """A function of a `Stage`, and how to test it.

    Attributes:
        is_recovery: The manual, a log line or the console advises it. It can run on real stores.
        is_repetitive: Of calls that differ only in numbers, only the first and last are disturbed.
    """

    play: Callable[..., Awaitable[None]]
    setups: tuple[Setup, ...]
    is_recovery: bool = False
    is_repetitive: bool = False
    excuses: tuple[Excuse, ...] = ()

    def __str__(self) -> str:
        return self.play.__name__


STORIES: dict[str, Story] = {}
WORKFLOWS: dict[str, Callable] = {}
DEF_WORKFLOWS: dict[str, Callable] = {}


def story(setups: tuple[Setup, ...], **options):
    def declare(play):
        _add(STORIES, play.__name__, Story(play, setups, **options))
        return play

    return declare


def recovery(setups: tuple[Setup, ...], **options):
    return story(setups, is_recovery=True, **options)


def served(declared):
    """Gives a workflow to the workers of every story."""
    _add(WORKFLOWS, declared.__name__, declared)
    return declared


def def_version_of(declared):
    """Has a plain function replace a workflow under `Setup.DEF`."""

    def declare(function):
        _add(DEF_WORKFLOWS, declared.__name__, workflow(name=declared.__name__)(function))
        return function

    return declare


def _add(registry: dict, name: str, value: object) -> None:
    assert name not in registry, f"the name {name} is taken"
    registry[name] = value
