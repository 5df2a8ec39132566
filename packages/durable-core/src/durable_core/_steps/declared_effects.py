"""Lets the function of `run.transact` return a set, bytes or a path that `returns` declares.

Clauses: [RUN-VALUE-DECLARED]

    await run.transact("claim", claim_rows, returns=set[int])

The store encodes the result itself, inside the transaction, and does not know the type. So the
store would refuse the set. Test: `test_a_transaction_may_return_such_a_value`.
"""

import inspect
from collections.abc import Awaitable
from functools import wraps
from typing import cast

from durable_core._values.declared import needs_conversion
from durable_core._values.readers import OrNone
from durable_core.parsing import as_declared


def returning_declared[E](effect: E, parse: object) -> E:
    """Wraps a transaction's function, so that it returns its result converted for storing.

    An effect that is no function, or whose type needs no conversion, is returned unchanged.
    """
    declared = parse.parse if isinstance(parse, OrNone) else parse
    if not callable(effect) or not needs_conversion(declared):
        return effect

    async def convert_later(value: Awaitable[object]) -> object:
        return as_declared(parse, await value)

    @wraps(effect)
    def convert(connection: object) -> object:
        value = effect(connection)
        return convert_later(value) if inspect.isawaitable(value) else as_declared(parse, value)

    @wraps(effect)
    async def convert_async(connection: object) -> object:
        # The cast holds because this wrapper is used only for an async effect.
        return await cast("Awaitable[object]", convert(connection))

    # The wrapper of an async function is async too, so that SQLite can still detect and refuse it.
    converting = convert_async if inspect.iscoroutinefunction(effect) else convert
    return cast("E", converting)  # the wrapper has the effect's parameters
