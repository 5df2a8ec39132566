"""Proxies for the application's objects, and access to the originals."""

from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from typing import Any, cast  # noqa: TID251 # their signatures have `Any`

from agents import (
    Agent,
    AgentUpdatedStreamEvent,
    RunResult,
    RunResultStreaming,
    RunState,
    StreamEvent,
)


class _Like:
    """A proxy that overrides some methods of an object.

    It passes for an instance of the same class. A copy of it, even a deep one, stands for the same
    object, and has the same methods.
    """

    def __init__(self, original: object, methods: Mapping[str, object]) -> None:
        self.__dict__.update(methods, _original=original)

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_original"), name)

    def __copy__(self) -> _Like:
        return _Like(self._original, vars(self))

    def __deepcopy__(self, memo: object) -> _Like:
        return self.__copy__()

    __class__ = property(lambda self: type(self._original))  # pyright: ignore


def like[T](original: T, **methods: object) -> T:
    """Returns a proxy that has these methods in place of the original's."""
    return cast(T, _Like(original, methods))


def without_proxy[T](one: T) -> T:
    """Returns the application's object for a proxy, which a clone may have brought along."""
    return original_of(one) if type(one) is _Like else one


def original_of[T](one: T) -> T:
    """Returns the application's own agent or configuration for a copy."""
    return cast("T", getattr(one, "_original", one))


def arguments_of(agent: Agent[Any]) -> dict[str, object]:
    """Returns the fields that `clone` takes."""
    return {one.name: getattr(agent, one.name) for one in fields(agent) if one.init}


def loads_on_demand(agent: Agent[Any]) -> bool:
    """Returns whether an agent has skills, plugins or `lazy` fields, which older SDKs lack."""
    return any(vars(agent).get(name) for name in ("skills", "plugins", "_lazy_config"))


def own_agent(agent: Agent[Any]) -> Agent[Any]:
    """Returns the application's agent for a copy, with what was assigned to it if it is a clone."""
    cloned: dict[str, object] = getattr(agent, "_as_cloned", {})
    # An agent whose `_made` is another object comes from `copy.copy` of that one.
    if not cloned and (source := getattr(agent, "_made", agent)) is not agent:
        cloned = arguments_of(source)
    changes = {
        name: getattr(agent, name)
        for name, value in cloned.items()
        if getattr(agent, name) is not value
    }
    return original_of(agent).clone(**changes) if changes else original_of(agent)


def with_original_agent(event: StreamEvent) -> StreamEvent:
    """Returns the event with the application's own agent in place of our copy."""
    return (
        replace(event, new_agent=original_of(event.new_agent))
        if isinstance(event, AgentUpdatedStreamEvent)
        else event
    )


def restore_agents(result: RunResult | RunResultStreaming) -> None:
    """Puts the application's own agents into a result, so that `result.last_agent is billing`
    holds.

    A result that has not ended keeps the copies, with which its state resumes.
    """
    if result.final_output is not None and not result.interruptions:
        _replace_agents([result, *result.new_items], original_of)


def replace_agents_in(state: RunState[Any], by: Callable[[Agent[Any]], Agent[Any]]) -> None:
    """Replaces the agents with which a state resumes. The SDK has no public API for that."""
    held = vars(state)
    items = [*held["_generated_items"], *held["_session_items"], *state.get_interruptions()]
    items += getattr(held["_current_step"], "interruptions", [])
    items += getattr(held["_last_processed_response"], "new_items", [])
    items += getattr(held["_last_processed_response"], "interruptions", [])
    _replace_agents([state, *items], by)


def _replace_agents(holders: list[object], by: Callable[[Agent[Any]], Agent[Any]]) -> None:
    for holder in holders:
        held = vars(holder)
        for name, value in list(held.items()):
            if issubclass(value.__class__, Agent):
                held[name] = by(value)
