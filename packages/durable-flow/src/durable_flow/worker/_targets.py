"""Loads the workflow functions or the observer that `module:attribute` names."""

import importlib
import inspect
import os
import sys
import types
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack
from functools import cache
from operator import attrgetter
from types import ModuleType
from typing import Never, cast

from durable_core import Durable
from durable_core.errors import Misconfigured, shortened
from durable_flow.entities import Entity
from durable_flow.inputs._objects import refusing_exit
from durable_flow.jobs._decorator import declared_jobs
from durable_flow.jobs._job import Job
from durable_flow.jobs._running.workflow import JobWorkflow
from durable_flow.runtime import Run
from durable_flow.runtime._interface.passes import combine, versions_of
from durable_flow.runtime.events import Observer, log
from durable_flow.workflows import Workflow
from durable_flow.workflows._declared import imported_versions

type WorkflowFunction = Callable[[Run[Never]], Awaitable[object]]


class Found(list[Workflow[Never, object]]):
    """Workflows that a search has found, unlike those that somebody has chosen by name."""


@refusing_exit()
def import_target(target: str) -> object:
    """Returns the module or the object that `module` or `module:attribute` names.

    An exception from the module's import propagates, with the traceback.
    """
    name, _, attribute = target.partition(":")
    if name.endswith(".py") or not all(part.isidentifier() for part in name.split(".")):
        raise Misconfigured(
            f"{target!r} is not a module name: write shop.flows or shop.flows:order, "
            "without a path or .py"
        )
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as missing:
        if not f"{name}.".startswith(f"{missing.name}."):
            raise
        raise Misconfigured(
            f"there is no module {name!r} in {os.getcwd()} or among the installed packages"
        ) from None
    try:
        return attrgetter(attribute)(module) if attribute else module
    except AttributeError:
        perform_lazy_imports(module)
        known = ", ".join(sorted(_workflows_by_attribute(module))) or "none"
        raise Misconfigured(
            f"the module {name} has no attribute {attribute!r}; its workflows are: {known}"
        ) from None


@refusing_exit()
def load_workflows(
    targets: Sequence[str], *, is_main_application: bool = True
) -> dict[str, WorkflowFunction]:
    """Returns the workflow functions of all targets by name. Raises: `Misconfigured`.

    `is_main_application` says that `__main__` belongs to the application, like a worker's script.
    """
    searched: set[str] = set()
    found: dict[str, WorkflowFunction] = {}
    added: dict[tuple[str, int], WorkflowFunction] = {}
    for target in targets:
        imported = import_target(target)
        held = Found(workflows_in(imported)) if isinstance(imported, ModuleType) else imported
        named = _named_in(target, held)
        if isinstance(held, Found):
            searched.update(name for name, _ in named)
        if not named:
            raise Misconfigured(
                f"{target} has no workflows: decorate them with @workflow or @job, or name one as "
                "module:function"
            )
        for name, function in named:
            if (name, id(function)) in added:  # another target has it too
                continue
            added[name, id(function)] = function
            combined = combine(found[name], function) if name in found else function
            if combined is None:
                raise Misconfigured(
                    f"two workflows are called {name!r}: give one another name= in @workflow or "
                    "@job, or another version= in @workflow"
                )
            found[name] = combined
    for name in sorted(searched):
        _check_versions(name, found[name], with_main=is_main_application)
    return found


def _check_versions(name: str, function: WorkflowFunction, *, with_main: bool) -> None:
    """Refuses to overlook a version of a workflow that was found in a module.

    New runs would silently take the old code. To add the version instead could release code that
    somebody has left out on purpose.
    """
    if isinstance(function, (JobWorkflow, Entity)):  # these have no versions
        return
    for version, place in sorted(imported_versions(name, with_main=with_main).items()):
        if version not in versions_of(function):
            raise Misconfigured(
                f"version {version} of the workflow {name!r} is imported, at {place}, but the "
                "worker would not run it. Import it into a module of the worker, under a Python "
                "name that no other version has there. To leave it out, give the worker only "
                "targets of the form module:function for this workflow"
            )


def describe_workflows(workflows: Mapping[str, WorkflowFunction]) -> str:
    """Lists names for the log, with any versions, as in "mail, order (versions 1, 2)"."""
    return ", ".join(name + _describe_versions(workflows[name]) for name in sorted(workflows))


def _describe_versions(function: WorkflowFunction) -> str:
    versions = sorted(versions_of(function))
    if versions == [1]:
        return ""
    noun = "version" if len(versions) == 1 else "versions"
    return f" ({noun} {', '.join(map(str, versions))})"


def _named_in(target: str, found: object) -> list[tuple[str, WorkflowFunction]]:
    if isinstance(found, Mapping):
        items = cast("Mapping[object, object]", found).items()
        return [(str(name), _as_function(target, one)) for name, one in items]
    several = cast("Sequence[object]", found) if isinstance(found, (list, tuple)) else [found]
    functions = [_as_function(target, one) for one in several]
    if not all(hasattr(function, "__name__") for function in functions):
        raise Misconfigured(f"{target} has a workflow function without a name: put it in a dict")
    return [(function.__name__, function) for function in functions]


def workflows_in(module: ModuleType) -> list[Workflow[Never, object]]:
    """Returns the workflows and jobs that a module has, and the jobs of the imported submodules."""
    perform_lazy_imports(module)
    found = list(_workflows_by_attribute(module).values())
    found += [
        job
        for job in declared_jobs()
        if f"{getattr(job.function, '__module__', '')}.".startswith(f"{module.__name__}.")
    ]
    # The checks above leave only workflows and entities.
    return cast("list[Workflow[Never, object]]", list(dict.fromkeys(found)))


def _workflows_by_attribute(module: ModuleType) -> dict[str, object]:
    members = {name: _unwrap_job(one) for name, one in vars(module).items()}
    # by `type`: `isinstance` would evaluate a lazy object, such as Django's settings
    return {name: one for name, one in members.items() if issubclass(type(one), (Workflow, Entity))}


def perform_lazy_imports(module: ModuleType) -> None:
    """Resolves the lazy imports of a module and its submodules, so that their jobs are found."""
    if not hasattr(types, "LazyImportType"):
        return
    prefix = f"{module.__name__}."
    done: set[str] = set()
    _resolve_names(module)
    # `lazy import shop.mail` binds only `shop`, and the import of one submodule may name another
    while names := {name for name in _named_modules() if name.startswith(prefix)} - done:
        done |= names
        for name in sorted(names):
            try:
                _resolve_names(importlib.import_module(name))
            except Exception as error:
                is_attribute = isinstance(error, ModuleNotFoundError) and error.name == name
                if not is_attribute:
                    _warn_of_lazy_import(name, repr(error))


def _named_modules() -> set[str]:
    """Returns the names of all modules and lazy imports so far. Some name attributes."""
    return {*sys.lazy_modules, *sys.modules}


def _resolve_names(module: ModuleType) -> None:
    for name, value in list(vars(module).items()):
        if type(value) is getattr(types, "LazyImportType", None):
            try:
                getattr(module, name)
            # Only warn: this may be an optional dependency that no workflow needs.
            except Exception as error:
                _warn_of_lazy_import(f"{module.__name__}.{name}", repr(error))


@cache
def _warn_of_lazy_import(name: str, error: str) -> None:
    log.warning("%s is not searched for workflows, because its lazy import raises %s", name, error)


def _unwrap_job(found: object) -> object:
    is_job = issubclass(type(found), Job)
    return cast("Job[..., object, object]", found).workflow if is_job else found


def _as_function(target: str, found: object) -> WorkflowFunction:
    found = _unwrap_job(found)
    if isinstance(found, type) or not callable(found):
        raise Misconfigured(
            f"{target} holds {shortened(found)}: name a workflow, a list or dict of them, or a "
            "module"
        )
    name = getattr(found, "__name__", "")
    is_named_function = name != "<lambda>" and hasattr(found, "__code__")
    layers = (found, inspect.unwrap(found))
    if is_named_function and not any(map(inspect.iscoroutinefunction, layers)):
        raise Misconfigured(
            f"{target} holds the plain function {name}: decorate it with `@durable_flow.workflow`"
        )
    return cast("WorkflowFunction", found)  # the worker checks its parameters


async def open_observer(
    factory: object, store: Durable[Never], stack: AsyncExitStack
) -> Observer | None:
    """Calls the application's function with the store, and returns the observer that it makes.

    A context manager is entered on `stack`. One that yields nothing only sets up the process.
    """
    if not callable(factory):
        raise Misconfigured(
            f"--observer is {shortened(factory)}: name a function that takes the store"
        )
    made: object = factory(store)
    is_managed = isinstance(made, AbstractAsyncContextManager | AbstractContextManager)
    # Context managers first: those of `contextlib` are callable too. `isinstance` cannot tell what
    # they yield, hence the casts.
    if isinstance(made, AbstractAsyncContextManager):
        made = await stack.enter_async_context(cast("AbstractAsyncContextManager[object]", made))
    elif isinstance(made, AbstractContextManager):
        made = stack.enter_context(cast("AbstractContextManager[object]", made))
    elif inspect.isawaitable(made):
        made = await made
    if is_managed and made is None:
        return None
    if not callable(made) or inspect.iscoroutinefunction(made):
        raise Misconfigured(
            f"the function of --observer gave {shortened(made)}: it must return or yield a plain "
            "function that takes an event, or an object such as Telemetry(store). For setup "
            "alone, write a @contextmanager that yields nothing"
        )
    return made
