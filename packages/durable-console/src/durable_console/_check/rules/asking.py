"""The rule for an `ask` that blocks a worker's slot, or an entity's key, until the reply."""

import ast
from collections.abc import Iterator

from durable_console._check.program import CallTest, Mistake, Program, Site
from durable_console._check.rules.steps import KEEP_ANNOTATION
from durable_console._check.scopes import Scope
from durable_console._check.syntax import lacks, receiver

_PARTIAL = "functools.partial"
_IN_WORKFLOW = "write `run.ask(name, entity, key, message)` in the workflow"
_BEFORE_STEP = "ask in the workflow function, and pass the reply to the step"
_IN_ENTITY = "send with `then`, or use `run.ask` in a workflow that `then` starts"


def blocking_ask(program: Program, scope: Scope) -> Iterator[Mistake]:
    """Reports `entity.ask` in a workflow, and any `ask` from a step or from an entity."""
    is_plain = program.is_plain_entity(scope)
    if scope not in program.holders and not is_plain:
        return
    is_in_entity = is_plain or program.serves_only_entities(scope)
    for call in scope.calls:
        if program.kind(scope, call) == "ask":
            if is_in_entity:
                yield Mistake(scope, call, f"an entity cannot call `run.ask`: {_IN_ENTITY}")
        elif is_in_entity:
            if cause := _find_ask(program, _asks_any_entity, scope, call):
                harm = "holds up the key, and may never get its reply"
                yield Mistake(scope, call, f"{_describe(cause, call)} {harm}: {_IN_ENTITY}")
        elif cause := _find_in_step(program, _is_run_ask, scope, call):
            harm = "is in a step, where `run.ask` fails"
            yield Mistake(scope, call, f"{_describe(cause, call)} {harm}: {_BEFORE_STEP}")
        elif cause := _find_in_step(program, _is_run_send, scope, call):
            said = f"this `send`{cause.place_from(call)} is in a step, where `run.send` fails"
            yield Mistake(scope, call, f"{said}: send in the workflow function")
        elif not _leaves_slots_free(program, scope, call) and (
            cause := _find_ask(program, _asks_in_default_queue, scope, call)
        ):
            harm = "keeps a slot that the entity may need for its reply"
            yield Mistake(scope, call, f"{_describe(cause, call)} {harm}: {_IN_WORKFLOW}")


def _describe(cause: Site, blamed: ast.Call) -> str:
    return f"this `ask`{cause.place_from(blamed)}"


def _find_in_step(program: Program, test: CallTest, scope: Scope, call: ast.Call) -> Site | None:
    is_step = program.kind(scope, call) in ("step", "each")
    step = program.step_function(scope, call) if is_step else None
    return None if step is None else program.find_in_plain_function(test, step)


def _is_run_ask(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.kind(scope, call) == "ask"


def _is_run_send(program: Program, scope: Scope, call: ast.Call) -> bool:
    return program.kind(scope, call) == "send"


def _leaves_slots_free(program: Program, scope: Scope, call: ast.Call) -> bool:
    if program.kind(scope, call) and not lacks(call, "limit"):
        return True
    withs = (node for node, _ in scope.around(call) if isinstance(node, ast.With | ast.AsyncWith))
    entered = (item.context_expr for node in withs for item in node.items)
    return any(isinstance(one, ast.Call) and program.kind(scope, one) == "hold" for one in entered)


def _find_ask(program: Program, asks: CallTest, scope: Scope, call: ast.Call) -> Site | None:
    """Returns the `ask` that a call waits for, directly or inside the step that it runs."""
    # `run.ask`, which the rule recommends, cannot replace a saga's undo or finish.
    if program.is_undo(scope, call) or program.is_finish(scope, call):
        return None
    if program.name(scope, call.func) == _PARTIAL:  # creating a partial calls nothing
        return None
    if program.kind(scope, call) not in ("step", "each"):
        return program.find_in_plain_code(asks, scope, call)
    given = (one for one in call.args[1:2] if isinstance(one, ast.Call))
    partials = (one for one in given if program.name(scope, one.func) == _PARTIAL)
    if any(asks(program, scope, one) for one in (call, *partials)):
        return Site(scope, call)
    step = program.step_function(scope, call)
    # Another decorator may make the function a job with a concurrency limit, which leaves slots
    # free.
    if step is None or not program.decorators(step) <= KEEP_ANNOTATION:
        return None
    return program.find_in_plain_function(asks, step)


def _asked_by(program: Program, scope: Scope, call: ast.Call) -> list[Scope]:
    """Returns the entities that a call asks.

    It recognizes `client.ask(account)` and `account.ask`, also as the argument of another call.
    """
    asked = call.args[:1] if receiver(call, "ask") else []
    for part in call.func, *call.args:
        if isinstance(part, ast.Attribute) and part.attr == "ask":
            asked.append(part.value)
    functions = (program.function(scope, one) for one in asked)
    return [function for function in functions if function and program.is_entity(function)]


def _asks_any_entity(program: Program, scope: Scope, call: ast.Call) -> bool:
    return bool(_asked_by(program, scope, call))


def _asks_in_default_queue(program: Program, scope: Scope, call: ast.Call) -> bool:
    """Returns whether a call asks an entity without `queue=`. The others may have own workers."""
    return any(
        all(lacks(options, "queue") for options in entity.decorator_calls)
        for entity in _asked_by(program, scope, call)
    )
