"""Counts the effects of a page's step functions, as their services would."""

import inspect
from collections import Counter
from functools import wraps


class Effects:
    """Wraps functions of a page. Create one for each run of a scenario.

    Args:
        keyed: Functions whose last argument is an idempotency key. They share one provider, which
            drops a repeated key, even after its undo.
        repeatable: Functions for which calls with equal arguments count as one.
        undos: Functions that take back the effect of their last argument, a key.
    """

    def __init__(self, page, *, keyed=(), repeatable=(), undos=()):
        self._by_key = {}
        for names, note in (keyed, self._apply), (repeatable, self._repeat), (undos, self._undo):
            for name in names:
                page[name] = _observed(name, inspect.unwrap(page[name]), note)

    @property
    def standing(self):
        """How many effects of each function have not been undone."""
        return Counter(name for name in self._by_key.values() if name)

    def _apply(self, name, arguments):
        self._by_key.setdefault(arguments[-1], name)

    def _repeat(self, name, arguments):
        self._by_key[name, repr(arguments)] = name

    def _undo(self, name, arguments):
        if arguments[-1] in self._by_key:
            self._by_key[arguments[-1]] = None


def strike_calls(sim, page, *names):
    """Lets the faults strike at each call of these functions of a page, as of one provider."""
    page.update(sim.service({name: page[name] for name in names}, raises=TimeoutError))


def _observed(name, function, note):
    @wraps(function)
    def call(*arguments):
        value = function(*arguments)
        note(name, arguments)
        return value

    @wraps(function)
    async def call_async(*arguments):
        value = await function(*arguments)
        note(name, arguments)
        return value

    return call_async if inspect.iscoroutinefunction(function) else call
