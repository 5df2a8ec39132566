"""Refuses step options for a tool that the application does not have.

One `steps=` may serve several agents. After a handoff, a chat goes on with `result.last_agent`,
which need not reach the first agent's tools. So a name also counts if an earlier run of the pass
has had it. After `Again` or in the next request of an entity there is no earlier run, so it also
counts if a module has that tool.
"""

import sys
from collections.abc import Collection, Iterator
from types import ModuleType
from typing import Any, Never  # noqa: TID251 # their signatures have `Any`

from agents import Agent, FunctionTool, Handoff

from durable_ai._names import names_of
from durable_ai._openai.stand_ins import loads_on_demand, own_agent
from durable_core.errors import Misconfigured
from durable_flow.runtime.run import Run


def note_tools(run: Run[Never], agent: Agent[Any]) -> None:
    """Remembers the tools of a run for the rest of the pass, also in a replay."""
    names, own = names_of(run), _step_tools(agent)
    names.tools = None if names.tools is None or own is None else names.tools | own


def check_tool_names(run: Run[Never], agent: Agent[Any], names: Collection[str]) -> None:
    """Checks the names in `steps=`, if all tools are known. Raises: `Misconfigured`."""
    known = names_of(run).tools
    if not known:  # an agent without tools may share the options of others
        return
    for name in names:
        if name not in known and name not in _tools_of_modules():
            raise Misconfigured(
                f"workflow {run.workflow!r}: `steps=` names {name!r}, but no such tool of the "
                f"agent {agent.name!r} runs as a step. Write steps={{name: StepOptions(...)}} with "
                f"one of {', '.join(map(repr, sorted(known)))}, or leave the entry out for this "
                "agent"
            )


def _tools_of_modules() -> Iterator[str]:
    """Yields the names of the tools that a module has, itself or in one of its agents."""
    for module in list(sys.modules.values()):
        if type(module) is not ModuleType:  # reading a lazy module would import it
            continue
        for value in list(vars(module).values()):
            if issubclass(type(value), Agent):  # `isinstance` would evaluate a lazy object
                yield from _step_tools(value) or ()
            elif issubclass(type(value), FunctionTool) and _agent_in(value) is None:
                yield value.name


def _step_tools(first: Agent[Any]) -> set[str] | None:
    """Returns the tool names of an agent and of all agents that it can reach.

    Returns `None` if some tools are known only at run time, as with an MCP server.
    """
    names: set[str] = set()
    unread: list[Agent[Any] | None] = [first]
    seen: dict[int, Agent[Any]] = {}  # holds the agents, so that no `id` is reused
    while unread:
        if (one := unread.pop()) is None:
            return None
        if id(one) in seen:
            continue
        seen[id(one)] = one
        agent = own_agent(one)
        if agent.mcp_servers or loads_on_demand(agent) or _finds_own_tools(type(agent)):
            return None
        unread += map(_target_of, agent.handoffs)
        for tool in agent.tools:
            if (inner := _agent_in(tool)) is not None:
                unread.append(inner)
            elif isinstance(tool, FunctionTool):
                names.add(tool.name)
    return names


def _agent_in(tool: object) -> Agent[Any] | None:
    """Returns the agent of a tool from `as_tool`."""
    return getattr(tool, "_agent_instance", None)


def _finds_own_tools(kind: type[Agent[Any]]) -> bool:
    methods = "get_all_tools", "get_mcp_tools"
    return any(getattr(kind, name) is not getattr(Agent, name) for name in methods)


def _target_of(handoff: Agent[Any] | Handoff[Any, Any]) -> Agent[Any] | None:
    """Returns the agent that a handoff leads to, or `None` for a `Handoff` built directly."""
    if not isinstance(handoff, Handoff):
        return handoff
    target = getattr(handoff, "_agent_ref", None)
    return None if target is None else target()
