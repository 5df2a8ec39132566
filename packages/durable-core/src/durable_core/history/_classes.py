"""Finds the classes that a recorded exception names, and notices one that is loaded too late.

    try:
        await run.step("pay", pay)  # a new process has not loaded the class that this raised
    except bank.Declined:  # a lazy import loads it now, after a base class has stood in

Code can test only for a class that is loaded. So the base class leads to the same branches until
the real one appears, and from then on the replay must not act.
"""

import sys

from durable_core._introspection.lazy_imports import import_if_postponed
from durable_core.errors import DurableError


class ReplayOutdated(DurableError):
    """The pass has to be repeated, because it may have taken the wrong `except` block."""


class MissingClasses:
    """Finds classes for one pass, and keeps the `paths` of those that were not loaded."""

    def __init__(self) -> None:
        self.paths: set[str] = set()

    def find(self, path: str) -> type | None:
        """Returns the class, or else notes it as missing."""
        import_if_postponed(path.partition(":")[0])
        if (found := _find_loaded(path)) is None:
            self.paths.add(path)
        return found

    def refusal(self, workflow: str) -> ReplayOutdated | None:
        """Returns the error that ends the pass, if a missing class is loaded by now."""
        for path in filter(_find_loaded, self.paths):
            return ReplayOutdated(f"workflow {workflow!r} has to run again, as {path} was loaded")
        return None


def _find_loaded(path: str) -> type | None:
    """Returns a module's class, or else the newest exception class of that name.

        def connect():
            class Away(Exception): ...

    No module has `Away` as an attribute, but a replay must not miss `except Away`.
    Test: `test_a_group_keeps_its_members_and_their_causes`.
    """
    module, _, qualified_name = path.partition(":")
    found: object = sys.modules.get(module)
    for name in qualified_name.split("."):
        found = getattr(found, "__dict__", {}).get(name)
    if isinstance(found, type):
        return found
    classes = [Exception]
    for kind in classes:  # the list grows during the loop
        classes += type.__subclasses__(kind)
    same_name = [kind for kind in classes if kind.__qualname__ == qualified_name]
    # a script is `__main__` in one process, and imported by its name in another
    in_module = [kind for kind in same_name if kind.__module__ == module]
    in_script = [kind for kind in same_name if "__main__" in (module, kind.__module__)]
    return next(reversed(in_module or in_script), None)
