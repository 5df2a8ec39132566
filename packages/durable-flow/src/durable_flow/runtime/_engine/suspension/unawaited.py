"""Keeps asyncio from logging a suspension as an exception that was never retrieved."""

import asyncio
from collections.abc import Iterable

from durable_core.engines.failures import leaves
from durable_core.errors import Suspended
from durable_flow.runtime._introspection.futures import error_in, futures_around, remove_shield_log
from durable_flow.runtime._introspection.tasks import Task


def silence_suspension(tasks: Iterable[Task]) -> None:
    """Keeps asyncio from logging `Suspended` for tasks, and a `gather` or `shield` of them."""
    # Add only one callback to each future. `futures_around` reads all callbacks of a `gather` for
    # each of its tasks, so duplicates would make this quadratic.
    # Test: `test_a_suspension_leaves_one_callback_on_a_gather`.
    for future in dict.fromkeys(one for task in tasks for one in (task, *futures_around(task))):
        remove_shield_log(future)
        future.add_done_callback(_retrieve_suspension)


def _retrieve_suspension(future: asyncio.Future[object]) -> None:
    """Keeps asyncio from logging a suspension that the workflow had no chance to await.

        paid = asyncio.create_task(run.awaiting("paid", bool))
        await run.sleep("pause", HOUR)  # both raise `Suspended`
        await paid

    Test: `test_a_suspension_in_what_the_body_has_not_awaited_yet_is_no_error`.
    """
    error = error_in(future)
    if error is not None and all(isinstance(leaf, Suspended) for leaf in leaves(error)):
        future.exception()
