"""The rule for features that core's small engine lacks, and refuses only at run time."""

import ast
from collections.abc import Iterator
from functools import cache
from types import NoneType

from durable_console._check.calls import POLICIES
from durable_console._check.program import DURABLE_CALL, Mistake, Program
from durable_console._check.rules.awaitables import awaitables_in, makes_coroutine
from durable_console._check.rules.task_uses import CREATORS, uses_of
from durable_console._check.scopes import Scope
from durable_console._check.syntax import is_literal, option, start, walk
from durable_console._check.values import RUNS
from durable_core.parsing import signature_of
lazy from durable_core import Run
lazy from durable_core.run import Options
lazy from durable_flow.runtime import Run as FullRun

_REMEDY = "install durable-flow, and import from `durable_flow.runtime` in place of `durable_core`"
_GATHER = "asyncio.gather"
_WAIT_FOR = "asyncio.wait_for"
_START_SOON = "anyio.create_task_group().start_soon"
_TASK_MAKERS = {
    *CREATORS,
    "asyncio.TaskGroup().create_task",
    "asyncio.get_running_loop().create_task",
    "asyncio.get_event_loop().create_task",
    "asyncio.as_completed",
    "asyncio.shield",
    "asyncio.wait",
}
_TIMEOUTS = ("asyncio.timeout", "asyncio.timeout_at", "anyio.fail_after", "anyio.move_on_after")
_FOR_STEPS = {
    "durable.checkpoint",
    "durable.current_step",
    "durable.current_store",
    "durable.last_checkpoint",
    "durable.raise_if_cancelled",
    "durable.tell",
}
_FOR_WORKFLOWS = {
    "durable.Again",
    "durable.Inbox",
    "durable.Saga",
    "durable.current_run",
    "durable.result_of",
    *_FOR_STEPS,
}


def needs_flow(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports a feature of flow's engine in a workflow that runs on core's engine."""
    if scope not in program.on_core:
        return
    for node in scope.nodes:
        if refused := _refused(program, scope, node):
            yield Mistake(scope, node, f"core's engine refuses {refused}: {_REMEDY}")


def _refused(program: Program, scope: Scope, node: ast.AST) -> str | None:
    """Describes what core's engine would refuse at a node, or returns `None`."""
    match node:
        case ast.Attribute(value=owner, attr=name, ctx=ast.Load()):
            is_of_flow = program.of(scope, owner) in RUNS and _is_only_of_flow(name)
            return f"`run.{name}`" if is_of_flow else None
        case ast.Call() if program.name(scope, node.func) in _FOR_WORKFLOWS:
            return _function_of_flow(program, scope, node)
        case ast.Call() if method := _method_of_run(program, scope, node):
            return _option(program, scope, node, method) or _in_step(program, scope, node)
        case ast.Call():
            return _concurrency(program, scope, node)
        case _:
            return None


def _is_only_of_flow(attribute: str) -> bool:
    return not hasattr(Run, attribute) and hasattr(FullRun, attribute)


def _method_of_run(program: Program, scope: Scope, call: ast.Call) -> str | None:
    owner, _, method = program.name(scope, call.func).rpartition(".")
    return method if owner in RUNS and callable(getattr(Run, method, None)) else None


def _function_of_flow(program: Program, scope: Scope, call: ast.Call) -> str:
    return f"`{program.name(scope, call.func).removeprefix('durable.')}`"


@cache
def _keywords_of(method: str) -> set[str]:
    parameters = signature_of(getattr(Run, method)).parameters
    return {*parameters, *(Options.__annotations__ if method == "step" else ())}


def _option(program: Program, scope: Scope, call: ast.Call, method: str) -> str | None:
    given = [one.arg for one in call.keywords if one.arg]
    if unknown := [f"`{name}=`" for name in given if name not in _keywords_of(method)]:
        return f"{' and '.join(unknown)} for `run.{method}`"
    if retry := option(call, "retry"):
        owner, policy = program.written(scope, retry)
        is_policy = f"{program.name(owner, getattr(policy, 'func', None))}()" in POLICIES
        if is_policy and isinstance(policy, ast.Call) and _counts_lost(policy):
            return "`Retry(count_lost=True)`"
    return None


def _counts_lost(policy: ast.Call) -> bool:
    return is_literal(option(policy, "count_lost"), bool)


def _in_step(program: Program, scope: Scope, call: ast.Call) -> str | None:
    step = program.step_function(scope, call)
    if step is None:
        return None
    if inner := program.find_in(DURABLE_CALL, step):
        return f"a call of the run inside this step{inner.place_from(call)}"
    if tool := program.find_in_plain_function(_is_for_steps, step):
        return f"{_function_of_flow(program, *tool)} inside this step{tool.place_from(call)}"
    return None


def _is_for_steps(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.name(scope, call.func) in _FOR_STEPS


def _concurrency(program: Program, scope: Scope, call: ast.Call) -> str | None:
    name = program.name(scope, call.func)
    if name == _GATHER and _has_branch(program, scope, call):
        return "a `gather` over anything but bare calls of the run"
    if _starts_call(program, scope, call):
        return f"a call of the run in `{ast.unparse(call.func)}`"
    if _limits_call(program, scope, call):
        return f"a call of the run under `{name}`"
    return None


def _runs_call(program: Program, scope: Scope, *nodes: ast.expr) -> bool:
    """Returns whether the awaitables that the nodes hold make a call such as `run.step`."""
    return any(_makes_call(program, *one) for one in awaitables_in(program, scope, *nodes))


def _makes_call(program: Program, scope: Scope, call: ast.Call) -> bool:
    if program.name(scope, call.func) == _GATHER:
        return _runs_call(program, scope, *call.args)
    return program.find(DURABLE_CALL, scope, call) is not None


def _has_branch(program: Program, scope: Scope, gather: ast.Call) -> bool:
    """Returns whether a `gather` makes durable calls, and has a coroutine or `gather` as a member.

    Core's engine accepts only direct calls there, such as `run.step(...)`.
    """
    members = awaitables_in(program, scope, *gather.args)
    durable = [one.call for one in members if _makes_call(program, *one)]
    branches = [one.call for one in members if _is_branch(program, *one)]
    pairs = (sorted((one, other), key=start) for one in branches for other in durable)
    return any(one is other or not scope.are_alternatives(one, other) for one, other in pairs)


def _is_branch(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.name(scope, call.func) == _GATHER or makes_coroutine(program, scope, call)


def _starts_call(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call starts a task that makes a durable call, such as `run.step`."""
    name = program.name(scope, call.func)
    if name == _START_SOON and call.args:
        function = program.function(scope, call.args[0])
        return bool(function and program.find_in(DURABLE_CALL, function))
    if name not in _TASK_MAKERS or not _runs_call(program, scope, *call.args[:1]):
        return False
    return name not in CREATORS or not _is_gathered_bare(program, scope, call)


def _is_gathered_bare(program: Program, scope: Scope, creation: ast.Call) -> bool:
    """Returns whether a task wraps a direct call such as `run.step`, and is passed to `gather`.

    Core's engine accepts such a task, if `gather` gets it before it has begun.
    """
    work = awaitables_in(program, scope, *creation.args[:1])
    if any(_is_branch(program, *one) for one in work):
        return False
    uses = uses_of(program, scope, creation)
    takers = (node for node in uses if isinstance(node, ast.Call))
    return any(program.name(scope, taker.func) == _GATHER for taker in takers)


def _limits_call(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call sets a timeout on a durable call, such as `run.step`."""
    name = program.name(scope, call.func)
    if name != _WAIT_FOR and name not in _TIMEOUTS:
        return False
    arguments = [*call.args, *(one.value for one in call.keywords)]
    if any(is_literal(one, NoneType) for one in arguments):  # a timeout of `None` never fires
        return False
    if name == _WAIT_FOR:
        return _runs_call(program, scope, *call.args[:1])
    block = scope.parents.get(scope.parents[call])
    if not isinstance(block, ast.With | ast.AsyncWith):
        return False
    awaited = [node.value for node in walk(*block.body) if isinstance(node, ast.Await)]
    return _runs_call(program, scope, *awaited)
