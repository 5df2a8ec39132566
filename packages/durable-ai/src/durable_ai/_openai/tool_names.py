"""Refuses step options for a tool that no agent of a run has."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any  # noqa: TID251 # their signatures have `Any`

from agents import Agent, FunctionTool, Handoff

from durable_ai._openai.stand_ins import own_agent
from durable_core.errors import Misconfigured


def check_tool_names(workflow: str, agent: Agent[Any], names: Collection[str]) -> None:
    """Checks the names in `steps=`, if all tools are known. Raises: `Misconfigured`."""
    known = _step_tools(agent) if names else None
    if not known:  # an agent without tools may share the options of others
        return
    for name in names:
        if name not in known:
            raise Misconfigured(
                f"workflow {workflow!r}: `steps=` names {name!r}, but no such tool of the agent "
                f"{agent.name!r} runs as a step. Write steps={{name: StepOptions(...)}} with one "
                f"of {', '.join(map(repr, sorted(known)))}, or remove the entry"
            )


def _step_tools(first: Agent[Any]) -> set[str] | None:
    """Returns the tools of an agent and of those that it reaches, or `None` if some come later."""
    names: set[str] = set()
    unread: list[Agent[Any] | None] = [first]
    seen: dict[int, Agent[Any]] = {}  # which keeps each id in use
    while unread:
        if (one := unread.pop()) is None:
            return None
        if id(one) in seen:
            continue
        seen[id(one)] = one
        agent = own_agent(one)
        if agent.mcp_servers or _finds_own_tools(type(agent)):
            return None
        unread += map(_target_of, agent.handoffs)
        for tool in agent.tools:
            if (inner := getattr(tool, "_agent_instance", None)) is not None:  # of `as_tool`
                unread.append(inner)
            elif isinstance(tool, FunctionTool):
                names.add(tool.name)
    return names


def _finds_own_tools(kind: type[Agent[Any]]) -> bool:
    methods = "get_all_tools", "get_mcp_tools"
    return any(getattr(kind, name) is not getattr(Agent, name) for name in methods)


def _target_of(handoff: Agent[Any] | Handoff[Any, Any]) -> Agent[Any] | None:
    """Returns `None` for a handoff that is made by hand."""
    if not isinstance(handoff, Handoff):
        return handoff
    target = getattr(handoff, "_agent_ref", None)
    return None if target is None else target()
