"""A new client function enters the table of calls, or says here why it does not."""

import inspect
import pkgutil
from importlib import import_module

import durable_core
import durable_flow
from conformance.scenarios.interrupts.client_calls import CALLS

EXCLUDED = {
    "free_abandoned": "only a worker calls it",
    "accepts_former_name": "it is a part of `answer`",
}
# The parts of which the clients are built, and tools for tests
NO_CLIENTS = ("durable_core.engines", "durable_flow.testing")


def public_objects():
    for package in (durable_core, durable_flow):
        found = pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
        # the modules inside `django` need a project
        names = [one.name for one in found if "._" not in one.name and ".django." not in one.name]
        modules = (import_module(name) for name in names if not name.startswith(NO_CLIENTS))
        for module in (package, *modules):
            exported = getattr(module, "__all__", dir(module))
            yield from (getattr(module, name) for name in exported if not name.startswith("_"))


def public_functions():
    for one in public_objects():
        members = vars(one).values() if inspect.isclass(one) else [one]
        for member in filter(inspect.isfunction, members):
            if not member.__name__.startswith("_"):
                yield inspect.unwrap(member)


def is_client_function(function):
    """Whether it is async or returns an async iterator, and takes a store first."""
    code = function.__code__
    parameters = [name for name in code.co_varnames[: code.co_argcount] if name != "self"]
    if parameters[:1] not in (["store"], ["durable"], ["client"]):
        return False
    returns = str(function.__annotations__.get("return"))
    return inspect.iscoroutinefunction(function) or "AsyncGenerator" in returns


def test_every_client_function_has_a_call_or_a_reason():
    functions = {one.__qualname__ for one in public_functions() if is_client_function(one)}
    assert functions == {name.partition("-")[0] for name in CALLS} | EXCLUDED.keys()
